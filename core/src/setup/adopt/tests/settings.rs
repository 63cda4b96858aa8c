//! Tests what an adoption keeps of a person's objects and files.

use super::*;
use crate::cluster::unmanaged;
use crate::operations::policy;
use k8s_openapi::jiff::Timestamp;

#[test]
fn a_second_run_keeps_what_no_machine_can_tell_and_starts_no_operation() {
    let mut members = [member(2, "v1.13", CP, &[]), member(3, "v1.13", WORKER, &[])];
    members[1].talos_version = "v1.13.9".to_owned();
    let first = adopted(&members);
    let kept = json!({
        "rebootPolicy": "rolling", "upgradePolicy": "automatic", "defragmentPolicy": "automatic", "externalStorageDrivers": ["nfs.csi.k8s.io"],
        "maintenanceWindows": [{"schedule": "0 2 * * sat", "duration": "4h"}],
        "healthChecks": [{"apiVersion": "v1", "kind": "Node", "expression": "true"}], "imageFactory": "https://factory.example.com",
        "accept": [{"setting": "withoutVIP", "value": "10.5.0.9"}],
    });
    let replaced = json!({
        "manage": false, "talosVersion": "v1.15.0", "kubernetesVersion": "v1.38.0", "versionContract": "v1.14", "endpoint": "https://a.example.com",
        "installImage": "example.com/installer", "certSANs": ["a"], "network": {"dnsDomain": "a"},
        "accept": [{"setting": "withoutVIP", "value": "10.5.0.9"}, {"setting": "cni", "value": "none"}],
    });
    let with = |spec: &ichor_crds::TalosClusterSpec, fields: &serde_json::Value| {
        let mut spec = json!(spec);
        for (field, value) in fields.as_object().expect("fields") {
            spec[field] = value.clone();
        }
        serde_json::from_value(spec).expect("a spec")
    };
    let want = with(&first.cluster.spec, &kept);
    let mut stored = stored(&first);
    stored.cluster.as_mut().expect("a cluster").spec = with(&want, &replaced);
    let mut plan = try_plan(&members, &secrets(&members), &stored, false).expect("a plan");
    assert_eq!(plan.cluster.spec, want);
    assert!(
        plan.notes[0].starts_with("m3 runs an older version"),
        "{:?}",
        plan.notes
    );

    let starts = |plan: &mut Plan| {
        for machine in &mut plan.machines {
            let status = machine.object.status.get_or_insert_default();
            status.talos_version = Some(machine.talos_version.clone());
            status.node_name = Some(machine.name.clone());
        }
        let machines: Vec<_> = plan
            .machines
            .iter()
            .map(|machine| &machine.object)
            .collect();
        policy::decide(&plan.cluster, &machines, &[])
            .start
            .is_some()
    };
    assert!(!starts(&mut plan));
    plan.machines[1].object.spec.upgrade_hold = None;
    assert!(starts(&mut plan));
    plan.cluster.spec.manage = false;
    assert!(!starts(&mut plan));
}

#[test]
#[rustfmt::skip]
fn a_file_of_a_person_stays_readable_unless_it_may_have_a_credential() {
    let file = |path: &str, content: &str| json!({"machine": {"files": [{"op": "overwrite", "path": path, "content": content}]}}).to_string();
    let containerd = "/etc/cri/conf.d/20-customization.part";
    for (text, is_secret) in [
        (file("/etc/nfsmount.conf", "[ NFSMount_Global_Options ]\nnfsvers=4.2\nhard=True\nnconnect=16\n"), false),
        (file(containerd, "[plugins.\"io.containerd.cri.v1.images\"]\n  discard_unpacked_layers = false\n"), false),
        (file(containerd, "[plugins.registry.configs.a.auth]\n  password = \"hunter2\"\n"), true),
        (file("/var/etc/a", "hunter2"), true),
        ("cluster:\n  apiServer:\n    admissionControl:\n      $$patch: delete\n".to_owned(), false),
    ] {
        let members = [member(2, "v1.13", CP, &[&text.replace("$$", "$")])];
        let plan = plan(&Input {
            cluster: "demo", namespace: "ichor-system", bundle: "demo-bundle", secrets: &secrets(&members), access: AccessMode::Bundle, members: &members,
            stored: &Stored::default(), files: &[OwnFile { path: "own.yaml".to_owned(), text: text.clone() }], only_adds: false, untested_talos: None,
        }).expect("a plan");
        assert_eq!(names(&plan), ["demo-own"], "{text}: {:?}", plan.notes);
        assert_eq!(plan.patches[0].secret.is_some(), is_secret, "{text}");
    }
    let error = Patch::parse("cluster:\n  apiServer:\n    admissionControl:\n      $$patch: delete\n").err().expect("a refusal");
    assert!(error.to_string().contains("talhelper's spelling; write $patch"), "{error}");
}

#[test]
fn a_link_to_omni_gets_a_warning() {
    let link = "{apiVersion: v1alpha1, kind: SideroLinkConfig, apiUrl: 'https://omni.example.com?jointoken=hunter2'}";
    let notes = adopted(&[member(2, "v1.13", CP, &[link])]).notes.concat();
    assert!(
        notes.contains("would join Omni") && !notes.contains("hunter2"),
        "{notes}"
    );
}

#[test]
fn a_node_without_a_machine_is_named_with_both_remedies() {
    let plan = adopted(&[member(2, "v1.13", CP, &[])]);
    let machine = &plan.machines[0].object;
    let other = member(3, "v1.13", WORKER, &[]).identity.uuid;
    let nodes = [
        ("m2", machine.name_any()),
        ("virtual", String::new()),
        ("stray", other),
    ];
    let strays = unmanaged::find_nodes(
        &nodes.map(|(name, uuid)| (name.to_owned(), uuid)),
        &[machine],
    );
    let mut status = ichor_crds::TalosClusterStatus::default();
    unmanaged::report(&mut status, &plan.cluster, &strays, Timestamp::UNIX_EPOCH);
    let text = &crate::cluster::notices(None, &status)[0].note;
    for part in [
        ": stray. Keep one with ichor adopt --cluster demo",
        "--add-machine ADDRESS",
        "ichor machine reclaim",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(crate::cluster::notices(Some(&status), &status).is_empty());
    unmanaged::report(&mut status, &plan.cluster, &[], Timestamp::UNIX_EPOCH);
    assert_eq!(status.conditions, []);
}

#[test]
fn stored_taints_stay_if_the_machine_runs_them_and_are_named_otherwise() {
    let taints = json!([{"key": "gpu", "effect": "NoSchedule"}]);
    let patch = json!({"machine": {"kubelet": {"extraConfig": {"registerWithTaints": taints}}}})
        .to_string();
    for (patches, is_kept) in [(&[patch.as_str()][..], true), (&[], false)] {
        let members = [
            member(2, "v1.13", CP, &[]),
            member(3, "v1.13", WORKER, patches),
        ];
        let mut stored = stored(&adopted(&members));
        stored.cluster.as_mut().expect("a cluster").spec.manage = false;
        stored.machines[1].spec.taints = serde_json::from_value(taints.clone()).expect("taints");
        let plan = try_plan(&members, &secrets(&members), &stored, false).expect("a plan");
        assert_eq!(
            plan.machines[1].object.spec.taints.len(),
            usize::from(is_kept)
        );
        assert_eq!(
            plan.notes.iter().any(|note| note.contains("spec.taints")),
            !is_kept
        );
    }
}

fn with_file(members: &[Member], text: &str) -> Plan {
    let files = [OwnFile {
        path: "own.yaml".to_owned(),
        text: text.to_owned(),
    }];
    let input = Input {
        cluster: "demo",
        namespace: "ichor-system",
        bundle: "demo-bundle",
        secrets: &secrets(members),
        access: AccessMode::Bundle,
        members,
        stored: &Stored::default(),
        files: &files,
        only_adds: false,
        untested_talos: None,
    };
    let plan = plan(&input).expect("a plan");
    assert!(plan.blocked.is_empty(), "{:?}", plan.blocked);
    plan
}

/// [never-show-secrets]
#[test]
#[rustfmt::skip]
fn a_patch_goes_into_a_secret_only_for_a_reason() {
    let plugin = |args: &str| format!("cluster: {{scheduler: {{config: {{profiles: [{{pluginConfig: [{{name: A, args: {args}}}]}}]}}}}}}");
    let spread = plugin("{defaultConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname}]}");
    for (text, of_file, derived) in [
        (spread, "", ""),
        (plugin("{password: hunter2}"), "the field args may have a credential", "the field args may have a credential"),
        ("machine: {sysctls: {db.pass: hunter2}}".to_owned(), "it has a credential in db.pass", "it has a credential in db.pass"),
        (format!("# for GPU pass-through\n{NTP}"), "", ""),
        (format!("{NTP}\n# password: hunter2"), "the comment in line 2 looks like a credential", ""),
    ] {
        let members = [member(2, "v1.13", CP, &[&text])];
        for (plan, want) in [(with_file(&members, &text), of_file), (adopted(&members), derived)] {
            let reasons = plan.patches.iter().flat_map(|patch| &patch.secret);
            assert_eq!(reasons.map(|secret| secret.reason.to_string()).collect::<String>(), want, "{text}");
            assert!(plan.patches.iter().all(|patch| !patch.object.spec.patch.contains("hunter2")));
        }
    }
}

#[test]
fn a_comment_does_not_cost_a_file_that_cannot_be_in_a_secret() {
    let access = "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:reader'], allowedKubernetesNamespaces: [backup]}}}";
    let text = format!("# For the backups.\n# Their credentials: hunter2\n{access}\n");
    let plan = with_file(&[member(2, "v1.13", CP, &[access])], &text);
    assert_eq!(names(&plan), ["demo-own"], "{:?}", plan.notes);
    let want = format!("# For the backups.\n\n{access}\n");
    assert_eq!(plan.patches[0].object.spec.patch, want);
}

#[test]
fn a_file_with_the_names_of_the_api_server_is_kept() {
    let file = "cluster: {apiServer: {certSANs: [127.0.0.1, api.example.com]}}";
    let names_of_talos = "machine: {certSANs: [127.0.0.1, api.example.com]}";
    for contract in ["v1.11", "v1.13"] {
        let members = [
            member(2, contract, CP, &[file, names_of_talos]),
            member(3, contract, WORKER, &[names_of_talos]),
        ];
        let plan = with_file(&members, file);
        assert_eq!(
            names(&plan),
            ["demo-own", "demo-cert-sans"],
            "{:?}",
            plan.notes
        );
    }
}

#[test]
fn kernel_arguments_with_an_address_or_a_name_stay_with_their_machine() {
    for (argument, is_shared) in [
        ("ip=10.5.0.77::10.5.0.1:255.255.255.0::eth0:off", false),
        ("talos.hostname=old", false),
        ("ip=dhcp", true),
        ("net.ifnames=0", true),
    ] {
        let patch = json!({"machine": {"install": {"extraKernelArgs": [argument]}}}).to_string();
        let mut members = [
            member(2, "v1.11", CP, &[]),
            member(3, "v1.11", WORKER, &[&patch]),
        ];
        let schematic = json!({"customization": {"extraKernelArgs": [argument]}}).to_string();
        let schematic = crate::config::image::Schematic::parse(&schematic).expect("a schematic");
        members[0].image.schematic = Some(schematic.id());
        members[0].image.definition = Some(schematic.text());
        members[1].image.schematic = Some(crate::config::image::EMPTY_SCHEMATIC.to_owned());
        let plan = adopted(&members);
        let first = newcomer(&plan, 9, "worker").render(None, &secrets(&members));
        assert_eq!(
            first.expect("rendered").to_yaml().contains(argument),
            is_shared,
            "{argument}"
        );
        assert_eq!(
            plan.cluster.spec.schematic.is_some(),
            is_shared,
            "{argument}"
        );
    }
}

#[test]
fn an_empty_section_needs_no_patch_and_stays_on_its_machine() {
    let empty = "machine: {kernel: {}, udev: {rules: []}}\ncluster: {coreDNS: {}}\ndebug: {$patch: delete}\npersist: {$patch: delete}";
    let members = [member(2, "v1.11", CP, &[empty])];
    let plan = adopted(&members);
    assert_eq!(names(&plan), [""; 0]);
    let mut objects = layouts::patched(layouts::objects_of(&plan, 0), NTP);
    let update = objects
        .update(&members[0].config, &secrets(&members))
        .expect("an update");
    assert_eq!(update.differences.len(), 1, "{:?}", update.differences);
    // Talos rejects the empty section beside its document.
    objects.cluster.spec.version_contract = Some("v1.14".to_owned());
    let update = objects
        .update(&members[0].config, &secrets(&members))
        .expect("an update");
    assert!(!update.rendered.text().contains("coreDNS:"));
}

#[test]
fn the_spec_leaves_to_a_file_what_that_deletes() {
    let taint = "{apiVersion: v1alpha1, kind: KubeNodeConfig, taints: {node-role.kubernetes.io/control-plane: {$patch: delete}}}";
    let flannel = "{apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, $patch: delete}";
    let file = format!("{taint}\n---\n{flannel}");
    let members = [member(2, "v1.14", CP, &[&file])];
    let plan = with_file(&members, &file);
    assert_eq!(names(&plan), ["demo-own"], "{:?}", plan.notes);
    let objects = newcomer(&plan, 9, "controlplane");
    assert_eq!(objects.count_skipped_deletions(&secrets(&members)), 0);
}
