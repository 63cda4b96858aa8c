//! Tests the plans of all kinds.

use super::plan::MACHINES_MAX;
use super::*;
use crate::operations::tests::{machine, snapshot};
use ichor_crds::{Approval, RebootRecord};
use kube::ResourceExt;
use serde_json::{Value, json};
use std::sync::LazyLock;

static CLUSTER: LazyLock<TalosCluster> = LazyLock::new(|| {
    snapshot(ichor_crds::OperationKind::Reboot)
        .cluster
        .expect("a cluster")
});

/// Returns machines with these host names. `worker-2` is in rack 7 and has a pending change, and `worker-9` is not approved.
fn machines(names: &str) -> Vec<TalosMachine> {
    let one = |name: &str| {
        let role = if name.starts_with("cp") {
            "controlplane"
        } else {
            "worker"
        };
        let mut machine = machine(name, name, role);
        if name == "worker-2" {
            machine
                .labels_mut()
                .insert("rack".to_owned(), "7".to_owned());
            machine.status.get_or_insert_default().reboot = Some(Box::new(RebootRecord {
                config_hash: Some("hash".to_owned()),
                ..RebootRecord::default()
            }));
        }
        if name == "worker-9" {
            machine.spec.approval = Approval::Pending;
        }
        machine
    };
    names.split(' ').map(one).collect()
}

fn spec(mut spec: Value) -> TalosOperationSpec {
    spec["clusterRef"] = json!({"name": "prod"});
    serde_json::from_value(spec).expect("a spec")
}

#[test]
fn a_rollout_takes_control_planes_one_at_a_time_then_workers_and_its_own_machine_last() {
    let machines = machines("worker-3 cp-2 worker-1 cp-1 worker-9 worker-2 cp-3");
    let rack = json!({"selector": {"matchLabels": {"rack": "7"}}});
    for (block, own, want) in [
        (
            json!({}),
            None,
            "cp-1, cp-2, cp-3, worker-1, worker-2, worker-3",
        ),
        (
            json!({"maxUnavailable": 2}),
            None,
            "cp-1, cp-2, cp-3, worker-1 worker-2, worker-3",
        ),
        (
            json!({"maxUnavailable": 9}),
            Some("cp-1"),
            "cp-2, cp-3, worker-1 worker-2 worker-3, cp-1",
        ),
        (
            json!({"maxUnavailable": 9, "target": {"role": "worker"}}),
            Some("worker-1"),
            "worker-2 worker-3, worker-1",
        ),
        (json!({"target": rack}), Some("cp-1"), "worker-2"),
        (json!({"onlyRequired": true}), None, "worker-2"),
        (
            json!({"onlyRequired": true, "target": {"role": "controlplane"}}),
            None,
            "",
        ),
    ] {
        let spec = spec(json!({"kind": "reboot", "rollingReboot": block}));
        let plan = Procedure::of(&spec, &CLUSTER, &machines, own).expect("a plan");
        let names = |batch: &Batch| {
            batch
                .machines
                .iter()
                .map(|it| it.name_any())
                .collect::<Vec<_>>()
                .join(" ")
        };
        let batches: Vec<String> = plan.batches.iter().map(names).collect();
        assert_eq!(batches.join(", "), want, "{block}");
    }
}

#[test]
fn every_kind_has_its_steps_in_order() {
    let machines = machines("cp-1 worker-1");
    for (kind, machine, flag, want) in [
        ("reboot", "cp-1", "", "draining, rebooting, uncordoning"),
        ("reboot", "cp-1", "noDrain", "rebooting"),
        ("powerOff", "worker-1", "noDrain", "powering off"),
        (
            "remove",
            "cp-1",
            "",
            "checking the volumes, draining, leaving etcd, resetting, deleting the Node, deleting the TalosMachine",
        ),
        (
            "remove",
            "worker-1",
            "",
            "checking the volumes, draining, resetting, deleting the Node, deleting the TalosMachine",
        ),
        (
            "remove",
            "worker-1",
            "unreachable",
            "deleting the Node, deleting the TalosMachine",
        ),
    ] {
        let spec =
            spec(json!({"kind": kind, "node": {"name": machine, "machine": machine, flag: true}}));
        let plan = Procedure::of(&spec, &CLUSTER, &machines, None).expect("a plan");
        let names: Vec<&str> = plan.batches[0].steps.iter().map(Step::id).collect();
        assert_eq!(names.join(", "), want, "{kind} {machine}");
    }
}

#[test]
fn a_plan_warns_if_one_of_two_control_planes_reboots() {
    for (names, role, want) in [
        ("cp-1 cp-2 worker-1", "controlplane", true),
        ("cp-1 cp-2 worker-1", "worker", false),
        ("cp-1 cp-2 cp-3", "controlplane", false),
    ] {
        let spec = spec(json!({"kind": "reboot", "rollingReboot": {"target": {"role": role}}}));
        let machines = machines(names);
        let plan = Procedure::of(&spec, &CLUSTER, &machines, None).expect("a plan");
        assert_eq!(plan.etcd.is_some(), want, "{names} {role}");
    }
}

#[test]
fn a_rollout_that_its_status_cannot_hold_is_refused() {
    let spec = spec(json!({"kind": "reboot", "rollingReboot": {}}));
    let mut machines = vec![machines("worker-1").remove(0); MACHINES_MAX];
    assert!(Procedure::of(&spec, &CLUSTER, &machines, None).is_ok());
    machines.push(machines[0].clone());
    let why = Procedure::of(&spec, &CLUSTER, &machines, None).expect_err("too many");
    assert!(why.contains("selects 2049 machines"), "{why}");
}

#[test]
fn an_upgrade_selects_the_machines_that_run_another_version_or_schematic() {
    let [old, new] = ["a", "b"].map(|it| it.repeat(64));
    let mut machines = machines("cp-1 worker-1 worker-3 worker-4");
    for (machine, version) in machines.iter_mut().zip(["v1.14.3", "v1.13.9", "v1.13.9"]) {
        let status = json!({"talosVersion": version, "imageRecord": {}, "runningImage": {"schematic": old, "platform": "nocloud", "secureBoot": true}});
        machine.status = serde_json::from_value(status).expect("a status");
    }
    machines[2].spec.upgrade_hold = Some("a disk fails".to_owned());
    let running = format!("factory.talos.dev/nocloud-installer-secureboot/{old}:v1.14.3");
    let other = format!("factory.talos.dev/nocloud-installer-secureboot/{new}");
    for (in_request, in_machine, in_cluster, selected, want) in [
        (None, None, None, "worker-1 worker-4", running),
        (
            None,
            None,
            Some(other.as_str()),
            "cp-1 worker-1 worker-4",
            format!("{other}:v1.14.3"),
        ),
        (
            None,
            Some("own:v1.13.9"),
            Some("all"),
            "worker-1 worker-4",
            "own:v1.14.3".to_owned(),
        ),
        (
            Some("once"),
            Some("own"),
            Some("all"),
            "worker-1 worker-4",
            "once:v1.14.3".to_owned(),
        ),
    ] {
        let mut cluster = CLUSTER.clone();
        cluster.spec.install_image = in_cluster.map(str::to_owned);
        machines[1].spec.install =
            serde_json::from_value(json!({"image": in_machine})).expect("an installation");
        let spec = spec(
            json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3", "image": in_request}}),
        );
        let plan = Procedure::of(&spec, &cluster, &machines, None).expect("a plan");
        let names: Vec<String> = plan.upgrades.iter().map(|it| it.0.name_any()).collect();
        assert_eq!(names.join(" "), selected);
        let (machine, upgrade) = &plan.upgrades[names.len() - 2];
        let runs = machine
            .status
            .as_ref()
            .and_then(|it| it.running_image.as_ref())
            .expect("an image");
        assert_eq!(upgrade.choose(runs).map(|it| it.image), Ok(want));
        assert_eq!(
            plan.held,
            [(&machines[2], "upgradeHold: a disk fails".to_owned())]
        );
    }
}

#[test]
fn an_upgrade_leaves_machines_with_a_newer_minor_release_alone() {
    let mut machines = machines("cp-1 worker-1");
    for (machine, [talos, kubernetes]) in machines
        .iter_mut()
        .zip([["v1.14.3", "v1.36.1"], ["v1.11.6", "v1.34.0"]])
    {
        let status = json!({"talosVersion": talos, "kubernetesVersion": kubernetes});
        machine.status = serde_json::from_value(status).expect("a status");
    }
    for (kind, version) in [
        ("talosUpgrade", "v1.12.11"),
        ("kubernetesUpgrade", "v1.35.0"),
    ] {
        let spec = spec(json!({"kind": kind, kind: {"version": version}}));
        let plan = Procedure::of(&spec, &CLUSTER, &machines, None).expect("a plan");
        let is_disruptive = |it: &&Batch| {
            it.steps
                .iter()
                .any(|it| matches!(it, Step::Install | Step::Update(_)))
        };
        let changed = plan
            .batches
            .iter()
            .filter(is_disruptive)
            .flat_map(|it| &it.machines);
        assert_eq!(
            changed.map(|it| it.name_any()).collect::<Vec<_>>(),
            ["worker-1"],
            "{kind}"
        );
    }
}

/// Returns the batches of a plan with their first steps, or why it is refused.
fn described(block: Value, cluster: &TalosCluster, machines: &[TalosMachine]) -> String {
    let batch = |it: &Batch| {
        let names: Vec<_> = it.machines.iter().map(|it| it.name_any()).collect();
        format!("{} {}", it.steps[0].id(), names.join("+"))
    };
    let plan = Procedure::of(&spec(block), cluster, machines, Some("cp-1"));
    plan.map_or_else(
        |why| why,
        |it| it.batches.iter().map(batch).collect::<Vec<_>>().join(", "),
    )
}

#[test]
fn kubernetes_is_upgraded_component_by_component() {
    let upgrade = json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.36.1", "maxUnavailable": 2}});
    let mut machines = machines("worker-1 cp-1 cp-2 worker-3");
    let each = [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kube-proxy",
    ]
    .map(|it| format!("updating {it} cp-2, updating {it} cp-1"));
    let want = format!(
        "looking for removed APIs cp-1, checking and pulling images cp-2+worker-1+worker-3+cp-1, {}, updating the kubelet cp-2, \
         updating the kubelet worker-1+worker-3, updating the kubelet cp-1, applying the manifests cp-1",
        each.join(", ")
    );
    assert_eq!(described(upgrade.clone(), &CLUSTER, &machines), want);
    for (at, runs, is_refused) in [
        (0, "v1.33.0", false),
        (0, "v1.32.9", true),
        (1, "v1.36.0", false),
        (1, "v1.35.9", true),
    ] {
        machines[at].spec.upgrade_hold = Some("a disk fails".to_owned());
        machines[at]
            .status
            .get_or_insert_default()
            .kubernetes_version = Some(runs.to_owned());
        assert_eq!(
            described(upgrade.clone(), &CLUSTER, &machines).contains("would be too old"),
            is_refused,
            "{at} {runs}"
        );
        machines[at].spec.upgrade_hold = None;
    }
}

#[test]
fn a_control_plane_is_replaced_in_the_order_that_etcd_allows() {
    let (vip, own) = ("https://10.5.0.100:6443", "https://10.5.0.7:6443");
    for (endpoint, is_running, unreachable, want) in [
        (
            vip,
            true,
            false,
            "joining etcd cp-4, checking the volumes cp-3",
        ),
        (vip, false, true, "leaving etcd cp-3, joining etcd cp-4"),
        (vip, false, false, "replace it with --unreachable"),
        (own, true, false, "First change spec.endpoint"),
        ("https://cp-3", true, false, "First change spec.endpoint"),
    ] {
        let (mut cluster, mut machines) = (CLUSTER.clone(), machines("cp-3 cp-1 cp-2 cp-4"));
        cluster.spec.endpoint = endpoint.to_owned();
        let conditions = &mut machines[0].status.get_or_insert_default().conditions;
        ichor_crds::condition(
            conditions,
            "Ready",
            is_running,
            "Any",
            "",
            None,
            crate::operations::tests::at(0),
        );
        let block = json!({"machine": "cp-3", "replacement": "cp-4", "confirm": "cp-3", "unreachable": unreachable});
        let found = described(
            json!({"kind": "replaceControlPlane", "replaceControlPlane": block}),
            &cluster,
            &machines,
        );
        assert!(found.contains(want), "{found}");
    }
}

#[test]
fn a_defragmentation_takes_the_members_one_at_a_time_the_leader_last_and_then_the_alarms() {
    let mut machines = machines("cp-2 worker-1 cp-1 cp-3");
    let status = machines[0].status.get_or_insert_default();
    status.etcd.get_or_insert_default().leader = true;
    let spec = spec(json!({"kind": "etcdDefragment"}));
    let plan = Procedure::of(&spec, &CLUSTER, &machines, None).expect("a plan");
    let line = |it: &Batch<'_>| {
        let names: Vec<_> = it.machines.iter().map(|it| it.name_any()).collect();
        format!("{} {:?}", names.join(" "), it.steps)
    };
    let lines: Vec<_> = plan.batches.iter().map(line).collect();
    assert_eq!(
        lines[..3],
        [
            "cp-1 [Defragment]",
            "cp-3 [Defragment]",
            "cp-2 [Defragment]"
        ]
    );
    assert!(lines.len() == 4 && lines[3].ends_with("[DisarmAlarms]"));
}

#[test]
fn a_rotation_takes_the_control_planes_first_except_when_kubelets_lose_their_certificates() {
    let machines = machines("cp-1 worker-1 worker-2");
    let block = json!({"secretRef": {"name": "new"}, "talos": true, "kubernetes": true});
    let spec = spec(json!({"kind": "caRotation", "caRotation": block}));
    let plan = Procedure::of(&spec, &CLUSTER, &machines, Some("cp-1")).expect("a plan");
    let names = |it: &Batch<'_>| {
        let names: Vec<_> = it.machines.iter().map(|it| it.name_any()).collect();
        names.join("+")
    };
    let stages = plan.batches.chunk_by(|one, other| one.steps == other.steps);
    let stages = stages.map(|it| it.iter().map(names).collect::<Vec<_>>().join(" "));
    let (talos, kubernetes) = ("cp-1 worker-1+worker-2", "cp-1 worker-1 worker-2");
    assert_eq!(
        stages.collect::<Vec<_>>(),
        [
            "cp-1",
            talos,
            talos,
            talos,
            kubernetes,
            "cp-1",
            "cp-1",
            kubernetes,
            "worker-1 worker-2 cp-1",
            "cp-1"
        ]
    );
}

#[test]
fn the_ca_of_etcd_reaches_one_control_plane_at_a_time_and_few_of_them_have_an_outage() {
    let block = json!({"secretRef": {"name": "new"}, "etcd": true});
    let spec = spec(json!({"kind": "caRotation", "caRotation": block}));
    for (names, passes, has_outage) in [
        ("cp-1 worker-1", 3, true),
        ("cp-1 cp-2", 6, true),
        ("cp-1 cp-2 cp-3 worker-1", 9, false),
    ] {
        let machines = machines(names);
        let plan = Procedure::of(&spec, &CLUSTER, &machines, None).expect("a plan");
        let batches = plan.batches.iter();
        let sending = batches.filter(|batch| matches!(batch.steps[..], [Step::Pass(_)]));
        let sizes: Vec<_> = sending.map(|batch| batch.machines.len()).collect();
        assert_eq!(sizes, vec![1; passes], "{names}");
        assert_eq!(plan.etcd.is_some(), has_outage, "{names}");
    }
}
