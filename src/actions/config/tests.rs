//! Tests of rendered configurations, with secrets bundles like those of talosctl.

use super::*;
use ichor_core::config::configuration::Objects;
use ichor_crds::{
    LocalReference, TalosCluster, TalosConfigPatch, TalosMachine, TalosMachineStatus,
};
use ichor_machineconfig::{CONTRACTS, Config, Secrets};
use ichor_simulator::Bundle;
use kube::ResourceExt as _;
use serde_json::{Value, json};

const ROLES: [&str; 2] = ["controlplane", "worker"];
const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

fn objects(contract: &str, role: &str) -> Objects {
    let cluster = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": format!("{contract}.0"), "versionContract": contract,
        "kubernetesVersion": "v1.36.1", "installImage": "example.com/installer:v1", "secretsBundleRef": {"name": "prod"},
        "kubernetesAccess": "self",
    });
    let machine = json!({
        "approval": "Approved", "role": role, "identity": {"uuid": UUID}, "hostname": "node-7", "install": {"disk": "/dev/sda"},
    });
    let cluster = serde_json::from_value(cluster).expect("a cluster");
    let machine = serde_json::from_value(machine).expect("a machine");
    Objects {
        machine: TalosMachine::new(UUID, machine),
        cluster: TalosCluster::new("prod", cluster),
        patches: Vec::new(),
        storages: Vec::new(),
    }
}

fn patch_of(text: &str) -> TalosConfigPatch {
    let patches = parse_patches(text.to_owned(), "p", "prod", &[], &[]);
    patches.expect("a patch").remove(0)
}

fn secrets(bundle: &Bundle) -> Secrets {
    Secrets::parse(&bundle.yaml().expect("YAML")).expect("secrets")
}

/// Every text in a value.
fn texts(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text.as_str()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Object(fields) => fields.values().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn a_render_hides_what_a_diff_hides() {
    let bundle = Bundle::generate().expect("a bundle");
    let known = serde_json::to_value(&bundle).expect("JSON");
    let known = texts(&known);
    assert_eq!(known.len(), 14);
    for contract in CONTRACTS {
        for role in ROLES {
            let mut objects = objects(contract, role);
            let patch = "machine: {env: {PASSWORD: hunter2}, sysctls: {vm.inline: seventeen, vm.url: 'https://u:hunter3@a.example'}}\n---\n{apiVersion: v1alpha1, kind: StaticHostConfig, name: 10.5.0.9, hostnames: [nas]}";
            objects.set_patch(patch_of(patch));
            let mut from_secret = patch_of("machine: {sysctls: {vm.other: hunter4}}");
            from_secret.metadata.name = Some("from-secret".to_owned());
            from_secret.spec.secret_ref = Some(ichor_crds::PatchSecretRef::new("from-secret"));
            objects.set_patch(from_secret);
            let config = render(&objects, None, Some(&secrets(&bundle))).expect("rendered");
            assert!(config.to_yaml().contains("hunter2"), "{contract} {role}");
            let shown = redacted(&config, &objects, None).expect("redacted");
            // Long texts are wrapped.
            let shown: String = shown.split_whitespace().collect();
            for secret in known.iter().chain(&["PRIVATEKEY", "hunter"]) {
                assert!(!shown.contains(secret), "{contract} {role}: {shown}");
            }
            assert!(!shown.contains("clusterName:(hidden)"), "{shown}");
            let public = [
                "https://10.5.0.2:6443",
                "node-7",
                ":v1.36.1",
                "vm.inline:seventeen",
                "-nas",
            ];
            let structure = ["PASSWORD:", "kind:StaticHostConfig", "10.5.0.9"];
            for text in public.iter().chain(&structure) {
                assert!(shown.contains(text), "{contract} {role} {text}: {shown}");
            }
        }
    }
}

#[test]
fn a_render_hides_the_rest_of_a_password_with_a_comma() {
    let mut objects = objects("v1.13", "worker");
    let mut stored = patch_of("machine: {}");
    stored.spec.patch = "machine: {env: {PASSWORD: green,tiger77}}".to_owned();
    objects.set_patch(stored);
    let config = render(&objects, None, None).expect("rendered");
    assert!(config.to_yaml().contains("tiger77"));
    let shown = redacted(&config, &objects, None).expect("redacted");
    assert!(!shown.contains("tiger77"), "{shown}");
}

#[test]
fn without_the_bundle_only_secrets_are_not_compared() {
    let [own, other] = [(); 2].map(|()| secrets(&Bundle::generate().expect("a bundle")));
    for contract in CONTRACTS {
        for role in ROLES {
            let mut objects = objects(contract, role);
            let current = render(&objects, None, Some(&own)).expect("rendered");
            let differences = |objects: &Objects, secrets| {
                let found = compare(objects, &current, secrets).expect("compared");
                found.iter().map(ToString::to_string).collect::<Vec<_>>()
            };
            assert_eq!(differences(&objects, None), [""; 0], "{contract} {role}");
            assert_eq!(differences(&objects, Some(&own)), [""; 0]);
            assert!(differences(&objects, Some(&other)).len() > 3);
            objects.machine.spec.hostname = Some("node-8".to_owned());
            let found = differences(&objects, None);
            let [one] = found.as_slice() else {
                panic!("{contract} {role}: {found:?}");
            };
            assert!(one.ends_with("hostname: node-7 -> node-8"), "{one}");
        }
    }
}

/// Only operations change the versions of a machine.
#[test]
fn a_machine_keeps_the_versions_that_it_runs() {
    let secrets = secrets(&Bundle::generate().expect("a bundle"));
    for contract in CONTRACTS {
        let mut objects = objects(contract, "worker");
        let current = render(&objects, None, Some(&secrets)).expect("rendered");
        objects.cluster.spec.kubernetes_version = "v1.37.0".to_owned();
        objects.cluster.spec.install_image = Some("example.com/installer:v2".to_owned());
        let found = compare(&objects, &current, Some(&secrets)).expect("compared");
        assert_eq!(found, [], "{contract}");
        let text = |objects: &Objects| {
            let config = render(objects, None, Some(&secrets)).expect("rendered");
            config.to_yaml()
        };
        assert!(text(&objects).contains("kubelet:v1.37.0"), "{contract}");
        objects.machine.status = Some(TalosMachineStatus {
            kubernetes_version: Some("v1.35.4".to_owned()),
            ..TalosMachineStatus::default()
        });
        assert!(text(&objects).contains("kubelet:v1.35.4"), "{contract}");
    }
}

#[test]
fn unknown_documents_of_a_machine_are_rendered_with_hidden_texts() {
    let objects = objects("v1.14", "worker");
    let text = "machine: {type: worker}\n---\n{apiVersion: v2, kind: NewConfig, password: hunter2}";
    let current = Config::parse(text).expect("a configuration");
    let config = render(&objects, Some(&current), None).expect("rendered");
    assert!(config.to_yaml().contains("hunter2"));
    let shown = redacted(&config, &objects, Some(&current)).expect("redacted");
    assert!(shown.contains("NewConfig"), "{shown}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn patches_are_tested_like_at_admission() {
    for (patch, want) in [
        (
            "machine: {token: x}",
            "it may not change machine.token; remove this field",
        ),
        (
            "{apiVersion: v1alpha1, kind: HostnameConfig, hostname: x}",
            "set spec.hostname of the TalosMachine instead",
        ),
        (
            "machine: {kubelet: {image: x}}",
            "Talos rejects a configuration with both",
        ),
        ("machine: {tokn: x}", "is not a field of Talos"),
        ("machine: {sysctls: {vm.x: 1}}", ""),
    ] {
        let mut objects = objects("v1.14", "worker");
        objects.set_patch(patch_of(patch));
        let rendered = render(&objects, None, None);
        let error = rendered.err().map(|error| error.to_string());
        let error = error.unwrap_or_default();
        let start = "TalosConfigPatch p is rejected: ";
        assert!(error.contains(want), "{patch}: {error}");
        assert_eq!(error.starts_with(start), !want.is_empty(), "{error}");
    }
}

#[test]
fn a_file_has_a_patch_or_an_object() {
    let object = "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {name: stored}\nspec: {clusterRef: {name: prod}, priority: 3, patch: 'machine: {}'}\n";
    let workers = [objects("v1.14", "worker").machine];
    let both = [&workers[..], &[objects("v1.14", "controlplane").machine]].concat();
    let documents = "machine: {}\n---\n{apiVersion: v1alpha1, kind: LinkConfig, name: a}";
    for (text, machines, want) in [
        (object, &workers[..], ("stored", 3, None)),
        ("machine: {}", &workers, ("p", 1000, Some("worker"))),
        ("machine: {}", &both, ("p", 1000, None)),
        (documents, &both, ("p", 1000, None)),
        ("- {op: remove, path: /machine/a}", &both, ("p", 1000, None)),
    ] {
        let patches = parse_patches(text.to_owned(), "p", "prod", machines, &[]);
        let patch = patches.expect("a patch").remove(0);
        let spec = json!(patch.spec);
        let role = spec["target"]["role"].as_str();
        assert_eq!((patch.name_any().as_str(), patch.spec.priority, role), want);
        assert_eq!(patch.spec.patch == text, patch.name_any() == "p", "{text}");
    }
    let other = parse_patches(object.to_owned(), "p", "stage", &workers, &[]);
    let error = other.err().map(|error| error.to_string());
    let want = "the TalosConfigPatch is for cluster prod, so it does not apply";
    assert_eq!(error.as_deref(), Some(want));
}

/// Machines with the same differences are listed together.
#[test]
fn a_preview_shows_what_a_patch_changes_and_where() {
    let machine = |name: &str, role| {
        let mut machine = objects("v1.13", role).machine;
        machine.spec.cluster_ref = Some(LocalReference::new("prod"));
        machine.spec.hostname = Some(name.to_owned());
        machine
    };
    let mut cluster = ClusterObjects {
        cluster: objects("v1.13", "worker").cluster,
        machines: vec![
            machine("cp-1", "controlplane"),
            machine("a", "worker"),
            machine("b", "worker"),
        ],
        patches: Vec::new(),
        storages: Vec::new(),
    };
    let show = |cluster: &ClusterObjects, patch: &TalosConfigPatch| {
        let previews = cluster.preview(&cluster.machines, std::slice::from_ref(patch));
        previews.iter().map(ToString::to_string).collect::<String>()
    };
    let sysctl = patch_of("machine: {sysctls: {vm.x: 1}}");
    let mut rolling = cluster.clone();
    rolling.cluster.spec.reboot_policy = Some(ichor_crds::RebootPolicy::Rolling);
    assert!(!show(&rolling, &sysctl).contains("warning"));
    assert!(
        show(&rolling, &patch_of("machine: {env: {A: b}}"))
            .contains("reboots these machines by itself")
    );
    for (text, want) in [
        (
            "machine: {sysctls: {vm.x: 1}}",
            "cp-1, a, b: no reboot required\n  machine.sysctls.vm.x: (none) -> 1\n",
        ),
        (
            "machine: {env: {PASSWORD: hunter2}}",
            "cp-1, a, b: requires a reboot\n  machine.env.PASSWORD: (none) -> (hidden)\n",
        ),
        (
            "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {maxSize: 9GiB}}",
            "cp-1, a, b: requires a reset and a new installation\n  document VolumeConfig EPHEMERAL: (none) -> (present)\n  \
             VolumeConfig EPHEMERAL: provisioning.maxSize: (none) -> 9GiB\n",
        ),
        ("machine: {certSANs: []}", "cp-1, a, b: no difference\n"),
        (
            "machine: {token: a}",
            "cp-1, a, b: error: TalosConfigPatch p is rejected: it may not change machine.token; remove this field\n",
        ),
    ] {
        assert_eq!(show(&cluster, &patch_of(text)), want);
    }

    // The patch is stored, and now has another target.
    cluster.patches = vec![sysctl.clone()];
    assert_eq!(show(&cluster, &sysctl), "cp-1, a, b: no difference\n");
    let target = json!({"role": "worker"});
    let mut workers = sysctl;
    workers.spec.target = serde_json::from_value(target).expect("a target");
    let want =
        "cp-1: no reboot required\n  machine.sysctls.vm.x: 1 -> (none)\na, b: no difference\n";
    assert_eq!(show(&cluster, &workers), want);
    cluster.patches.clear();
    cluster.machines.truncate(1);
    assert_eq!(show(&cluster, &workers), "");
}

/// [check-the-render]
#[test]
fn a_preview_and_a_comparison_apply_the_rules_of_the_controller() {
    let machine = |name: &str| {
        let mut machine = objects("v1.13", "worker").machine;
        machine.metadata.name = Some(name.to_owned());
        machine.spec.cluster_ref = Some(LocalReference::new("prod"));
        machine.spec.hostname = None;
        machine
    };
    let mut own = objects("v1.13", "worker");
    own.machine = machine("a");
    own.cluster.metadata.name = Some("prod".to_owned());
    let cluster = ClusterObjects {
        cluster: own.cluster.clone(),
        machines: vec![machine("a"), machine("b")],
        patches: Vec::new(),
        storages: Vec::new(),
    };
    let current = render(&own, None, None).expect("rendered");
    let link = |name| {
        format!(
            "{{apiVersion: v1alpha1, kind: LinkConfig, name: {name}, addresses: [{{address: 10.77.0.4/24}}]}}"
        )
    };
    for (text, sort, want) in [
        (
            link("ichor0"),
            "error",
            "machines a and b both have address 10.77.0.4, on a link that Ichor dials",
        ),
        (
            link("eth7"),
            "warning",
            "machines a and b both have address 10.77.0.4 (TalosConfigPatch p); if these",
        ),
        (
            "machine: {files: [{op: create, path: /opt/a}]}".to_owned(),
            "error",
            "machine.files: Talos would not boot",
        ),
    ] {
        let previews = cluster.preview(&cluster.machines[..1], &[patch_of(&text)]);
        let shown = previews[0].to_string();
        assert!(shown.contains(&format!("{sort}: {want}")), "{shown}");
        own.set_patch(patch_of(&text));
        let verdict = cluster.judge(&own, &current).expect("a verdict");
        let said = if sort == "error" {
            verdict.refusals
        } else {
            verdict.notes()
        };
        assert!(said[0].starts_with(want), "{said:?}");
    }
}

#[test]
fn a_preview_names_the_patch_that_overrides_a_setting() {
    let ranked = |name: &str, priority, text: &str| {
        let mut patch = patch_of(text);
        (patch.metadata.name, patch.spec.priority) = (Some(name.to_owned()), priority);
        patch
    };
    let mut objects = objects("v1.13", "worker");
    objects.machine.spec.cluster_ref = Some(LocalReference::new("prod"));
    let cluster = ClusterObjects {
        cluster: objects.cluster,
        machines: vec![objects.machine],
        patches: vec![
            ranked("names", 40, "machine: {certSANs: [b.example.com]}"),
            ranked("tuning", 50, "machine: {sysctls: {vm.x: 2}}"),
        ],
        storages: Vec::new(),
    };
    let warning = "  warning: TalosConfigPatch tuning (priority 50) overrides machine.sysctls.vm.x of new; change";
    for (priority, settings, is_warned) in [
        (10, "sysctls: {vm.x: 1}", true),
        (
            10,
            "sysctls: {vm.x: 1, vm.y: 1}, certSANs: [a.example.com]",
            true,
        ),
        (
            10,
            "sysctls: {vm.x: 2, vm.y: 1}, certSANs: [a.example.com]",
            false,
        ),
        (60, "sysctls: {vm.x: 1}", false),
    ] {
        let patch = ranked("new", priority, &format!("machine: {{{settings}}}"));
        let shown = cluster.preview(&cluster.machines, &[patch])[0].to_string();
        assert_eq!(shown.contains(warning), is_warned, "{shown}");
        assert_eq!(
            shown.matches("warning").count(),
            usize::from(is_warned),
            "{shown}"
        );
    }
}

#[test]
fn a_preview_offers_no_entry_for_a_hidden_value() {
    let mut objects = objects("v1.13", "worker");
    objects.machine.spec.cluster_ref = Some(LocalReference::new("prod"));
    let cluster = ClusterObjects {
        cluster: objects.cluster,
        machines: vec![objects.machine],
        patches: Vec::new(),
        storages: Vec::new(),
    };
    let mut patch = patch_of(
        "machine: {env: {A: b}, network: {interfaces: [{interface: eth7, addresses: [10.77.0.4/24]}]}}",
    );
    patch.spec.secret_ref = Some(ichor_crds::PatchSecretRef::new("s"));
    let shown = cluster.preview(&cluster.machines, &[patch])[0].to_string();
    let want = "acceptance of the hidden value of withoutTry";
    assert!(shown.contains(want), "{shown}");
    assert!(
        !shown.contains("value: \"(hidden") && !shown.contains("10.77"),
        "{shown}"
    );
}

#[test]
fn a_warning_about_an_override_quotes_no_part_of_a_password() {
    let mut objects = objects("v1.13", "worker");
    let mut stored = patch_of("machine: {}");
    stored.spec.priority = 10;
    "machine: {env: {PROXY_PASSWORD: green,tiger77}}".clone_into(&mut stored.spec.patch);
    let mut later = patch_of("machine: {env: {$patch: delete}}");
    later.metadata.name = Some("later".to_owned());
    objects.patches = vec![stored.clone(), later];
    let warnings = overrides(&objects, &[stored]);
    assert!(
        warnings.len() == 1 && !warnings[0].contains("tiger77"),
        "{warnings:?}"
    );
}

/// Returns a cluster with one worker and these stored patches.
fn one_worker(patches: Vec<TalosConfigPatch>) -> ClusterObjects {
    // This contract has one document, as JSON patches require.
    let mut objects = objects("v1.11", "worker");
    objects.machine.spec.cluster_ref = Some(LocalReference::new("prod"));
    ClusterObjects {
        cluster: objects.cluster,
        machines: vec![objects.machine],
        patches,
        storages: Vec::new(),
    }
}

/// [never-show-secrets]
#[test]
fn a_preview_shows_what_the_user_wrote_except_credentials() {
    let cluster = one_worker(Vec::new());
    #[rustfmt::skip]
    let rows = [
        ("machine: {kubelet: {extraArgs: {max-pods: 250}}}", "max-pods: (none) -> 250"),
        ("- {op: add, path: /machine/kubelet/extraArgs, value: {max-pods: 250}}", "max-pods: (none) -> 250"),
        ("machine: {kernel: {modules: [{name: nvme_tcp}]}}", "name: (none) -> nvme_tcp"),
        ("machine: {files: [{op: create, path: /var/a, content: hunter2}]}", "path: (none) -> /var/a"),
        ("{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: [ntp.example.com]}}", "(none) -> ntp.example.com"),
        ("{apiVersion: v1alpha1, kind: RegistryAuthConfig, name: r.example, username: b, password: hunter2}", "r.example: (none) -> (present)"),
        ("machine: {env: {OTHER: hunter2}}", "OTHER: (none) -> (hidden)"),
        ("machine: {registries: {config: {a: {auth: {username: b, password: hunter2}}}}}", "password: (none) -> (hidden)"),
        ("machine: {kubelet: {extraConfig: {login: {key: hunter2}}}}", "key: (none) -> (hidden)"),
        ("machine: {kubelet: {extraConfig: {url: 'https://a:hunter2@example.com'}}}", "url: (none) -> (hidden)"),
    ];
    for (text, want) in rows {
        let shown = cluster.preview(&cluster.machines, &[patch_of(text)])[0].to_string();
        assert!(shown.contains(want), "{text}: {shown}");
        assert!(!shown.contains("hunter2"), "{text}: {shown}");
    }
}

#[test]
fn a_preview_predicts_like_the_diff_of_a_commit() {
    let file = "machine: {files: [{op: create, path: /var/a, content: a}]}";
    let cluster = one_worker(vec![patch_of(file)]);
    #[rustfmt::skip]
    let rows = [
        ("machine: {files: [{op: create, path: /var/a, content: b}]}", "machine.files[0].content (/var/a): (hidden)"),
        ("machine: {install: {extraKernelArgs: [quiet]}}", "only the next upgrade"),
        ("machine: {install: {extensions: [{image: example.com/a}]}}", "into spec.schematic"),
        ("machine: {network: {kubespan: {mtu: 1400}}}", r#"spec.accept: {setting: "withoutTry""#),
    ];
    for (text, want) in rows {
        let shown = cluster.preview(&cluster.machines, &[patch_of(text)])[0].to_string();
        assert!(shown.contains(want), "{text}: {shown}");
    }
}

#[test]
fn a_preview_shows_a_replaced_value_unless_it_is_from_a_secret() {
    let pods = |count: u16| {
        patch_of(&format!(
            "machine: {{kubelet: {{extraArgs: {{max-pods: {count}}}}}}}"
        ))
    };
    let sealed = |count: u16| {
        let mut patch = pods(count);
        patch.spec.secret_ref = Some(ichor_crds::PatchSecretRef::new("s"));
        patch
    };
    for (stored, new, want) in [
        (pods(200), pods(250), "max-pods: 200 -> 250"),
        (sealed(200), pods(250), "max-pods: (hidden) -> 250"),
        (pods(200), sealed(250), "max-pods: (hidden) -> (hidden)"),
    ] {
        let cluster = one_worker(vec![stored]);
        let shown = cluster.preview(&cluster.machines, &[new])[0].to_string();
        assert!(shown.contains(want), "{shown}");
    }
}

#[test]
fn a_comparison_shows_the_value_of_a_patch_but_not_that_of_the_machine() {
    let mut objects = objects("v1.13", "worker");
    objects.set_patch(patch_of("machine: {kubelet: {extraArgs: {max-pods: 200}}}"));
    let current = render(&objects, None, None).expect("rendered");
    objects.patches = vec![patch_of("machine: {kubelet: {extraArgs: {max-pods: 250}}}")];
    let found = compare(&objects, &current, None).expect("compared");
    let found: Vec<_> = found.iter().map(ToString::to_string).collect();
    assert_eq!(
        found,
        ["machine.kubelet.extraArgs.max-pods: (hidden) -> 250"]
    );
}

#[test]
fn a_preview_says_when_a_harmless_patch_waits_behind_a_reboot() {
    let staged = json!({"type": "NeedsReboot", "status": "True", "reason": "NeedsReboot", "message": "patch motd needs a reboot", "lastTransitionTime": "2026-12-01T10:00:00Z"});
    for (applied, conditions, waits) in [
        (0, vec![], true),
        (1, vec![staged], true),
        (1, vec![], false),
    ] {
        let mut objects = objects("v1.13", "worker");
        objects.cluster.spec.manage = true;
        objects.machine.spec.cluster_ref = Some(LocalReference::new("prod"));
        objects.machine.status =
            serde_json::from_value(json!({"nodeName": "node-7", "conditions": conditions}))
                .expect("a status");
        let mut motd =
            patch_of("machine: {files: [{path: /var/motd, op: create, content: hello}]}");
        motd.metadata.name = Some("motd".to_owned());
        motd.metadata.generation = Some(1);
        motd.status =
            serde_json::from_value(json!({"appliedMachines": applied})).expect("a status");
        let cluster = ClusterObjects {
            cluster: objects.cluster,
            machines: vec![objects.machine],
            patches: vec![motd],
            storages: Vec::new(),
        };
        let harmless = patch_of("machine: {sysctls: {vm.swappiness: '1'}}");
        let shown = cluster.preview(&cluster.machines, &[harmless])[0].to_string();
        assert_eq!(
            shown.contains("patch motd needs a reboot"),
            waits,
            "{shown}"
        );
    }
}
