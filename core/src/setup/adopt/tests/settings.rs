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
    let strays = unmanaged::strays(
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
