//! Decides when the wait of an operation needs a person [waits-ask-for-help].
//!
//! `status.wait` records the cause of the wait, and when that cause began. The condition
//! `NeedsManualAction` appears when the cause has lasted too long. The operation keeps waiting
//! either way.

use super::Wait;
use super::consent::CONSENT;
use crate::HasConditions as _;
use crate::common::time::elapsed;
use ichor_crds::conditions::{NEEDS_MANUAL_ACTION, machine, operation, reclaim};
use ichor_crds::{OperationWait, TalosOperation};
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
pub(super) fn record(stored: Option<&OperationWait>, wait: &Wait, now: Timestamp) -> OperationWait {
    let continued = stored.filter(|stored| stored.cause == wait.cause);
    let since = continued.map_or(now, |stored| stored.since.0);
    let has_needed_person = continued.is_some_and(|stored| stored.needs_manual_action);
    let is_overdue = grace_period(wait.cause).is_some_and(|grace| elapsed(since, now) >= grace);
    OperationWait {
        reason: wait.reason.to_owned(),
        cause: wait.cause.to_owned(),
        since: Time(since),
        needs_manual_action: has_needed_person || is_overdue,
    }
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
}
