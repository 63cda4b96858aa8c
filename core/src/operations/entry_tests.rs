//! Tests the sentences of record 0095, and those of record 0067 about copies.

use super::*;
use crate::common::applied::LAST_APPLIED;
use crate::operations::run_tests::{Plan, decide};
use crate::operations::steps::tests::Fake;
use crate::operations::tests::{SETTINGS, at, begun, snapshot};
use crate::talos::calls::{Cause, ReadFailure};
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, OperationKind};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, Time};

/// Returns an operation in this phase. With a failure, its step has failed.
fn operation(phase: OperationPhase, failure: Option<&str>) -> OperationFacts {
    let mut snapshot = snapshot(OperationKind::Reboot);
    snapshot.operation.status = Some(TalosOperationStatus {
        phase,
        failure_reason: failure.map(str::to_owned),
        machines: vec![begun("rebooting")],
        ..TalosOperationStatus::default()
    });
    snapshot
}

fn annotate(snapshot: &mut OperationFacts, name: &str, value: &str) {
    let annotations = snapshot.operation.annotations_mut();
    annotations.insert(name.to_owned(), value.to_owned());
}

/// Returns how a reconcile begins, in a word.
fn begins(snapshot: &OperationFacts) -> &'static str {
    match entry(snapshot) {
        Entry::Stop(Report { status: None, .. }) => "rest",
        Entry::Stop(_) => "wait",
        Entry::Retry(_) => "retry",
        Entry::RemoveRetry => "remove",
        Entry::Continue => "continue",
    }
}

#[test]
fn record_0095_only_true_retries_and_only_a_failed_step() {
    use OperationPhase::{Completed, InProgress, Paused};
    let failed = (Paused, Some("no answer"));
    for (what, (phase, failure), value, want) in [
        ("a failed step without a request", failed, None, "rest"),
        ("a failed step", failed, Some("true"), "retry"),
        ("another value is ignored", failed, Some("yes"), "rest"),
        (
            "a time is another value",
            failed,
            Some("2026-10-27T10:00:00Z"),
            "rest",
        ),
        (
            "it waits, and did not fail",
            (Paused, None),
            Some("true"),
            "remove",
        ),
        (
            "it is in progress",
            (InProgress, None),
            Some("true"),
            "remove",
        ),
        (
            "another value stays",
            (InProgress, None),
            Some("yes"),
            "continue",
        ),
        ("it is completed", (Completed, None), Some("true"), "remove"),
        ("nothing is left to do", (Completed, None), None, "rest"),
    ] {
        let mut snapshot = operation(phase, failure);
        if let Some(value) = value {
            annotate(&mut snapshot, RETRY, value);
        }
        assert_eq!(begins(&snapshot), want, "{what}");
    }
}

#[test]
fn record_0095_spec_paused_still_wins() {
    let mut snapshot = operation(OperationPhase::Paused, Some("no answer"));
    annotate(&mut snapshot, RETRY, "true");
    snapshot.operation.spec.paused = Some(true);
    assert_eq!(begins(&snapshot), "rest");
    snapshot.operation.spec.paused = Some(false);
    assert_eq!(begins(&snapshot), "retry");
}

#[test]
fn record_0095_a_retry_records_its_time_and_clears_the_reason() {
    let mut snapshot = operation(OperationPhase::Paused, Some("no answer"));
    annotate(&mut snapshot, RETRY, "true");
    let status = snapshot.operation.status.as_mut().expect("a status");
    status.machines[0].recorded_at = Some(Time(at(60)));
    let Entry::Retry(status) = entry(&snapshot) else {
        panic!("no retry");
    };
    assert_eq!(status.last_retry, Some(Time(at(100))));
    assert_eq!(status.failure_reason, None);
    assert_eq!(status.phase, OperationPhase::InProgress);
    let machine = &status.machines[0];
    assert_eq!((machine.attempt, &machine.recorded_at), (Some(2), &None));

    // The same `true` runs nothing again, also if the process is killed before it removes the annotation.
    snapshot.operation.status = Some(status);
    assert_eq!(begins(&snapshot), "remove");
}

/// "machines already `Completed` are not touched"
#[test]
fn record_0095_a_retry_changes_only_the_machine_whose_step_failed() {
    let mut snapshot = operation(OperationPhase::Paused, Some("no answer"));
    annotate(&mut snapshot, RETRY, "true");
    let others = [
        MachineOperationPhase::Completed,
        MachineOperationPhase::Stopped,
    ];
    let others = others.map(|phase| MachineOperationStatus {
        phase,
        recorded_at: Some(Time(at(60))),
        ..begun("rebooting")
    });
    status_of(&mut snapshot).machines.extend(others.clone());
    let Entry::Retry(status) = entry(&snapshot) else {
        panic!("no retry");
    };
    assert_eq!(status.machines[0].attempt, Some(2));
    assert_eq!(status.machines[1..], others);
}

/// "If the step fails again the operation pauses again with the new reason."
#[test]
fn record_0095_a_step_that_fails_again_has_a_new_reason() {
    let mut snapshot = operation(OperationPhase::Paused, Some("no answer"));
    annotate(&mut snapshot, RETRY, "true");
    let Entry::Retry(status) = entry(&snapshot) else {
        panic!("no retry");
    };
    snapshot.operation.status = Some(status);
    let failure = Some(ReadFailure::new(Cause::Maintenance, "no configuration"));
    let plan = decide(
        &snapshot,
        &Fake {
            failure,
            ..Fake::new()
        },
        &SETTINGS,
    );
    let Plan::Report(report) = plan else {
        panic!("{plan:?}");
    };
    let status = report.status.expect("a status");
    assert_eq!(status.phase, OperationPhase::Paused);
    assert_eq!(status.failure_reason.as_deref(), Some("no configuration"));
}

#[test]
fn a_paused_operation_completes_what_it_has_begun() {
    let mut snapshot = operation(OperationPhase::InProgress, None);
    snapshot.operation.spec.paused = Some(true);
    assert_eq!(begins(&snapshot), "wait");
    let status = snapshot.operation.status.as_mut().expect("a status");
    status.machines[0].recorded_at = Some(Time(at(60)));
    assert_eq!(begins(&snapshot), "continue");
    status_of(&mut snapshot).phase = OperationPhase::ShutDown;
    assert_eq!(begins(&snapshot), "continue");
}

/// A finalizer of another program may keep it.
#[test]
fn a_deleted_operation_only_completes_what_it_has_begun() {
    let recorded = Some(Time(at(60)));
    for (what, recorded_at, failure, want) in [
        ("between two requests", None, None, "rest"),
        ("a request is recorded", recorded.clone(), None, "continue"),
        ("a step has failed", recorded, Some("no answer"), "rest"),
    ] {
        let phase = match failure {
            Some(_) => OperationPhase::Paused,
            None => OperationPhase::InProgress,
        };
        let mut snapshot = operation(phase, failure);
        status_of(&mut snapshot).machines[0].recorded_at = recorded_at;
        if failure.is_some() {
            annotate(&mut snapshot, RETRY, "true");
        }
        snapshot.operation.metadata.deletion_timestamp = Some(Time(at(90)));
        assert_eq!(begins(&snapshot), want, "{what}");
    }
}

fn status_of(snapshot: &mut OperationFacts) -> &mut TalosOperationStatus {
    snapshot.operation.status.get_or_insert_default()
}

/// The machines were restored from the same backup, and have no status either.
#[test]
fn record_0067_a_copy_starts_nothing() {
    for kind in [
        OperationKind::Reboot,
        OperationKind::Reset,
        OperationKind::Remove,
        OperationKind::PowerOff,
        OperationKind::Shutdown,
    ] {
        let mut copy = snapshot(kind);
        assert!(copy.machines.iter().all(|machine| machine.status.is_none()));
        assert_eq!(begins(&copy), "continue");
        annotate(&mut copy, COPIED, "true");
        let Entry::Stop(Report {
            status: Some(status),
            next,
        }) = entry(&copy)
        else {
            panic!("it starts");
        };
        assert_eq!(status.phase, OperationPhase::Pending);
        let waits = status
            .conditions
            .iter()
            .any(|it| it.reason == reason::COPIED);
        assert!(waits && next == Next::OnEvent, "{status:?}");
    }
}

/// Ichor may not have run since then [consent-expires].
#[test]
fn an_operation_that_is_found_long_after_its_creation_needs_a_new_consent() {
    for kind in [OperationKind::Remove, OperationKind::Shutdown] {
        let mut snapshot = snapshot(kind);
        snapshot.operation.metadata.creation_timestamp = Some(Time(at(100)));
        snapshot.now = at(99) + CONSENT;
        assert_eq!(begins(&snapshot), "continue", "{kind:?}");
        snapshot.now = at(100) + CONSENT;
        let Entry::Stop(Report { status, .. }) = entry(&snapshot) else {
            panic!("{kind:?} starts");
        };
        let mut superseded = snapshot.clone();
        superseded.superseded_by = Some("talosoperation/first".to_owned());
        assert_eq!(begins(&superseded), "continue", "it is completed");

        snapshot.operation.status = status;
        assert_eq!(begins(&snapshot), "rest");
        annotate(&mut snapshot, RETRY, "true");
        let Entry::Retry(status) = entry(&snapshot) else {
            panic!("no retry");
        };
        snapshot.operation.status = Some(status);
        snapshot.operation.annotations_mut().clear();
        assert_eq!(begins(&snapshot), "continue", "{kind:?}");
    }
}

/// Whoever applies the file of an operation with a fixed name would create it again.
#[test]
fn only_old_operations_with_a_generated_name_are_deleted() {
    for (generated, phase, age, want) in [
        (true, OperationPhase::Completed, SETTINGS.history, true),
        (true, OperationPhase::Completed, Duration::ZERO, false),
        (false, OperationPhase::Completed, SETTINGS.history, false),
        (true, OperationPhase::Paused, SETTINGS.history, false),
    ] {
        let mut snapshot = operation(phase, None);
        status_of(&mut snapshot).completed_at = Some(Time(at(100)));
        let operation = &mut snapshot.operation;
        operation.metadata.generate_name = generated.then(|| "reboot-".to_owned());
        let is_old = is_old(operation, at(100) + age, SETTINGS.history);
        assert_eq!(is_old, want, "{generated} {phase:?} {age:?}");
    }
}

/// A GitOps tool applies its files for ever.
#[test]
fn a_file_that_is_applied_again_after_the_history_runs_nothing() {
    let mut snapshot = operation(OperationPhase::Completed, None);
    status_of(&mut snapshot).completed_at = Some(Time(at(100)));
    snapshot.now = at(100) + SETTINGS.history * 2;
    let is_old = is_old(&snapshot.operation, snapshot.now, SETTINGS.history);
    assert!(!is_old, "the tool would create it again");
    annotate(&mut snapshot, LAST_APPLIED, "{}");
    assert_eq!(begins(&snapshot), "rest");
    annotate(&mut snapshot, RETRY, "true");
    assert_eq!(begins(&snapshot), "remove");
}

/// [keep-ended-requests]
#[test]
fn an_operation_that_a_tool_has_applied_is_never_deleted() {
    for (manager, annotation, want) in [
        ("ichor-cli", None, true),
        ("ichor-controller", None, true),
        ("kubectl-create", None, true),
        ("kubectl-create", Some(LAST_APPLIED), false),
        ("argocd-controller", None, false),
        ("Terraform", None, false),
    ] {
        let mut snapshot = operation(OperationPhase::Completed, None);
        status_of(&mut snapshot).completed_at = Some(Time(at(100)));
        if let Some(annotation) = annotation {
            annotate(&mut snapshot, annotation, "{}");
        }
        let operation = &mut snapshot.operation;
        operation.metadata.generate_name = Some("reboot-".to_owned());
        operation.metadata.managed_fields = Some(vec![ManagedFieldsEntry {
            manager: Some(manager.to_owned()),
            ..ManagedFieldsEntry::default()
        }]);
        let is_old = is_old(operation, at(100) + SETTINGS.history, SETTINGS.history);
        assert_eq!(is_old, want, "{manager} {annotation:?}");
    }
}

#[test]
fn an_upgrade_from_before_this_controller_needs_a_person() {
    for (created, want) in [(49, "wait"), (50, "continue")] {
        let mut snapshot = snapshot(OperationKind::TalosUpgrade);
        snapshot.operation.spec.talos_upgrade = Some(ichor_crds::TalosUpgrade::default());
        snapshot.operation.metadata.creation_timestamp = Some(Time(at(created)));
        snapshot.leads_since = at(50);
        assert_eq!(begins(&snapshot), want, "{created}");
    }
}
