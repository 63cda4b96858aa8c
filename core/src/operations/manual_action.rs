//! Decides when the wait of an operation needs a person [waits-ask-for-help].
//!
//! `status.wait` records the cause of the wait, and when that cause began. The condition
//! `NeedsManualAction` appears when the cause has lasted too long. The operation keeps waiting
//! either way.
//!
//! No check runs while the maintenance windows are closed. So `status.missedWindow` keeps the cause
//! that has used up the last window, and the condition shows that cause meanwhile.

use super::Wait;
use super::consent::CONSENT;
use crate::HasConditions as _;
use crate::common::text::{LINE_MAX, shorten};
use crate::common::time::{elapsed, truncate_to_seconds};
use ichor_crds::conditions::{NEEDS_MANUAL_ACTION, WAITING, machine, operation, reclaim};
use ichor_crds::{
    MachineOperationPhase, MissedWindow, OperationPhase, OperationWait, TalosOperation,
    TalosOperationStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Returns the condition `NeedsManualAction` of an operation, if it is true.
pub fn active_condition(operation: &TalosOperation) -> Option<&Condition> {
    operation
        .conditions()
        .iter()
        .find(|stored| stored.type_ == NEEDS_MANUAL_ACTION && stored.status == "True")
}

/// Returns `status.wait` for the current wait. A new cause restarts the time.
pub(super) fn record(status: &TalosOperationStatus, wait: &Wait, now: Timestamp) -> OperationWait {
    let stored = status.wait.as_deref();
    let continued = stored.filter(|stored| stored.cause == wait.cause);
    let since = continued.map_or(now, |stored| stored.since.0);
    let has_needed_person = continued.is_some_and(|stored| stored.needs_manual_action);
    let has_used_up_window = status
        .missed_window
        .as_ref()
        .is_some_and(|missed| missed.cause == wait.cause);
    let is_overdue = grace_period(wait.cause).is_some_and(|grace| elapsed(since, now) >= grace);
    OperationWait {
        reason: wait.reason.to_owned(),
        cause: wait.cause.to_owned(),
        since: Time(since),
        needs_manual_action: has_needed_person || has_used_up_window || is_overdue,
    }
}

/// Returns the stored wait, if `next` shows that it has lasted until the end of a window.
pub(super) fn missed_window(
    status: &TalosOperationStatus,
    next: &Wait,
    now: Timestamp,
) -> Option<MissedWindow> {
    if next.reason != machine::OUTSIDE_WINDOW {
        return None;
    }
    let stored = status.wait.as_deref()?;
    // A cause that needs a person at once, such as a pause, is checked before the window, so it is gone.
    // Only health checks come after it.
    let is_check = stored.cause == operation::HEALTH_CHECK_INVALID;
    let grace = grace_period(&stored.cause).filter(|grace| is_check || !grace.is_zero())?;
    // The window was used if the cluster may still be recovering from the last machine.
    let may_be_recovering = status
        .machines
        .iter()
        .filter_map(|entry| entry.completed_at.as_ref())
        .any(|completed| elapsed(completed.0, now) < grace);
    (!may_be_recovering).then(|| MissedWindow {
        cause: stored.cause.clone(),
        message: shorten(wait_message(status), LINE_MAX),
        closed_at: Time(truncate_to_seconds(now)),
    })
}

/// Forgets a missed window once the operation has got past its cause, and has begun a machine.
pub(super) fn forget_passed_window(status: &mut TalosOperationStatus) {
    let Some(missed) = &status.missed_window else {
        return;
    };
    let has_gone_on = status.machines.iter().any(|entry| {
        entry.phase == MachineOperationPhase::InProgress
            || entry.completed_at.as_ref() >= Some(&missed.closed_at)
    });
    if has_gone_on || status.phase == OperationPhase::Completed {
        status.missed_window = None;
    }
}

/// Returns the reason and the message of the condition `NeedsManualAction`, if it applies.
pub(super) fn wording(status: &TalosOperationStatus) -> Option<(String, String)> {
    let wait = status.wait.as_deref()?;
    let message = wait_message(status);
    if wait.needs_manual_action {
        return Some((wait.cause.clone(), message.to_owned()));
    }
    let is_scheduled = [machine::OUTSIDE_WINDOW, operation::QUEUED].contains(&wait.cause.as_str());
    let missed = status.missed_window.as_deref().filter(|_| is_scheduled)?;
    let text = format!(
        "a wait has used up the last maintenance window: {}. Ichor checks that again later: {message}",
        missed.message
    );
    Some((missed.cause.clone(), text))
}

fn wait_message(status: &TalosOperationStatus) -> &str {
    let waiting = status
        .conditions
        .iter()
        .find(|stored| stored.type_ == WAITING);
    waiting.map_or("", |waiting| &waiting.message)
}

/// Returns how long a cause may last before a person is needed, or `None` if `NeedsManualAction`
/// does not report this cause.
fn grace_period(cause: &str) -> Option<Duration> {
    match cause {
        // A window opens by itself, and another request or machine reports its own problems.
        machine::OUTSIDE_WINDOW
        | machine::CLUSTER_LOCK_HELD
        | machine::CLUSTER_SHUTTING_DOWN
        | machine::CLUSTER_TRANSITIONING
        | operation::QUEUED
        // Another state or condition of the operation already reports these causes.
        | operation::COPIED
        | operation::DATA_LOSS_UNCONFIRMED
        | operation::FINDING_UNCONFIRMED
        | operation::PAUSED
        | operation::PULL_FAILED => None,
        machine::IDENTITY_MISMATCH
        | operation::CLUSTER_PAUSED
        | operation::HEALTH_CHECK_INVALID
        | operation::MACHINE_PAUSED
        | operation::MACHINE_RESTARTS
        | operation::NO_WINDOW
        | operation::TWO_CONTROL_PLANES
        | reclaim::CLUSTER_NOT_FOUND
        | reclaim::CREDENTIAL_UNAVAILABLE
        | reclaim::SECRETS_BUNDLE_UNAVAILABLE => Some(Duration::ZERO),
        // Five minutes are enough for an API server or an etcd member to restart.
        machine::DRAIN_BLOCKED | operation::MEMBER_UNHEALTHY | reclaim::KUBERNETES_UNAVAILABLE => {
            Some(Duration::from_mins(5))
        }
        // Workloads and storage recover slowly after a reboot.
        machine::HEALTH_CHECK_FAILED => Some(Duration::from_mins(30)),
        // By this time, an operation that a person has requested fails because its consent expires.
        // An operation of a policy would wait forever without being noticed.
        _ => Some(CONSENT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_check_is_still_reported_after_its_window() {
        let now = Timestamp::UNIX_EPOCH;
        let mut status = TalosOperationStatus::default();
        let wait =
            Wait::new(machine::HEALTH_CHECK_FAILED, "").because(operation::HEALTH_CHECK_INVALID);
        status.wait = Some(record(&status, &wait, now).into());
        let missed = missed_window(&status, &Wait::new(machine::OUTSIDE_WINDOW, ""), now);
        assert_eq!(missed.expect("a window").cause, wait.cause);
    }
    use crate::common::accessors::waiting_reason;
    use crate::operations::tests::{SETTINGS, at, snapshot};
    use crate::operations::{Halt, OperationFacts};
    use ichor_crds::OperationKind;

    /// Reports a wait at this minute, and returns whether the operation needs a person then.
    fn needs_person(facts: &mut OperationFacts, cause: &'static str, minute: i64) -> bool {
        facts.now = at(minute * 60);
        let wait = Wait::new(machine::CLUSTER_TRANSITIONING, "why").because(cause);
        let report = facts.draft().report_halt(Halt::Wait(wait), &SETTINGS);
        assert_eq!(report.next, crate::Next::After(SETTINGS.recheck));
        facts.operation.status = report.status;
        assert_eq!(
            waiting_reason(&facts.operation),
            Some(machine::CLUSTER_TRANSITIONING)
        );
        let needs_person = active_condition(&facts.operation).is_some();
        let shown = facts.operation.condition(NEEDS_MANUAL_ACTION);
        assert_eq!(
            shown.map(|shown| (shown.reason.as_str(), shown.message.as_str())),
            needs_person.then_some((cause, "why"))
        );
        needs_person
    }

    #[test]
    fn a_wait_needs_a_person_when_its_cause_no_longer_passes_by_itself() {
        // Columns: the cause, and the minute from which a person is needed.
        for (cause, want) in [
            (operation::TWO_CONTROL_PLANES, Some(0)),
            (operation::MACHINE_PAUSED, Some(0)),
            (operation::NO_WINDOW, Some(0)),
            (reclaim::SECRETS_BUNDLE_UNAVAILABLE, Some(0)),
            (reclaim::KUBERNETES_UNAVAILABLE, Some(5)),
            (operation::MEMBER_UNHEALTHY, Some(5)),
            (reclaim::UNREACHABLE, Some(15)),
            (machine::HEALTH_CHECK_FAILED, Some(30)),
            (operation::HEALTH_CHECK_INVALID, Some(0)),
            (machine::OUTSIDE_WINDOW, None),
            (machine::CLUSTER_LOCK_HELD, None),
        ] {
            let mut facts = snapshot(OperationKind::Reboot);
            for minute in 0..60 {
                assert_eq!(
                    needs_person(&mut facts, cause, minute),
                    want.is_some_and(|first| minute >= first),
                    "{cause} at minute {minute}"
                );
            }
        }
    }

    #[test]
    fn each_cause_has_its_own_time_and_progress_ends_it() {
        let mut facts = snapshot(OperationKind::Reboot);
        // Columns: the cause, the minute at which it is reported, and whether a person is needed.
        for (cause, minute, want) in [
            (machine::OUTSIDE_WINDOW, 0, false),
            (reclaim::KUBERNETES_UNAVAILABLE, 600, false),
            (reclaim::KUBERNETES_UNAVAILABLE, 605, true),
            (machine::HEALTH_CHECK_FAILED, 700, false),
            (operation::CLUSTER_PAUSED, 701, true),
        ] {
            assert_eq!(needs_person(&mut facts, cause, minute), want, "{minute}");
        }
        facts.operation.status = Some(facts.draft().running(operation::IN_PROGRESS, "").finish());
        assert_eq!(active_condition(&facts.operation), None);
        assert_eq!(facts.status().wait, None);
    }

    /// Reports these events, each at its minute, and returns the condition `NeedsManualAction`.
    fn after_events(events: &str) -> Option<Condition> {
        let mut facts = snapshot(OperationKind::Reboot);
        for event in events.split_whitespace() {
            let (minute, what) = event.split_once(':').expect("a minute and a word");
            facts.now = at(minute.parse::<i64>().expect("a minute") * 60);
            let mut draft = facts.draft();
            let wait = |reason, text| Halt::wait(reason, text);
            let draft = match what {
                "closed" => draft.halted(wait(machine::OUTSIDE_WINDOW, "it opens on Saturday")),
                "check" => draft.halted(wait(machine::HEALTH_CHECK_FAILED, "no such key")),
                "api" => draft.halted(wait(reclaim::KUBERNETES_UNAVAILABLE, "it is down")),
                "lock" => draft.halted(wait(machine::CLUSTER_LOCK_HELD, "it is held")),
                "queued" => draft.halted(wait(operation::QUEUED, "another goes first")),
                "paused" => draft.halted(wait(operation::CLUSTER_PAUSED, "it is paused")),
                "planned" => draft.running(operation::IN_PROGRESS, ""),
                "done" => {
                    let entry = draft.machine("a");
                    entry.phase = MachineOperationPhase::Completed;
                    entry.completed_at = Some(Time(facts.now));
                    draft.running(operation::IN_PROGRESS, "")
                }
                other => panic!("{other}"),
            };
            facts.operation.status = Some(draft.finish());
        }
        active_condition(&facts.operation).cloned()
    }

    #[test]
    fn the_cause_that_has_used_up_a_window_needs_a_person_until_the_operation_is_past_it() {
        let check = Some(machine::HEALTH_CHECK_FAILED);
        let api = Some(reclaim::KUBERNETES_UNAVAILABLE);
        for (events, want) in [
            ("0:closed", None),
            ("0:check 240:closed", check),
            ("0:check 10:closed 11:closed 9000:closed", check),
            ("0:check 10:closed 9000:check", check),
            ("0:check 10:closed 9000:queued", check),
            ("0:check 10:closed 20:planned 21:closed", check),
            ("0:check 10:closed 20:paused 21:closed", check),
            ("0:check 10:closed 9000:api 9010:closed", api),
            ("0:check 10:closed 9000:done 9010:closed", None),
            ("0:done 1:check 10:closed", None),
            ("0:done 1:check 30:closed", check),
            ("0:lock 240:closed", None),
            ("0:paused 240:closed", None),
        ] {
            let shown = after_events(events).map(|shown| shown.reason);
            assert_eq!(shown.as_deref(), want, "{events}");
        }
        assert_eq!(
            after_events("0:check 240:closed")
                .expect("a condition")
                .message,
            "a wait has used up the last maintenance window: no such key. Ichor checks that again later: it opens on Saturday"
        );
    }
}
