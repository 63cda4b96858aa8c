//! Tests of rendered configurations.

use super::*;
use ichor_machineconfig::CONTRACTS;
use serde_json::json;

const ROLES: [&str; 2] = ["controlplane", "worker"];
const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

fn objects(contract: &str, role: &str) -> Objects {
    let cluster = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": format!("{contract}.0"), "versionContract": contract,
        "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
    });
    let machine = json!({
        "approval": "Approved", "role": role, "identity": {"uuid": UUID}, "install": {"disk": "/dev/sda"},
    });
    Objects {
        machine: TalosMachine::new(UUID, serde_json::from_value(machine).expect("a spec")),
        cluster: TalosCluster::new("prod", serde_json::from_value(cluster).expect("a spec")),
        patches: Vec::new(),
        storages: Vec::new(),
    }
}

fn patch(text: &str) -> TalosConfigPatch {
    let spec = json!({"clusterRef": {"name": "prod"}, "patch": text});
    TalosConfigPatch::new("p", serde_json::from_value(spec).expect("a spec"))
}

/// A machine with most settings that the objects have.
fn complete(contract: &str, role: &str) -> Objects {
    let mut objects = objects(contract, role);
    let machine = json!({
        "approval": "Approved", "role": role, "identity": {"uuid": UUID}, "install": {"diskSelector": {"size": ">= 100GB"}},
        "hostname": "node-7.example.com", "labels": {"rack": "r7"}, "taints": [{"key": "a", "effect": "NoSchedule"}],
        "network": {
            "interface": "02:00:0A:05:00:07", "addressing": "static", "addresses": ["FD00:5::17/64"],
            "routes": [{"gateway": "fd00:5::1"}],
        },
    });
    objects.machine.spec = serde_json::from_value(machine).expect("a spec");
    objects.set_patch(patch(
        "machine: {certSANs: [b, a], sysctls: {vm.x: 0x10}, time: {bootTimeout: 120s}}",
    ));
    if contract != "v1.9" {
        let volume = |name| json!({"name": name, "diskSelector": {"match": "!system_disk"}, "minSize": "100GiB", "maxSize": "1024GiB"});
        let spec =
            json!({"clusterRef": {"name": "prod"}, "volumes": [volume("data"), volume("cache")]});
        let spec = serde_json::from_value(spec).expect("a spec");
        objects.storages.push(TalosStorage::new("s", spec));
    }
    objects
}

/// Secrets of a cluster, whose keys are no real ones.
pub(crate) fn secrets() -> Secrets {
    // "-----BEGIN X-----" in base64.
    let pem = "LS0tLS1CRUdJTiBYLS0tLS0=";
    let pair = json!({"crt": pem, "key": pem});
    let bundle = json!({
        "cluster": {"id": "id", "secret": "secret"}, "trustdinfo": {"token": "token"},
        "secrets": {"bootstraptoken": "token", "secretboxencryptionsecret": "key"},
        "certs": {"os": pair, "k8s": pair, "k8saggregator": pair, "etcd": pair, "k8sserviceaccount": {"key": pem}},
    });
    Secrets::parse(&bundle.to_string()).expect("secrets")
}

/// Neither a start of the controller nor an edit of versions changes a machine. Its configuration may have been written again by another
/// program, with documents that Ichor does not know.
#[test]
fn a_machine_that_runs_its_first_configuration_needs_no_update() {
    for contract in CONTRACTS {
        for role in ROLES {
            let mut objects = complete(contract, role);
            let first = objects.render_first(&secrets()).expect("rendered");
            "v1.99.0".clone_into(&mut objects.cluster.spec.kubernetes_version);
            objects.cluster.spec.install_image = Some("example.com/installer:v2".to_owned());
            let same = Config::parse(first.text()).expect("a configuration");
            let update = objects.update(&same, &secrets()).expect("rendered");
            assert_eq!(update.differences, [], "{contract} {role}");
            assert_eq!(update.rendered.text(), first.text(), "{contract} {role}");

            let mut documents: Vec<_> = first.text().split("\n---\n").collect();
            documents.reverse();
            documents.push("# A comment\napiVersion: v2\nkind: NewConfig\n");
            let other = Config::parse(&documents.join("\n---\n")).expect("a configuration");
            let update = objects.update(&other, &secrets()).expect("rendered");
            assert_eq!(update.differences, [], "{contract} {role}");
            assert!(update.rendered.text().contains("kind: NewConfig"));
        }
    }
}

#[test]
fn an_edit_of_the_objects_is_an_update() {
    for contract in CONTRACTS {
        let mut objects = complete(contract, "worker");
        let first = objects.render_first(&secrets()).expect("rendered");
        let current = Config::parse(first.text()).expect("a configuration");
        objects.set_patch(patch("machine: {certSANs: [b]}"));
        let update = objects.update(&current, &secrets()).expect("rendered");
        let paths = update.differences.iter().map(|it| it.path.as_str());
        let mut paths: Vec<_> = paths.collect();
        paths.sort_unstable();
        let want = [
            "machine.certSANs[1]",
            "machine.sysctls.vm.x",
            "machine.time.bootTimeout",
        ];
        assert_eq!(paths, want, "{contract}");
    }
}

/// [contract-changes-by-hand] (terraform-provider-talos#157)
#[test]
fn a_newer_talos_changes_no_byte_until_the_contract_is_edited() {
    let render = |objects: &Objects| objects.render_first(&secrets()).expect("rendered");
    for role in ROLES {
        let mut objects = objects("v1.11", role);
        let before = render(&objects);
        "v1.14.0".clone_into(&mut objects.cluster.spec.talos_version);
        let status = objects.machine.status.get_or_insert_default();
        status.talos_version = Some("v1.14.0".to_owned());
        assert_eq!(render(&objects), before, "{role}");
        objects.cluster.spec.version_contract = Some("v1.14".to_owned());
        assert_ne!(render(&objects), before, "{role}");
    }
}

/// A person has confirmed the disk that is overwritten.
#[test]
fn patches_cannot_select_another_disk_for_the_first_configuration() {
    for contract in CONTRACTS {
        let in_main = !["v1.14", "v1.15"].contains(contract);
        let disk = if in_main {
            "machine: {install: {disk: /dev/sdb}}"
        } else {
            "{apiVersion: v1alpha1, kind: UnattendedInstallConfig, provisioning: {diskSelector: {match: disk.rotational}}}"
        };
        for (text, is_refused) in [("machine: {sysctls: {vm.x: \"1\"}}", false), (disk, true)] {
            let mut objects = objects(contract, "worker");
            objects.set_patch(patch(text));
            let rendered = objects.render_first(&secrets());
            let blames_patch = rendered.err().map(|error| {
                matches!(&error, ConfigurationError::Patch { reason, .. } if reason.contains("different installation disk"))
            });
            assert_eq!(
                blames_patch,
                is_refused.then_some(true),
                "{contract} {text}"
            );
        }
    }
}

#[test]
fn the_installer_image_is_read_from_each_place() {
    for contract in CONTRACTS {
        let mut objects = objects(contract, "worker");
        for image in [None, Some("example.com/installer:v1")] {
            objects.cluster.spec.install_image = image.map(str::to_owned);
            let rendered = objects.render_first(&secrets()).expect("rendered");
            let config = Config::parse(rendered.text()).expect("a configuration");
            assert_eq!(install_image(&config), image, "{contract}");
        }
    }
}

#[test]
fn a_rendered_configuration_is_identified_by_its_text_and_hides_it() {
    let objects = objects("v1.13", "worker");
    let rendered = objects.render_first(&secrets()).expect("rendered");
    assert_eq!(rendered.hash(), hash(rendered.text()));
    assert!(rendered.text().contains("token"));
    assert_eq!(
        format!("{rendered:?}"),
        format!("Rendered({})", rendered.hash())
    );
}

/// A patch whose text was read from its Secret, unless it is empty.
fn from_secret(text: &str) -> TalosConfigPatch {
    let mut patch = patch(text);
    patch.spec.secret_ref = Some(ichor_crds::PatchSecretRef::new("s"));
    patch
}

/// A Secret can be edited without admission.
#[test]
fn a_patch_from_a_secret_follows_the_same_rules_and_errors_hide_its_values() {
    let link = "{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, addresses: [{address: 10.77.0.0/24}]}";
    #[rustfmt::skip]
    let cases = [
        ("machine: {env: {A: hunter2}}", ""),
        ("", "Secret s was not read"),
        ("# nothing", "Secret s: the patch is empty"),
        ("machine: {token:hunter2}", "Secret s: line 1: a key in braces has no value"),
        ("machine: {hunter2: a}", "Secret s: line 1 is not a field of Talos"),
        ("machine: {token: hunter2}", "it may not change machine.token"),
        ("machine: {features: {kubernetesTalosAPIAccess: {enabled: true}}}", "move it from the Secret"),
        ("machine: {nodeLabels: {node-role.kubernetes.io/gpu: hunter2}}", "NodeRestriction"),
        ("machine: {files: [{op: create, path: /opt/hunter2}]}", "because (hidden) is outside /var"),
        ("cluster: {network: {podSubnets: [10.77.0.0/16]}}", "set spec.network"),
        (link, "address (hidden) is the address of its network"),
    ];
    for (text, want) in cases {
        let mut objects = objects("v1.13", "worker");
        objects.set_patch(from_secret(text));
        let error = objects.render_first(&secrets()).err();
        let error = error.map_or_default(|it| it.to_string());
        assert!(error.contains(want), "{text}: {error}");
        assert_eq!(error.is_empty(), want.is_empty(), "{text}: {error}");
        assert!(
            !error.contains("hunter2") && !error.contains("10.77"),
            "{error}"
        );
    }
}

#[test]
fn differences_and_acceptances_hide_the_values_of_a_secret() {
    let mut objects = objects("v1.13", "worker");
    let current = objects.render(None, &secrets()).expect("rendered");
    objects.set_patch(from_secret(
        "machine: {sysctls: {a: hunter2}}\n---\n{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, addresses: [{address: 10.77.0.1/24}]}",
    ));
    let update = objects.update(&current, &secrets()).expect("rendered");
    let risks = update.risks.to_accept(ichor_machineconfig::Effect::Reboot);
    let shown = format!("{:?} {:?}", update.differences, risks.collect::<Vec<_>>());
    assert!(
        shown.contains("sysctls.a") && shown.contains("addresses[0]"),
        "{shown}"
    );
    assert!(
        !shown.contains("hunter2") && !shown.contains("10.77"),
        "{shown}"
    );
    assert!(update.rendered.text().contains("hunter2"));
}

#[test]
fn an_acceptance_covers_one_hidden_value_and_only_in_its_cluster() {
    let accepted = |text: &str, secrets: &Secrets| {
        let mut objects = objects("v1.13", "worker");
        let current = objects.render(None, secrets).expect("rendered");
        objects.set_patch(from_secret(text));
        let update = objects.update(&current, secrets).expect("rendered");
        let risks = update.risks.to_accept(ichor_machineconfig::Effect::Reboot);
        let hidden = risks.filter(|it| it.value.starts_with("(hidden"));
        hidden
            .map(ichor_crds::RiskyChange::acceptance)
            .collect::<Vec<_>>()
    };
    // Diffs normally show the first field, and never show the second.
    for text in [
        "{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, addresses: [{address: 10.77.0.NUMBER/24}]}",
        "{apiVersion: v1alpha1, kind: SideroLinkConfig, apiUrl: 'https://link.example.com/?jointoken=NUMBER'}",
    ] {
        let [one, other] = ["1", "2"].map(|number| text.replace("NUMBER", number));
        let entries = accepted(&one, &secrets());
        assert_eq!(entries.len(), 1, "{entries:?}");
        assert_eq!(entries[0].value.len(), "(hidden 0123456789abcdef)".len());
        assert_eq!(entries, accepted(&one, &secrets()));
        assert_ne!(entries, accepted(&other, &secrets()));
        assert_ne!(entries, accepted(&one, &Secrets::placeholders("other")));
    }
}

#[test]
fn a_patch_names_a_machine_only_while_its_spec_does_not() {
    let mut objects = objects("v1.13", "worker");
    let mut name =
        patch("{apiVersion: v1alpha1, kind: HostnameConfig, auto: 'off', hostname: edge-1}");
    name.spec.target = serde_json::from_value(json!({"machines": [UUID]})).expect("a target");
    objects.set_patch(name);
    let first = objects.render_first(&secrets()).expect("rendered");
    assert!(first.text().contains("edge-1"));
    objects.machine.spec.hostname = Some("other".to_owned());
    let error = objects.render_first(&secrets()).expect_err("two names");
    assert!(
        error.to_string().ends_with("remove the one that it has"),
        "{error}"
    );
}

/// [contract-with-patches]
#[test]
fn a_patch_with_a_contract_is_used_only_under_that() {
    let mut named = patch("{apiVersion: v1alpha1, kind: KubeProxyConfig, mode: ipvs}");
    named.spec.contract = Some("v1.14".to_owned());
    let render = |contract, role| {
        let mut objects = objects(contract, role);
        objects.set_patch(named.clone());
        let config = objects.render_complete(None, &secrets());
        config.map(|it| it.to_yaml().contains("mode: ipvs"))
    };
    assert_eq!(render("v1.14", "controlplane"), Ok(true));
    assert_eq!(render("v1.14", "worker"), Ok(false));
    let error = render("v1.13", "worker").expect_err("no configuration");
    let want = "TalosConfigPatch p is rejected: it is written for contract v1.14, but the cluster has v1.13";
    assert!(error.to_string().starts_with(want), "{error}");
}
