use super::plan::plan;
use super::*;
use crate::operations::tests::{LIMITS, at, snapshot};
use ichor_crds::OperationKind;
use serde_json::{from_value, json};
use std::time::Duration;

fn cluster(handover: &str) -> TalosCluster {
    let mut cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
    cluster.spec.manage = true;
    cluster.spec.cni = from_value(
        json!({"provider": "cilium", "handover": handover, "cilium": {"version": "v1.18.2"}}),
    )
    .ok();
    cluster.status = from_value(json!({"cniHandoverAllowed": true})).ok();
    cluster
}

/// Builds a cluster and its control plane from words.
fn seen(words: &str) -> (PodNetwork, ControlPlane) {
    let has = |word: &str| words.split(' ').any(|it| it == word);
    let settings = [
        (
            "image",
            if has("next") {
                "r/cilium:v1.19.0"
            } else {
                "r:5000/cilium:v1.18.2@sha256:0"
            },
        ),
        ("ipam", "kubernetes"),
        ("kube-proxy-replacement", "false"),
    ];
    let agents = Agents {
        namespace: NAMESPACE.to_owned(),
        release: (!has("manifest")).then(|| "cilium".to_owned()),
        is_managed_by_gitops: has("flux"),
        settings: settings.map(|it| (it.0.to_owned(), it.1.to_owned())).into(),
        desired: 2,
        ready: if has("rolling") { 1 } else { 2 },
    };
    let revision = |number, status: &str, job: Option<&str>| Revision {
        number,
        status: status.to_owned(),
        job: job.map(str::to_owned),
        values: values_hash(&CiliumSettings::default()).ok(),
    };
    let is_released = has("own") || has("helm");
    let revisions = [
        is_released.then(|| revision(1, "deployed", has("own").then_some("a"))),
        has("killed").then(|| revision(2, "pending-upgrade", Some("b"))),
        has("edited").then(|| revision(2, "deployed", Some("a"))),
        has("person").then(|| revision(2, "pending-upgrade", Some("a"))),
    ];
    let found = PodNetwork {
        agents: (is_released || has("manifest") || has("begun")).then_some(agents),
        other: has("calico").then(|| "calico-node".to_owned()),
        nodes: vec![("cp".to_owned(), has("ready"))],
        revisions: revisions.into_iter().flatten().collect(),
        deployed: is_released.then(|| ("1.18.2".to_owned(), Value::Null)),
        base: has("begun").then(|| Base {
            values: json!({}),
            is_installation: true,
        }),
    };
    let sets = ["kube-proxy", "kube-flannel", "cilium"]
        .into_iter()
        .filter(|it| has(it));
    (
        found,
        ControlPlane {
            node: "cp".to_owned(),
            daemon_sets: sets.map(str::to_owned).collect(),
            prism: None,
        },
    )
}

#[test]
#[rustfmt::skip]
fn helm_runs_only_for_ichors_own_cilium_or_a_handover() {
    for (words, handover, version, want) in [
        ("", "disabled", "v1.18.2", "keep [] None"),
        ("begun killed", "disabled", "v1.18.2", "keep [] Some(2)"),
        ("kube-flannel", "automatic", "v1.18.2", "the cluster has the pod network Flannel"),
        ("calico", "disabled", "v1.18.2", "the cluster has the pod network calico-node"),
        ("cilium", "disabled", "v1.18.2", "Talos installs Cilium"),
        ("own kube-proxy", "disabled", "v1.19.0", "keep [ipam kube-proxy-replacement] None"),
        ("own", "disabled", "v1.17.9", "keep [ipam] None"),
        ("own killed", "disabled", "v1.18.2", "keep [ipam] Some(2)"),
        ("own person", "disabled", "v1.18.2", "keep [ipam] None"),
        ("own", "disabled", "v1.20.0", "v1.20.0 skips a minor release after the running Cilium v1.18"),
        ("own", "disabled", "v1.16.0", "v1.16.0 skips a minor release before"),
        ("own rolling", "disabled", "v1.19.0", "the agents of Cilium v1.18.2 have not rolled out"),
        ("own rolling", "disabled", "v1.17.9", "keep"),
        ("own rolling next", "disabled", "v1.19.0", "keep"),
        ("own flux", "disabled", "v1.18.2", "somebody else"),
        ("helm", "manual", "v1.18.2", "somebody else"),
        ("manifest begun", "disabled", "v1.18.2", "somebody else"),
        ("helm", "automatic", "v1.18.2", "keep [image ipam kube-proxy-replacement] None"),
        ("manifest", "automatic", "v1.18.3", "Ichor has not taken Cilium over yet, and that keeps its version v1.18.2"),
        ("manifest cilium", "automatic", "v1.18.2", "Ichor cannot take Cilium over: it is still a manifest"),
        ("helm flux", "automatic", "v1.18.2", "Ichor cannot take Cilium over: Flux"),
    ] {
        let (cluster, (found, control_plane)) = (cluster(handover), seen(words));
        let got = plan(Request { cluster: &cluster, control_plane: &control_plane, version }, &found)
            .map_or_else(|why| why, |it| format!("keep [{}] {:?}", it.keep.into_keys().collect::<Vec<_>>().join(" "), it.abandoned));
        assert!(got.starts_with(want), "{words}: {got}");
    }
}

#[test]
fn cilium_reaches_the_api_without_kube_proxy() {
    let old = "version: v1alpha1\nmachine: {type: controlplane, features: {kubePrism: {enabled: true, port: 7446}}}";
    for (configuration, host, port) in [
        (old, "localhost", "7446"),
        (
            "apiVersion: v1alpha1\nkind: KubePrismConfig\nport: 7447",
            "localhost",
            "7447",
        ),
        (&old.replace("true", "false"), "10.5.0.2", "6443"),
    ] {
        let (cluster, found, control_plane) = (
            cluster("disabled"),
            PodNetwork::default(),
            ControlPlane::of(String::new(), &[], configuration),
        );
        let values = plan(
            Request {
                cluster: &cluster,
                control_plane: &control_plane,
                version: "v1.18.2",
            },
            &found,
        )
        .expect("a plan")
        .base
        .values;
        let got = [
            "k8sServiceHost",
            "k8sServicePort",
            "kubeProxyReplacement",
            "upgradeCompatibility",
        ]
        .map(|it| values[it].clone());
        assert_eq!(got, [json!(host), json!(port), json!(true), json!("1.18")]);
    }
}

#[test]
fn only_a_new_installation_without_ipv4_gets_an_ipv6_underlay() {
    let (ipv4, ipv6) = ("10.244.0.0/16", "fd00:10:244::/56");
    for (words, pod_cidrs, want) in [
        ("", vec![ipv6], Some("ipv6")),
        ("", vec![ipv6, ipv4], None),
        ("", vec![ipv4], None),
        ("", vec![], None),
        ("own begun", vec![ipv6], None),
        ("helm", vec![ipv6], None),
        ("manifest", vec![ipv6], None),
    ] {
        let mut cluster = cluster("automatic");
        cluster.spec.network.get_or_insert_default().pod_cidrs =
            pod_cidrs.iter().map(ToString::to_string).collect();
        let (found, control_plane) = seen(words);
        let request = Request {
            cluster: &cluster,
            control_plane: &control_plane,
            version: "v1.18.2",
        };
        let values = plan(request, &found).expect("a plan").base.values;
        let got = values["underlayProtocol"].as_str();
        assert_eq!(got, want, "{words} {pod_cidrs:?}");
    }
}

#[test]
#[rustfmt::skip]
fn ichor_starts_only_an_installation_without_a_network_or_a_handover_of_today() {
    for (words, handover, is_handover_setting_recent, want) in [
        ("", "disabled", false, "cilium-install-"),
        ("begun ready", "disabled", true, "cilium-install-"),
        ("ready", "disabled", true, "CiliumNotManaged"),
        ("kube-flannel ready", "automatic", true, "CiliumNotManaged"),
        ("helm", "disabled", false, "CiliumNotManaged"),
        ("helm", "manual", false, "HandoverPlanned"),
        ("helm", "automatic", false, "HandoverUnconfirmed"),
        ("helm", "automatic", true, "cilium-handover-"),
        ("own kube-proxy", "automatic", true, "CiliumInstalled"),
        ("own kube-proxy edited", "disabled", true, "CiliumDiffers"),
        ("own", "disabled", true, "CiliumDiffers"),
    ] {
        let (cluster, seen, mut status) = (cluster(handover), seen(words), ichor_crds::TalosClusterStatus::default());
        let start = report(&mut status, Facts { cluster: &cluster, unfinished_operation: None, network_reading: Some(Ok(&seen)), is_handover_setting_recent }, at(0));
        let got = start.and_then(|it| it.metadata.name).unwrap_or_else(|| status.conditions[0].reason.clone());
        assert!(got.starts_with(want), "{words} {handover}: {got}");
    }
}

#[test]
#[rustfmt::skip]
fn a_job_that_cannot_start_or_end_fails_with_its_cause() {
    let failed = || vec![json!({"type": "Failed", "status": "True", "message": "active longer than its deadline"})];
    let log = format!("{}Error: no such chart\n", "a line\n".repeat(200));
    let pull = || Some(vec![json!({"state": {"waiting": {"reason": "ErrImagePull", "message": "not found"}}})]);
    for (conditions, containers, refusal, waited, want) in [
        (failed(), None, None, Duration::ZERO, "has failed: active longer than its deadline\")"),
        (failed(), Some(vec![json!({"state": {"terminated": {"exitCode": 1, "message": log}}})]), None, Duration::ZERO, "a line Error: no such chart\")"),
        (vec![], pull(), None, Duration::ZERO, "Waiting(\"Job j cannot start: not found"),
        (vec![], pull(), None, LIMITS.observe, "Failed(\"Job j cannot start: not found"),
        (vec![], None, Some("violates PodSecurity".to_owned()), LIMITS.observe, "Failed(\"Job j cannot start: violates PodSecurity"),
        (vec![], Some(vec![]), None, LIMITS.overdue, "Waiting"),
        (vec![], Some(vec![]), None, LIMITS.overdue * 2, "Failed(\"Job j has not ended"),
    ] {
        let got = format!("{:?}", HelmJob { name: "j".to_owned(), conditions, containers, refusal }.outcome(waited, &LIMITS));
        assert!(got.contains(want) && got.len() < 800, "{got}");
    }
    for (words, waited, want) in [
        ("own ready", Duration::ZERO, "Done"),
        ("own", Duration::ZERO, "Waiting(\"these Nodes are not ready: cp"),
        ("own ready rolling", LIMITS.overdue * 2, "1 of 2 agents of Cilium are updated and available; see"),
    ] {
        let got = format!("{:?}", rollout(&seen(words).0, waited, &LIMITS));
        assert!(got.contains(want), "{got}");
    }
}
