//! Tests which changes wait for an operation on another control plane, and the other way round [one-control-plane-at-a-time].

use super::undone::sent;
use super::upkeep::{ENV, SYSCTL, at_delivery, joined, member, outcome};
use super::*;
use crate::Parsed;
use crate::last_change::unproven_content;
use crate::machines::change::proofs::Proofs;
use crate::operations::acting::actor;
use crate::operations::beside::{awaited_change, operation_on, pending_control_plane_task};
use crate::operations::{self, OperationFacts};
use crate::talos::health::ApiServer;
use ichor_crds::MachineRole::{ControlPlane, Worker};
use ichor_crds::{OperationKind, TalosOperation, TrialRecord};
use serde_json::Value;

fn operation(request: &Value, status: &Value) -> TalosOperation {
    let mut spec = request.clone();
    spec["clusterRef"] = json!({"name": "prod"});
    let object = json!({"metadata": {"name": "o"}, "spec": spec, "status": status});
    serde_json::from_value(object).expect("an operation")
}

fn on_second(kind: &str) -> Value {
    json!({"kind": kind, "node": {"name": uuid(2), "machine": uuid(2), "confirm": uuid(2)}})
}

fn changed_control_plane() -> TalosMachine {
    let mut facts = member(joined("controlplane"), "", SYSCTL);
    facts.machine.status = Some(sent(&facts).report.status);
    facts.machine
}

#[test]
fn only_a_new_change_of_a_control_plane_in_service_waits() {
    let down = {
        let mut facts = member(joined("controlplane"), "", SYSCTL);
        running(&mut facts).health.api_server = ApiServer::NotReady;
        facts
    };
    let cases = vec![
        (
            "a new change",
            member(joined("controlplane"), "", SYSCTL),
            "report",
        ),
        (
            "staging",
            at_delivery(&member(joined("controlplane"), "", ENV)),
            "stage",
        ),
        ("a worker", member(joined("worker"), "", SYSCTL), "apply"),
        (
            "a revert",
            member(changed_control_plane(), SYSCTL, ""),
            "apply",
        ),
        ("a repair", down, "apply"),
    ];
    for (what, mut facts, want) in cases {
        assert_eq!(sent(&facts).gives_way, want == "report", "{what}");
        facts.requests.operation_beside = Some("o".to_owned());
        assert_eq!(outcome(&facts).0, want, "{what}");
    }
}

#[test]
fn an_operation_that_waits_for_a_person_holds_no_change() {
    let others = [stored(machine(2, "controlplane"))];
    let entry = |phase: &str| json!([{"name": uuid(2), "phase": phase}]);
    let called =
        json!([{"name": uuid(2), "phase": "InProgress", "recordedAt": "2027-01-01T00:00:00Z"}]);
    let finding = json!([{"setting": "a", "value": "b", "message": "c"}]);
    let waiting = |reason: &str| {
        let condition = json!({"type": "Waiting", "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2027-01-01T00:00:00Z"});
        json!({"machines": entry("InProgress"), "conditions": [condition]})
    };
    for (is_paused, status, want) in [
        (false, waiting(reason::DRAIN_BLOCKED), false),
        (false, waiting(reason::CLUSTER_TRANSITIONING), true),
        (false, json!({"machines": entry("InProgress")}), true),
        (false, json!({"machines": entry("Pending")}), false),
        (
            false,
            json!({"machines": entry("InProgress"), "failureReason": "why"}),
            false,
        ),
        (
            false,
            json!({"machines": entry("InProgress"), "findings": finding}),
            false,
        ),
        (true, json!({"machines": entry("InProgress")}), false),
        (true, json!({"machines": called}), true),
    ] {
        let mut operation = operation(&on_second("reboot"), &status);
        operation.spec.paused = Some(is_paused);
        assert_eq!(
            operation_on(&others, [&operation]).is_some(),
            want,
            "{status}"
        );
        assert_eq!(operation_on(&[], [&operation]), None);
    }
}

/// [trial-before-stop]
#[test]
fn an_operation_that_waits_for_a_trial_holds_no_revert() {
    let begun = json!([{"name": uuid(2), "phase": "InProgress"}]);
    for (what, is_on_trial, why, entries, want) in [
        ("it waits", true, reason::CHANGE_PENDING, json!([]), false),
        (
            "the trial has ended",
            false,
            reason::CHANGE_PENDING,
            json!([]),
            true,
        ),
        ("it has begun", true, reason::CHANGE_PENDING, begun, true),
        (
            "another wait",
            true,
            reason::CLUSTER_LOCK_HELD,
            json!([]),
            true,
        ),
    ] {
        let mut machine = machine(2, "worker");
        machine.status.get_or_insert_default().trial = is_on_trial.then(Box::default);
        let waiting = json!({"type": "Waiting", "status": "True", "reason": why, "message": "", "lastTransitionTime": now()});
        let status = json!({"machines": entries, "conditions": [waiting]});
        let reboot = Parsed::from(operation(&on_second("reboot"), &status));
        assert_eq!(actor(&machine, [], [&reboot]).is_some(), want, "{what}");
    }
}

/// Whether a request for the second control plane waits for this one.
fn waits(request: &Value, first: &TalosMachine, proofs: &Proofs) -> bool {
    let mut second = machine(2, "controlplane");
    second.status = configured(Duration::from_hours(1), Some("node-2"));
    let facts = OperationFacts {
        now: now(),
        operation: operation(request, &json!(null)),
        cluster: Some(cluster()),
        machines: vec![second],
        ..operations::tests::snapshot(OperationKind::Reboot)
    };
    let settings = operations::Settings {
        settle: SETTINGS.settle,
        overdue: SETTINGS.overdue,
        ..operations::tests::SETTINGS
    };
    let operations::Turn::Continue(tasks) = operations::next(&facts, &settings) else {
        panic!("no task for {request}");
    };
    pending_control_plane_task(&facts.operation, &tasks)
        .is_some_and(|task| awaited_change(task, [first], proofs).is_some())
}

#[test]
fn a_reboot_waits_for_a_change_only_until_its_verdict() {
    let on_trial = |minutes, was_ready: bool| {
        let mut machine = changed_control_plane();
        let status = machine.status.get_or_insert_default();
        status.applied_at = ago(Duration::from_mins(minutes));
        status.trial = Some(Box::new(TrialRecord {
            was_ready: was_ready.then_some(true),
            ..TrialRecord::default()
        }));
        machine
    };
    let failed = {
        let mut facts = member(on_trial(1, true), SYSCTL, SYSCTL);
        facts.trial = Trial::Failed;
        facts.machine.status = Some(reported(&facts).status);
        facts.machine
    };
    let cases = vec![
        ("on trial", "reboot", on_trial(0, true), true),
        ("not judged yet", "reboot", on_trial(10, true), true),
        ("overdue", "reboot", on_trial(30, true), false),
        ("sick before, on trial", "reboot", on_trial(0, false), true),
        ("sick before, later", "reboot", on_trial(10, false), false),
        ("failed", "reboot", failed, false),
        ("settled", "reboot", joined("controlplane"), false),
        ("a removal", "remove", on_trial(0, true), false),
        ("a power-off", "powerOff", on_trial(0, true), false),
    ];
    for (what, kind, first, want) in cases {
        assert_eq!(
            waits(&on_second(kind), &first, &Proofs::default()),
            want,
            "{what}"
        );
    }
}

#[test]
fn a_reboot_does_not_wait_for_the_boot_of_a_change_that_another_control_plane_has_proven() {
    let booted = |api_server| {
        let staged = sent(&at_delivery(&member(joined("controlplane"), "", ENV)));
        let mut facts = member(joined("controlplane"), ENV, ENV);
        facts.machine.status = Some(staged.report.status);
        running(&mut facts).boot_id = Some("boot-3".to_owned());
        running(&mut facts).health.api_server = api_server;
        facts.machine.status = Some(reported(&facts).status);
        facts.machine
    };
    for (api_server, proven_by, want) in [
        (ApiServer::Ready, ControlPlane, false),
        (ApiServer::Ready, Worker, true),
        (ApiServer::NotReady, ControlPlane, true),
    ] {
        let first = booted(api_server);
        let mut proofs = Proofs::default();
        proofs.add(
            &unproven_content(&first).expect("a record"),
            Some(proven_by),
        );
        let found = waits(&on_second("reboot"), &first, &proofs);
        assert_eq!(found, want, "{api_server:?} {proven_by:?}");
    }
}
