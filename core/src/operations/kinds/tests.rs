//! Tests the plans of all kinds.

use super::*;
use crate::operations::tests::machine;
use ichor_crds::{Approval, RebootRecord};
use kube::ResourceExt;
use serde_json::{Value, json};

/// Returns machines with these host names. `worker-2` is in rack 7 and has a staged configuration, and `worker-9` is not approved.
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
        let plan = Procedure::of(&spec, &machines, own).expect("a plan");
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
            "draining, leaving etcd, resetting, deleting the Node, deleting the TalosMachine",
        ),
        (
            "remove",
            "worker-1",
            "",
            "draining, resetting, deleting the Node, deleting the TalosMachine",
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
        let plan = Procedure::of(&spec, &machines, None).expect("a plan");
        let names: Vec<&str> = plan.batches[0].steps.iter().map(|it| it.name()).collect();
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
        let plan = Procedure::of(&spec, &machines, None).expect("a plan");
        assert_eq!(plan.interrupts_etcd, want, "{names} {role}");
    }
}

#[test]
fn a_rollout_that_its_status_cannot_hold_is_refused() {
    let spec = spec(json!({"kind": "reboot", "rollingReboot": {}}));
    let mut machines = vec![machines("worker-1").remove(0); MACHINES_MAX];
    assert!(Procedure::of(&spec, &machines, None).is_ok());
    machines.push(machines[0].clone());
    let why = Procedure::of(&spec, &machines, None).expect_err("too many");
    assert!(why.contains("selects 2049 machines"), "{why}");
}
