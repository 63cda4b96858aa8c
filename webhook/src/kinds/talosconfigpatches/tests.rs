//! Each rule has an accepted and a rejected example.

use crate::stub::Stub;
use crate::test_webhook::{create, object, update, with};
use serde_json::{Value, json};
use std::pin::pin;

fn patch(text: &str) -> Value {
    object(
        "TalosConfigPatch",
        "p",
        json!({"clusterRef": {"name": "prod"}, "patch": text}),
    )
}

fn stored(text: &str) -> Value {
    with(
        patch(text),
        &[(
            "/metadata/annotations",
            json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"}),
        )],
    )
}

const CA: &str = "cluster:\n  ca:\n    crt: eA==\n    key: eA==\n";
const GOOD: &str = "machine:\n  sysctls:\n    net.core.somaxconn: \"65535\"\n";

#[tokio::test]
async fn the_patch_parses_and_applies() {
    for (text, want) in [
        (GOOD, ""),
        ("# nothing\n", "spec.patch: Forbidden: the patch is empty"),
        ("machine: [", "is not valid YAML"),
        ("machine:\n  sysctl: {}\n", "is not a field of Talos"),
        (
            "- op: replace\n  path: /machine/nowhere/at/all\n  value: x\n",
            "spec.patch: Forbidden: does not apply to a control plane of contract v1.13",
        ),
    ] {
        create(Stub::default(), &patch(text)).await.check(want);
    }
}

/// Otherwise a patch could be stored before its cluster and later pass as an old defect.
#[tokio::test]
async fn without_a_cluster_a_patch_is_refused_only_if_every_contract_refuses_it() {
    let early = |text: &str| with(patch(text), &[("/spec/clusterRef/name", json!("prd"))]);
    let protected =
        "may not change certificates, keys, tokens or API access of a control plane; remove";
    for (text, want) in [
        ("machine: [", "is not valid YAML"),
        ("machine: {token: x}", protected),
        (CA, protected),
        (
            "- op: replace\n  path: /machine/nowhere/at/all\n  value: x\n",
            "does not apply to a control plane",
        ),
    ] {
        create(Stub::default(), &early(text)).await.check(want);
    }
    // Only contract v1.14 has a document for this field.
    let kubelet = "machine: {kubelet: {extraConfig: {maxPods: 200}}}";
    for text in [GOOD, kubelet] {
        let response = create(Stub::default(), &early(text)).await;
        response
            .check_warning("TalosCluster \"prd\" does not exist yet in namespace \"ichor-system\"");
    }
    let changed = |text: &str| with(stored(text), &[("/spec/clusterRef/name", json!("prd"))]);
    for (old, new, want) in [
        (GOOD, CA, "cluster.ca"),
        (CA, CA.replace("eA==", "eQ==").as_str(), "cluster.ca"),
        (CA, format!("{CA}# why\n").as_str(), ""),
    ] {
        let response = update(Stub::default(), &changed(old), &changed(new)).await;
        response.check(want);
    }
}

/// [patches-keep-trust]: a patch may not change protected fields.
#[tokio::test]
async fn no_patch_changes_what_is_trusted() {
    let protected = "spec.patch: Forbidden: may not change certificates, keys, tokens or API access of a control plane; remove";
    for text in [
        CA,
        "machine:\n  acceptedCAs:\n    - crt: eA==\n",
        "machine:\n  token: x\n",
        "cluster:\n  id: x\n",
        "cluster:\n  secretboxEncryptionSecret: x\n",
        "cluster:\n  serviceAccount:\n    key: eA==\n",
        "machine:\n  ca:\n    $patch: delete\n",
        "machine:\n  features:\n    rbac: false\n",
    ] {
        create(Stub::default(), &patch(text)).await.check(protected);
    }
    // Setting the value of the sample still changes the value of a real cluster.
    let sample = ichor_machineconfig::sample("v1.13", true).expect("a sample");
    let token = &sample.documents()[0].value()["machine"]["token"];
    let text = format!("machine:\n  token: {token}\n");
    create(Stub::default(), &patch(&text))
        .await
        .check(protected);
    // The message contains paths, but no values.
    let response = create(Stub::default(), &patch("machine:\n  token: sentinel\n")).await;
    assert!(
        response.message.contains("machine.token") && !response.message.contains("sentinel"),
        "{}",
        response.message
    );
    assert!(
        !response.audit.to_string().contains("sentinel"),
        "{}",
        response.audit
    );
}

/// [patches-keep-specs]: admission checks networks and host names in the specs.
#[tokio::test]
async fn no_patch_changes_networks_or_host_names() {
    let document =
        |kind: &str, field: &str| format!("{{apiVersion: v1alpha1, kind: {kind}, {field}}}");
    for (stub, text, want) in [
        (
            Stub::default as fn() -> Stub,
            "cluster: {network: {podSubnets: [10.9.0.0/16]}}".to_owned(),
            "spec.patch: Forbidden: may not change cluster.network.podSubnets: set spec.network of the TalosCluster instead",
        ),
        (
            newest,
            document("KubeNetworkConfig", "serviceSubnets: [10.9.0.0/16]"),
            "may not change KubeNetworkConfig: serviceSubnets: set spec.network of the TalosCluster instead",
        ),
        (
            Stub::default,
            "machine: {network: {hostname: a}}".to_owned(),
            "may not change machine.network.hostname: set spec.hostname of the TalosMachine instead",
        ),
        (
            newest,
            document("HostnameConfig", "hostname: a"),
            "may not change HostnameConfig: hostname: set spec.hostname of the TalosMachine instead",
        ),
    ] {
        let response = create(stub(), &patch(&text)).await;
        response.check(want);
        // Once, not once for each role, and without the advice to use another document.
        assert_eq!(response.message.matches("may not change").count(), 1);
        assert!(!response.message.contains("use only the document"));
        let later = with(stored(&text), &[("/spec/priority", json!(5))]);
        update(stub(), &stored(&text), &later)
            .await
            .check_warning("the stored patch was already invalid and still is: ");
    }
}

/// A cluster of contract v1.14.
fn newest() -> Stub {
    let changes = [
        ("/spec/talosVersion", json!("v1.14.0")),
        ("/spec/versionContract", json!("v1.14")),
    ];
    let mut stub = Stub::default();
    let prod = with(crate::stub::cluster("prod"), &changes);
    stub.objects.insert("talosclusters", vec![prod]);
    stub
}

/// Talos rejects the whole configuration if a document and the old field for the same setting are both set.
#[tokio::test]
async fn fields_with_a_document_are_not_set_in_the_main_document() {
    for (text, want) in [
        (
            "machine: {kubelet: {extraConfig: {maxPods: 200}}}",
            "spec.patch: Forbidden: contract v1.14: Talos rejects a configuration with both machine.kubelet and the document KubeletConfig; use only the document KubeletConfig",
        ),
        (
            "cluster: {apiServer: {extraArgs: {v: \"5\"}}}",
            "use only the document KubeAPIServerConfig",
        ),
        (
            "cluster: {network: {cni: {name: none}}}",
            "use only the document KubeNetworkConfig",
        ),
        (
            "machine: {install: {disk: /dev/sdb}}",
            "use only the document UnattendedInstallConfig",
        ),
        (
            "cluster: {discovery: {enabled: false}}",
            "use only the document DiscoveryServiceConfig",
        ),
        (
            "machine: {nodeLabels: {rack: a}}",
            "use only the document KubeNodeConfig",
        ),
    ] {
        create(Stub::default(), &patch(text)).await.check("");
        create(newest(), &patch(text)).await.check(want);
        // It was stored before the contract was raised, so it may be updated.
        let later = with(stored(text), &[("/spec/priority", json!(5))]);
        update(newest(), &stored(text), &later)
            .await
            .check_warning("the stored patch was already invalid and still is: contract v1.14: ");
        update(newest(), &stored(GOOD), &stored(text))
            .await
            .check(want);
    }
    // No document is suggested for a protected field.
    let response = create(newest(), &patch("cluster: {id: other}")).await;
    response.check("may not change certificates, keys, tokens or API access of a control plane");
    assert!(
        !response.message.contains("use only the document"),
        "{}",
        response.message
    );
    let scheduler = "{apiVersion: v1alpha1, kind: KubeSchedulerConfig, extraArgs: {v: \"5\"}}";
    create(newest(), &patch(scheduler)).await.check(
        "Talos rejects the document KubeSchedulerConfig on a worker; set spec.target.role to controlplane",
    );
    let target = [("/spec/target", json!({"role": "controlplane"}))];
    create(newest(), &with(patch(scheduler), &target))
        .await
        .check("");
}

/// One label that a kubelet may not set costs a worker all of its labels, wherever it was written.
#[tokio::test]
async fn a_patch_gives_workers_no_label_that_their_identity_may_not_set() {
    let old_place = |label: &str| format!("machine: {{nodeLabels: {{{label}: a}}}}");
    let document = |label: &str| {
        format!("{{apiVersion: v1alpha1, kind: KubeNodeConfig, labels: {{{label}: a}}}}")
    };
    let controlplane = [("/spec/target", json!({"role": "controlplane"}))];
    for (label, refused) in [
        ("rack", false),
        ("topology.kubernetes.io/zone", false),
        ("node.kubernetes.io/x", false),
        ("node-role.kubernetes.io/worker", true),
        ("node-restriction.kubernetes.io/x", true),
        ("kubernetes.io/hostname", true),
    ] {
        for (stub, text) in [
            (Stub::default as fn() -> Stub, old_place(label)),
            (newest, document(label)),
        ] {
            let want = if refused {
                format!("a worker's kubelet may not set the label {label} (NodeRestriction)")
            } else {
                String::new()
            };
            create(stub(), &patch(&text)).await.check(&want);
            create(stub(), &with(patch(&text), &controlplane))
                .await
                .check("");
        }
    }
}

/// Talos sets labels and taints in one update, which the API server rejects if a running worker changes its taints.
#[tokio::test]
async fn a_taint_for_workers_causes_a_warning() {
    let controlplane = [("/spec/target", json!({"role": "controlplane"}))];
    for (stub, text) in [
        (
            Stub::default as fn() -> Stub,
            "machine: {nodeTaints: {gpu: NoSchedule}}",
        ),
        (
            newest,
            "{apiVersion: v1alpha1, kind: KubeNodeConfig, taints: {gpu: NoSchedule}}",
        ),
    ] {
        let admitted = create(stub(), &patch(text)).await;
        admitted.check_warning("a worker gets the taint gpu only if it joins with Talos v1.14");
        create(stub(), &with(patch(text), &controlplane))
            .await
            .check_warning("");
    }
}

#[tokio::test]
async fn a_taint_that_the_kubelet_registers_causes_a_warning_for_any_role() {
    let controlplane = [("/spec/target", json!({"role": "controlplane"}))];
    let taints = "{registerWithTaints: [{key: gpu, effect: NoSchedule}]}";
    let argument = "extraArgs: {register-with-taints: 'gpu:NoSchedule'}";
    let main = |settings: &str| format!("machine: {{kubelet: {{{settings}}}}}");
    let document =
        |settings: &str| format!("{{apiVersion: v1alpha1, kind: KubeletConfig, {settings}}}");
    let warning = "Nodes that have joined keep their taints";
    for (stub, text, want) in [
        (
            Stub::default as fn() -> Stub,
            main(&format!("extraConfig: {taints}")),
            warning,
        ),
        (Stub::default, main(argument), warning),
        (Stub::default, main("extraConfig: {maxPods: 200}"), ""),
        (newest, document(&format!("config: {taints}")), warning),
        (newest, document(argument), warning),
    ] {
        create(stub(), &patch(&text)).await.check_warning(want);
        create(stub(), &with(patch(&text), &controlplane))
            .await
            .check_warning(want);
    }
}

/// The caller may get no Secret.
fn without_secrets() -> Stub {
    Stub {
        get_secret: Ok(crate::Access::Denied),
        ..Stub::default()
    }
}

/// [patches-keep-trust]
#[tokio::test]
async fn api_access_for_pods_requires_the_right_to_read_the_bundle() {
    let text = "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: [os:reader]}}}";
    let target = [("/spec/target", json!({"role": "controlplane"}))];
    let (new, old) = (with(patch(text), &target), with(stored(text), &target));
    let admitted = create(Stub::default(), &new).await;
    admitted.check_warning("the patch decides which Pods may use the Talos API");
    let refused = "requires verb \"get\" on the Secret with the secrets bundle";
    create(without_secrets(), &new).await.check(refused);
    let later = with(old.clone(), &[("/spec/priority", json!(5))]);
    update(without_secrets(), &old, &later).await.check(refused);
    let removed = update(without_secrets(), &old, &with(stored(GOOD), &target)).await;
    removed.check_warning("");
    let everywhere = create(Stub::default(), &patch(text)).await;
    everywhere.check("on a worker; set spec.target.role to controlplane");
    let safeguards = patch("machine: {features: {rbac: true, apidCheckExtKeyUsage: true}}");
    create(without_secrets(), &safeguards)
        .await
        .check_warning("");
}

/// [patches-keep-trust]
#[tokio::test]
async fn api_access_for_a_container_requires_the_right_to_read_the_bundle() {
    let container = |image: &str, security: &str| {
        format!(
            "{{apiVersion: v1alpha1, kind: ContainerConfig, name: a, image: example.com/{image}, security: {{{security}}}}}"
        )
    };
    let text = container("a", "machinedAccess: true");
    let refused = "requires verb \"get\" on the Secret with the secrets bundle";
    for role in ["controlplane", "worker"] {
        let new = with(patch(&text), &[("/spec/target", json!({"role": role}))]);
        create(Stub::default(), &new).await.check("");
        create(without_secrets(), &new).await.check(refused);
    }
    let mut beside = without_secrets();
    let other = with(patch(&text), &[("/metadata/name", json!("other"))]);
    beside.objects.insert("talosconfigpatches", vec![other]);
    create(beside, &patch(&container("b", "")))
        .await
        .check(refused);
    create(without_secrets(), &patch(&container("b", "")))
        .await
        .check("");
    let escaped = container("a", r#""machined\x41ccess": true"#);
    create(without_secrets(), &patch(&escaped))
        .await
        .check(refused);
    for (new, want) in [
        (stored(&format!("{text}\n---\n{GOOD}")), ""),
        (stored(&container("a", "machinedAccess: false")), ""),
        (stored(&container("other", "machinedAccess: true")), refused),
        (
            with(stored(&text), &[("/spec/priority", json!(5))]),
            refused,
        ),
    ] {
        update(without_secrets(), &stored(&text), &new)
            .await
            .check(want);
    }
}

/// [caller-must-read-secret] [never-show-secrets]
#[tokio::test]
async fn a_patch_from_a_secret_is_judged_like_any_other() {
    let spec = json!({"clusterRef": {"name": "prod"}, "secretRef": {"name": "s"}});
    let secret = object("TalosConfigPatch", "p", spec);
    let holding = |mut stub: Stub, key: &str, text: &str| {
        let value = k8s_openapi::ByteString(text.into());
        let secret = json!({"metadata": {"name": "s"}, "data": {key: value}});
        stub.objects.insert("secrets", vec![secret]);
        stub
    };
    #[rustfmt::skip]
    let cases = [
        ("\u{feff}machine:\r\n  env: {A: hunter2}\r\n", ""),
        ("machine: {token: hunter2}", "spec.secretRef: Forbidden: may not change certificates"),
        ("machine: {token:hunter2}", "Secret s: line 1: a key in braces has no value"),
        ("machine: {hunter2: a}", "Secret s: line 1 is not a field of Talos"),
        ("machine: {files: [{op: create, path: /opt/hunter2}]}", "because (hidden) is outside /var"),
        ("machine: {features: {kubernetesTalosAPIAccess: {enabled: true}}}", "move it from the Secret"),
        ("{apiVersion: v1alpha1, kind: ContainerConfig, name: a, image: example.com/a, security: {machinedAccess: true}}", ""),
        ("machine:\n  env:\n    A: hunter2\0", "Secret s: the file is not text"),
    ];
    for (text, want) in cases {
        let response = create(holding(Stub::default(), "patch", text), &secret).await;
        response.check(want);
        let said = format!(
            "{} {:?} {}",
            response.message, response.warnings, response.audit
        );
        assert!(!said.contains("hunter2"), "{said}");
    }
    let early = create(Stub::default(), &secret).await;
    early.check_warning("Secret s does not exist");
    let misnamed = create(holding(Stub::default(), "other", GOOD), &secret).await;
    misnamed.check_warning("has nothing in key \"patch\"");
    // The answer does not show whether the Secret exists.
    for stub in [without_secrets(), holding(without_secrets(), "patch", CA)] {
        let denied = create(stub, &secret).await;
        denied.check("cannot get Secret \"s\"");
        assert!(!denied.message.contains("cluster.ca"), "{}", denied.message);
    }
    // A Secret that could not be read before excuses nothing in another one.
    let mut old = stored("");
    old["spec"] = json!({"clusterRef": {"name": "prod"}, "secretRef": {"name": "gone"}});
    let new = with(old.clone(), &[("/spec/secretRef/name", json!("s"))]);
    let stub = holding(Stub::default(), "patch", "machine: [");
    update(stub, &old, &new).await.check("is not valid YAML");
}

/// With an unknown label below `kubernetes.io` in this argument, the kubelet exits, also on control planes.
#[tokio::test]
async fn the_kubelet_starts_with_the_labels_in_its_arguments() {
    let old_place =
        |labels: &str| format!("machine: {{kubelet: {{extraArgs: {{node-labels: {labels}}}}}}}");
    let document = |labels: &str| {
        format!(
            "{{apiVersion: v1alpha1, kind: KubeletConfig, extraArgs: {{node-labels: {labels}}}}}"
        )
    };
    for (labels, refused) in [
        ("rack=a", None),
        ("\"rack=a,node.kubernetes.io/x=b\"", None),
        (
            "\"rack=a, node-role.kubernetes.io/worker=\"",
            Some("node-role.kubernetes.io/worker"),
        ),
        ("[rack=a, k8s.io/x=b]", Some("k8s.io/x")),
    ] {
        let want = refused.map(|label| {
            format!("the kubelet may not set the label {label} with its argument node-labels")
        });
        let want = want.unwrap_or_default();
        for role in ["controlplane", "worker"] {
            let target = [("/spec/target", json!({"role": role}))];
            for (stub, text) in [
                (Stub::default as fn() -> Stub, old_place(labels)),
                (newest, document(labels)),
            ] {
                create(stub(), &with(patch(&text), &target))
                    .await
                    .check(&want);
            }
        }
    }
}

/// From Talos 1.14 on, only the image factory publishes installers.
#[tokio::test]
async fn an_installer_that_is_not_published_causes_a_warning() {
    let upgraded = || {
        let prod = crate::stub::cluster("prod");
        let prod = with(prod, &[("/spec/talosVersion", json!("v1.14.0"))]);
        let mut stub = Stub::default();
        stub.objects.insert("talosclusters", vec![prod]);
        stub
    };
    let unpublished =
        "spec.patch: ghcr.io/siderolabs/installer is not published for Talos v1.14 and later";
    let old_place = "machine: {install: {image: \"ghcr.io/siderolabs/installer:v1.13.5\"}}";
    let document = "{apiVersion: v1alpha1, kind: UnattendedInstallConfig, installer: {image: \"ghcr.io/siderolabs/installer:v1.14.0\"}}";
    for (stub, text, want) in [
        (Stub::default as fn() -> Stub, old_place, ""),
        (upgraded, old_place, unpublished),
        (newest, document, unpublished),
        (newest, GOOD, ""),
    ] {
        create(stub(), &patch(text)).await.check_warning(want);
    }
}

#[tokio::test]
async fn an_ignored_value_causes_a_warning_that_does_not_repeat_it() {
    let ignored = "machine.network.nameservers has a value that Talos accepts";
    let servers = |list: &str| format!("machine: {{network: {{nameservers: [{list}]}}}}");
    let operation =
        "[{op: add, path: /machine/network, value: {nameservers: [sentinel, 192.0.2.53]}}]";
    for (text, online, is_warned_offline) in [
        (servers("192.0.2.53"), "", false),
        (servers("sentinel, 192.0.2.53"), ignored, true),
        (servers("'${sentinel}'"), ignored, false),
        (servers("'${DNS}', sentinel"), "(and 1 more)", true),
        (operation.to_owned(), ignored, true),
    ] {
        let mut object = patch(&text);
        let old = with(
            crate::stub::cluster("prod"),
            &[("/spec/versionContract", json!("v1.11"))],
        );
        let mut stub = Stub::default();
        stub.objects.insert("talosclusters", vec![old.clone()]);
        let response = create(stub, &object).await;
        response.check_warning(online);
        assert!(!response.warnings.concat().contains("sentinel"), "{text}");
        let files = crate::DryRun::new(crate::Settings::new("ichor-system"), [&old]);
        let offline = files.create(&mut object).await.expect("admitted").concat();
        assert_eq!(offline.contains(ignored), is_warned_offline, "{text}");
    }
    let early = [("/spec/clusterRef/name", json!("later"))];
    let early = with(patch(&servers("192.168.1, 192.0.2.53")), &early);
    create(Stub::default(), &early).await.check_warning(ignored);
}

#[tokio::test]
async fn an_installer_with_another_schematic_causes_a_warning() {
    let image = |id: &str| format!("factory.talos.dev/installer/{}:v1.13.5", id.repeat(64));
    let text = format!("machine: {{install: {{image: '{}'}}}}", image("a"));
    for (named, want) in [("a", ""), ("b", "spec.schematic of the TalosCluster")] {
        let change = [("/spec/installImage", json!(image(named)))];
        let prod = with(crate::stub::cluster("prod"), &change);
        let mut stub = Stub::default();
        stub.objects.insert("talosclusters", vec![prod]);
        create(stub, &patch(&text)).await.check_warning(want);
    }
}

#[tokio::test]
async fn a_patch_that_changes_no_machine_causes_a_warning() {
    for (bootstrap, is_warned) in [(true, false), (false, true)] {
        let change = [("/spec/bootstrap", json!(bootstrap))];
        let prod = with(crate::stub::cluster("prod"), &change);
        let mut stub = Stub::default();
        stub.objects.insert("talosclusters", vec![prod]);
        let response = create(stub, &patch(GOOD)).await;
        let mut warnings = response.warnings.iter();
        let warned = warnings.any(|it| it.contains("has no effect in an existing cluster"));
        assert_eq!(warned, is_warned, "{:?}", response.warnings);
    }
}

/// The examples of the manifests, in the form for each contract.
#[tokio::test]
async fn the_examples_are_valid_in_every_contract() {
    let file = include_str!("../../../../manifests/examples/talosconfigpatch.yaml");
    let documents: Vec<&str> = file.split("\n---\n").collect();
    assert_eq!(documents.len(), 2);
    for document in documents {
        let (_, text) = document.split_once("  patch: |\n").expect("a patch");
        let (older, newer) = text
            .split_once("  # From contract v1.14 on:\n")
            .expect("both forms");
        let newer = newer.lines().map(|line| line.trim_start_matches("  # "));
        let newer = newer.collect::<Vec<_>>().join("\n");
        let role = if document.contains("role: worker") {
            "worker"
        } else {
            "controlplane"
        };
        let target = [("/spec/target", json!({"role": role}))];
        let older = with(patch(older), &target);
        let newer = with(patch(&newer), &target);
        create(Stub::default(), &older).await.check("");
        create(newest(), &newer).await.check("");
        let outdated = create(newest(), &older).await;
        if text.contains("$patch") {
            outdated.check_warning("has nothing to delete at cluster.apiServer.admissionControl");
        } else {
            outdated.check("contract v1.14: ");
        }
    }
}

#[tokio::test]
async fn a_stored_patch_that_breaks_a_rule_may_change_while_it_gets_no_worse() {
    let worse = format!("{CA}machine:\n  token: x\n");
    let retargeted = with(stored(CA), &[("/spec/priority", json!(5))]);
    update(Stub::default(), &stored(CA), &retargeted)
        .await
        .check_warning("the stored patch was already invalid and still is");
    update(Stub::default(), &stored(CA), &stored(GOOD))
        .await
        .check_warning("");
    update(Stub::default(), &stored(CA), &stored(&worse))
        .await
        .check("machine.token");
    update(Stub::default(), &stored(GOOD), &stored(CA))
        .await
        .check("cluster.ca");
    // One of two defects is fixed.
    update(Stub::default(), &stored(&worse), &stored(CA))
        .await
        .check_warning(
            "still is: may not change certificates, keys, tokens or API access of a control plane",
        );
    // The same fields with other values.
    update(
        Stub::default(),
        &stored(CA),
        &stored(&CA.replace("eA==", "eQ==")),
    )
    .await
    .check("cluster.ca");
    // A comment changes the line number of a defect.
    let unknown = "machine:\n  sysctl: {}\n";
    update(
        Stub::default(),
        &stored(unknown),
        &stored(&format!("# why\n{unknown}")),
    )
    .await
    .check_warning("is not a field of Talos");
    // A patch that never applied may not start to change protected fields, nor target machines of another role.
    update(Stub::default(), &stored(unknown), &stored(CA))
        .await
        .check("cluster.ca");
    let aggregator = "cluster:\n  aggregatorCA:\n    $patch: delete\n";
    let workers = with(
        stored(aggregator),
        &[("/spec/target", json!({"role": "worker"}))],
    );
    create(Stub::default(), &workers).await.check("");
    update(Stub::default(), &workers, &stored(aggregator))
        .await
        .check("may not change certificates, keys, tokens or API access of a control plane; remove cluster.aggregatorCA");
    // A new label does not change the patch.
    let labelled = with(stored(CA), &[("/metadata/labels", json!({"a": "b"}))]);
    update(Stub::default(), &stored(CA), &labelled)
        .await
        .check_warning("");
    let moved = with(stored(GOOD), &[("/spec/clusterRef/name", json!("test"))]);
    update(Stub::default(), &stored(GOOD), &moved).await.check(
        "spec.clusterRef: Forbidden: cannot change after creation; create another TalosConfigPatch",
    );
}

/// Patches of the maximum size are validated on separate threads, well within the timeout of the API server.
#[tokio::test]
async fn other_requests_do_not_wait_behind_a_large_patch() {
    let mut text = "machine:\n  sysctls:\n".to_owned();
    for line in 0.. {
        let next = format!("    net.x{line}: \"{line}\"\n");
        if text.len() + next.len() > 128 << 10 {
            break;
        }
        text.push_str(&next);
    }
    let (large, small) = (patch(&text), patch(GOOD));
    let large = create(Stub::default(), &large);
    // This runtime has one thread: if the patch were validated on it, the small review would finish last.
    let small = create(Stub::default(), &small);
    let (mut large, mut small) = (pin!(large), pin!(small));
    tokio::select! {
        biased;
        response = &mut large => panic!("the large patch was evaluated first: {}", response.message),
        response = &mut small => response.check(""),
    }
    large.await.check("");
}

/// The cluster has contract v1.13 [contract-with-patches].
#[tokio::test]
async fn a_patch_is_judged_under_the_contract_that_it_names() {
    let named = |object, contract: &str| with(object, &[("/spec/contract", json!(contract))]);
    let old = "cluster: {proxy: {mode: ipvs}}";
    let new = "{apiVersion: v1alpha1, kind: KubeProxyConfig, mode: ipvs}";
    let waits = "the patch waits: it is written for contract v1.14, but the cluster has v1.13";
    let conflict = "use only the document KubeProxyConfig";
    let response = create(Stub::default(), &named(patch(new), "v1.14")).await;
    response.check_warning(waits);
    for (text, contract, want) in [
        (old, "v1.13", ""),
        (old, "v1.14", conflict),
        (new, "v1.13", "remove one of them"),
        (GOOD, "v1.99", "Ichor supports the contracts"),
    ] {
        let response = create(Stub::default(), &named(patch(text), contract)).await;
        response.check(want);
    }
    for (text, want) in [(new, ""), (old, conflict)] {
        let changed = named(stored(text), "v1.14");
        let response = update(Stub::default(), &stored(old), &changed).await;
        response.check(want);
    }
    // Flux tests the patch before it stores the new text of the Secret.
    let value = k8s_openapi::ByteString(old.into());
    let mut stub = Stub::default();
    let secret = json!({"metadata": {"name": "s"}, "data": {"patch": value}});
    stub.objects.insert("secrets", vec![secret]);
    let spec = json!({"clusterRef": {"name": "prod"}, "secretRef": {"name": "s"}});
    let in_secret = with(stored(old), &[("/spec", spec)]);
    let response = update(stub, &in_secret, &named(in_secret.clone(), "v1.14")).await;
    response.check_warning(waits);
}
