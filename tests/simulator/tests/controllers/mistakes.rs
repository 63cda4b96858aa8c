//! Tests each mistake: its controller, the old output, and the next boot.

use std::time::Duration;

use futures::future::join_all;

use super::machine::{Machine, NEW, OLD};
use super::{KUBELET, TYPO};
use crate::support::eventually;
use ichor_simulator::Stage;

/// What a machine lacks after a boot with a mistake.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Lacks {
    Nothing,
    Cri,
    Kubelet,
    /// The Pod of the API server is not defined.
    Pod,
    /// It is defined, and exits.
    ApiServer,
}

const RENDER: &str = "k8s.RenderConfigsStaticPodController";
const MIRROR: &str = "machine: {registries: {mirrors: {a.io: {endpoints: ['192.0.2.9:5000']}}}}";
const SCHEDULER: &str = "cluster: {scheduler: {config: {percentageOfNodesToScore: '50'}}}";
const FLAG: &str = "cluster: {apiServer: {extraArgs: {etcd-servers: a}}}";

/// The version, the patch, the controller, what its error quotes, and the next boot.
#[rustfmt::skip]
const MISTAKES: [(&str, &str, &str, &str, Lacks); 21] = [
    (NEW, TYPO, KUBELET, "maxPod", Lacks::Kubelet),
    (NEW, "{kind: KubeletConfig, extraArgs: {cert-dir: a}}", KUBELET, "cert-dir", Lacks::Kubelet),
    (OLD, "machine: {kubelet: {extraConfig: {shutdownGracePeriod: 60}}}", KUBELET, "is 60", Lacks::Kubelet),
    (NEW, "{kind: CRICustomizationConfig, name: a, content: 'key: false'}", "files.CRIConfigController", "key: false", Lacks::Cri),
    (NEW, MIRROR, "files.CRIConfigController", "192.0.2.9:5000", Lacks::Nothing),
    (OLD, MIRROR, "files.CRIRegistryConfigController", "192.0.2.9:5000", Lacks::Nothing),
    (NEW, "{kind: KubeSchedulerConfig, config: {parallelism: many}}", "k8s.ControlPlaneSchedulerFinalController", "many", Lacks::Pod),
    (NEW, SCHEDULER, "k8s.ControlPlaneSchedulerFinalController", "percentageOfNodesToScore", Lacks::Pod),
    (OLD, SCHEDULER, RENDER, "percentageOfNodesToScore", Lacks::Pod),
    (NEW, "{kind: KubeAuthenticationConfig, configuration: {jwt: [{issuer: {audiences: kube}}]}}", "k8s.ControlPlaneAuthenticationController", "audiences", Lacks::ApiServer),
    (NEW, "{kind: KubeAuditPolicyConfig, configuration: {rules: [{levl: None}]}}", RENDER, "rules[0].levl", Lacks::Pod),
    (OLD, "cluster: {apiServer: {auditPolicy: {rulez: []}}}", RENDER, "rulez", Lacks::Pod),
    (NEW, FLAG, "k8s.ControlPlaneAPIServerFinalController", "etcd-servers", Lacks::Pod),
    (OLD, FLAG, "k8s.ControlPlaneStaticPodController", "etcd-servers", Lacks::Pod),
    (NEW, "{kind: SysctlConfig, params: {no.such: '1'}}", "runtime.KernelParamSpecController", "no/such", Lacks::Nothing),
    (OLD, "machine: {sysctls: {vm.a: '1', no.such: '1'}}", "runtime.KernelParamSpecController", "no/such", Lacks::Nothing),
    (NEW, "{kind: LinkConfig, name: eth0, routes: [{gateway: 198.51.100.1}]}", "network.RouteSpecController", "198.51.100.1", Lacks::Nothing),
    (OLD, "machine: {network: {interfaces: [{interface: eth0, dhcp: true, routes: [{gateway: 198.51.100.1}]}]}}", "network.RouteSpecController", "198.51.100.1", Lacks::Nothing),
    (NEW, "{kind: KubeInlineManifestConfig, name: a, manifest: 'a: [b'}", "k8s.ExtraManifestController", "a: [b", Lacks::Nothing),
    (OLD, "cluster: {inlineManifests: [{name: a, contents: 'a: [b'}]}", "k8s.ExtraManifestController", "a: [b", Lacks::Nothing),
    (OLD, "cluster: {inlineManifests: [{name: a, contents: words}]}", "k8s.ExtraManifestController", "words", Lacks::Nothing),
];

#[tokio::test]
async fn a_mistake_fails_its_controller_and_restarts_nothing() {
    for (version, patch, controller, quoted, _) in MISTAKES {
        let machine = Machine::start(version).await;
        let pod = machine.api_server_pod().await;
        machine.apply(patch);
        assert_eq!(machine.node.failing_controllers(), [controller], "{patch}");
        let lines = machine.lines(controller).await;
        assert!(lines[1].contains(quoted), "{lines:?}");
        assert_eq!(machine.api_server_pod().await, pod, "{patch}");
        assert_eq!(machine.node.kubelet_restart(), None, "{patch}");
        assert!(machine.is_ready().await, "{patch}");
    }
}

#[tokio::test]
async fn a_boot_has_no_old_output_until_the_correction() {
    let boots = MISTAKES.map(async |(version, patch, controller, _, lacks)| {
        let machine = Machine::start(version).await;
        let node = &machine.node;
        // Only the API server of that document reads the authentication.
        let base = match lacks {
            Lacks::ApiServer => "{kind: KubeAPIServerConfig}\n",
            _ => "",
        };
        machine.boot_with(&format!("{base}{patch}")).await;
        if lacks == Lacks::Nothing {
            eventually(patch, async || node.runs_api_server()).await;
        } else if lacks != Lacks::Cri {
            machine.runs().await;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
        let found = if machine.service("cri").await.is_none() {
            Lacks::Cri
        } else if machine.service("kubelet").await.is_none() {
            Lacks::Kubelet
        } else if machine.api_server_pod().await.is_none() {
            Lacks::Pod
        } else if node.runs_api_server() {
            Lacks::Nothing
        } else {
            Lacks::ApiServer
        };
        assert_eq!(found, lacks, "{patch}");
        assert_eq!(node.runs_api_server(), lacks == Lacks::Nothing, "{patch}");
        assert_eq!(machine.is_ready().await, lacks == Lacks::Nothing, "{patch}");
        assert_eq!(node.failing_controllers(), [controller], "{patch}");

        machine.apply(base);
        eventually(patch, async || node.failing_controllers().is_empty()).await;
        if lacks == Lacks::ApiServer {
            // The kubelet does not replace a first API server that has exited.
            node.restart_kubelet();
        }
        eventually(patch, async || {
            node.runs_api_server() && machine.is_ready().await
        })
        .await;
    });
    join_all(boots).await;
}

#[tokio::test]
async fn before_1_14_a_wrong_or_second_customization_file_fails_the_boot() {
    let boots = [
        (OLD, vec!["a = 1"], true),
        (OLD, vec!["a = 1", "b = 1"], false),
        (OLD, vec!["a: 1"], false),
        (NEW, vec!["a = 1", "b: 1"], true),
    ];
    let boots = boots.map(async |(version, contents, boots)| {
        let machine = Machine::start(version).await;
        let file = |content| {
            format!(
                "{{op: create, path: /etc/cri/conf.d/20-customization.part, content: '{content}'}}"
            )
        };
        let files: Vec<_> = contents.iter().map(file).collect();
        let patch = format!("machine: {{files: [{}]}}", files.join(", "));
        machine.boot_with(&patch).await;
        if boots {
            machine.runs().await;
        } else {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(machine.node.stage(), Stage::Booting, "{patch}");
        }
        assert_eq!(
            machine.has_failed("k8s.KubeletService").await,
            !boots,
            "{patch}"
        );
        let has_failed = machine.has_failed("files.CRIConfig").await;
        assert_eq!(has_failed, contents == ["a: 1"], "{patch}");
    });
    join_all(boots).await;
}

#[tokio::test]
async fn the_document_for_a_mirror_is_validated() {
    let machine = Machine::start(NEW).await;
    for (url, is_valid) in [
        ("http://a:5000", true),
        ("192.0.2.9:5000", false),
        ("a", false),
    ] {
        let patch =
            format!("{{kind: RegistryMirrorConfig, name: a.io, endpoints: [{{url: '{url}'}}]}}");
        let outcome = machine.node.edit_config(&machine.patched(&patch));
        assert_eq!(outcome.is_ok(), is_valid, "{url}");
    }
}

#[tokio::test]
async fn subnets_without_an_address_keep_a_service_only_from_starting() {
    let boots = [
        (
            "kubelet",
            "machine: {kubelet: {nodeIP: {validSubnets: ['!192.0.2.0/24']}}}",
        ),
        (
            "etcd",
            "cluster: {etcd: {advertisedSubnets: [192.0.2.0/24]}}",
        ),
    ];
    let boots = boots.map(async |(service, patch)| {
        let machine = Machine::start(NEW).await;
        machine.apply(patch);
        assert!(machine.is_ready().await, "{patch}");
        machine.boot_with(patch).await;
        eventually("cri", async || machine.service("cri").await.is_some()).await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert_eq!(machine.service(service).await, None, "{patch}");
        assert!(machine.node.failing_controllers().is_empty(), "{patch}");
        machine.apply("");
        eventually(patch, async || machine.service(service).await.is_some()).await;
    });
    join_all(boots).await;
}

#[tokio::test]
async fn an_etcd_with_an_unknown_flag_takes_its_correction_only_at_a_boot() {
    let machine = Machine::start(NEW).await;
    machine
        .boot_with("cluster: {etcd: {extraArgs: {no-such-flag: a}}}")
        .await;
    eventually("the kubelet", async || {
        machine.service("kubelet").await.is_some()
    })
    .await;
    machine.apply("");
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(machine.service("etcd").await, None);
    machine.boot_with("").await;
    eventually("etcd", async || machine.service("etcd").await.is_some()).await;
}
