//! The records of requests in the status of an operation, and what the answers of the machines change in them [at-most-once].

use super::kinds::{Kind, Request};
use super::reboot_policy::is_policy_reboot;
use super::status::Draft;
use crate::Recorded;
use crate::common::text::{LINE_MAX, shorten};
use crate::talos::calls::{Answer, NotCarriedOut};
use ichor_crds::{TalosOperation, TalosOperationStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// Number of requests that may be refused, or not be sent, before the machine is no longer asked.
const TRIES: i32 = 3;

/// Returns the orders, by machine, if the operation has their records.
pub(super) fn recorded<O>(
    orders: Vec<(String, O)>,
    planned: &TalosOperationStatus,
    written: &TalosOperation,
) -> Option<Vec<(String, Recorded<O>)>> {
    let is_stored = is_stored(planned, written);
    let prove = |(name, order)| Some((name, Recorded::if_stored(is_stored, order)?));
    orders.into_iter().map(prove).collect()
}

/// Whether the operation, as stored by the API server, has all records of `planned`.
fn is_stored(planned: &TalosOperationStatus, written: &TalosOperation) -> bool {
    let records = |status: &TalosOperationStatus| {
        let machines = status.machines.iter();
        let records = machines.map(|it| {
            let (request, boot) = (it.recorded_request.clone(), it.boot_id.clone());
            (it.name.clone(), request, boot, it.recorded_at.is_some())
        });
        records.collect::<Vec<_>>()
    };
    let stored = written.status.as_ref();
    stored.is_some_and(|stored| records(stored) == records(planned))
}

/// Returns the status after the answers to recorded requests, by machine. `latest` is the operation as it is now, and `recorded` as it was
/// stored with the records. `None` if it no longer has them.
///
/// "A request that fails synchronously removes its record" (record 0067), but only if it was certainly not carried out
/// [keep-uncertain-records]. If the machine refused it, a person has to resume the operation. A shutdown asks again by itself, but not without end:
/// the record of the last request that it sends stays, and the machine is watched like one that accepted it. A request that could not be sent is
/// tried again by any operation, three times in total. One whose reading was too old does not count.
pub fn answered(
    latest: &TalosOperation,
    recorded: &TalosOperation,
    answers: &[(String, Answer)],
    now: Timestamp,
) -> Option<TalosOperationStatus> {
    let machines = |operation: &TalosOperation| {
        let status = operation.status.as_ref();
        status.map(|status| status.machines.clone())
    };
    if latest.metadata.uid != recorded.metadata.uid || machines(latest) != machines(recorded) {
        return None;
    }
    let is_shutdown = Request::of(&latest.spec).is_shutdown();
    let has_deadline = Request::of(&latest.spec).has_deadline();
    let mut draft = Draft::of(latest, now);
    let mut failure = None;
    let mut is_complete = true;
    for (name, answer) in answers {
        let entry = draft.machine(name);
        match answer {
            Answer::Accepted => entry.accepted_at = Some(Time(now)),
            Answer::Unknown => {}
            Answer::NotCarriedOut { cause, why } => {
                entry.message = Some(shorten(why, LINE_MAX));
                let counts = *cause != NotCarriedOut::Outdated;
                if counts {
                    *entry.refusals.get_or_insert_default() += 1;
                }
                let is_sent = counts && *cause != NotCarriedOut::NotWritten;
                let is_last = counts && entry.refusals >= Some(TRIES);
                if is_shutdown && is_sent && is_last {
                    continue;
                }
                is_complete = false;
                entry.recorded_request = None;
                entry.recorded_at = None;
                entry.boot_id = None;
                // Nobody waits for a reboot of the policy or for a deadline, so these ask again by themselves.
                let is_unattended = is_policy_reboot(latest) || has_deadline;
                if (is_last || (is_sent && !is_shutdown)) && !is_unattended {
                    let why = if *cause == NotCarriedOut::Failed {
                        why.clone()
                    } else {
                        format!("the request was not carried out: {why}")
                    };
                    if Kind::of(&latest.spec).is_rollout() {
                        (entry.failed, entry.message) = (Some(true), Some(shorten(&why, LINE_MAX)));
                    } else {
                        failure = Some(why);
                    }
                }
            }
        }
    }
    let draft = match failure {
        Some(why) => draft.failed(&why),
        None if is_shutdown && !is_complete => draft.asks_again(),
        None => draft,
    };
    Some(draft.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::OperationFacts;
    use crate::operations::steps::record;
    use crate::operations::tests::{at, begun, snapshot};
    use ichor_crds::{OperationKind, OperationPhase};

    /// Returns an operation whose request is recorded.
    fn recorded(kind: OperationKind) -> OperationFacts {
        let mut entry = begun("rebooting");
        entry.boot_id = Some("boot-1".to_owned());
        record(&mut entry, "Reboot", Time(at(100)));
        let mut snapshot = snapshot(kind);
        snapshot.operation.status = Some(TalosOperationStatus {
            phase: OperationPhase::InProgress,
            machines: vec![entry],
            ..TalosOperationStatus::default()
        });
        snapshot
    }

    fn refused(cause: NotCarriedOut) -> Answer {
        Answer::NotCarriedOut {
            cause,
            why: "no".to_owned(),
        }
    }

    /// Returns the status of a reboot after this answer.
    fn after(answer: &Answer) -> TalosOperationStatus {
        let snapshot = recorded(OperationKind::Reboot);
        let name = snapshot.status().machines[0].name.clone();
        let (operation, answers) = (&snapshot.operation, [(name, answer.clone())]);
        answered(operation, operation, &answers, at(101)).expect("its record")
    }

    #[test]
    fn record_0067_only_a_definite_failure_removes_a_record() {
        use OperationPhase::{InProgress, Paused};
        for (answer, is_recorded, phase) in [
            (Answer::Accepted, true, InProgress),
            (Answer::Unknown, true, InProgress),
            (refused(NotCarriedOut::NotWritten), false, InProgress),
            (refused(NotCarriedOut::Refused), false, Paused),
        ] {
            let status = after(&answer);
            assert_eq!(status.phase, phase, "{answer:?}");
            let entry = &status.machines[0];
            assert_eq!(entry.recorded_at.is_some(), is_recorded, "{answer:?}");
            // Otherwise, a machine that is silent for a moment would seem to have done it.
            assert_eq!(entry.recorded_request.is_some(), is_recorded, "{answer:?}");
            assert_eq!(entry.accepted_at.is_some(), answer == Answer::Accepted);
        }
    }

    #[test]
    fn an_operation_fails_if_its_request_cannot_be_sent() {
        for kind in [OperationKind::Reset, OperationKind::Shutdown] {
            let mut snapshot = recorded(kind);
            let (outdated, unsent) = (NotCarriedOut::Outdated, NotCarriedOut::NotWritten);
            let slow = [(outdated, false); 4].into_iter();
            for (cause, has_failed) in slow.chain([
                (unsent, false),
                (unsent, false),
                (outdated, false),
                (unsent, true),
            ]) {
                let operation = &snapshot.operation;
                let name = snapshot.status().machines[0].name.clone();
                let answers = [(name, refused(cause))];
                let answered = answered(operation, operation, &answers, at(101));
                let mut status = answered.expect("its record");
                assert_eq!(status.failure_reason.is_some(), has_failed, "{kind:?}");
                let entry = &mut status.machines[0];
                assert_eq!(entry.recorded_at, None, "{kind:?}");
                record(entry, "Reset", Time(at(102)));
                snapshot.operation.status = Some(status);
            }
        }
    }

    #[test]
    fn record_0067_a_refused_shutdown_is_requested_again_without_a_person_but_not_without_end() {
        let refused = refused(NotCarriedOut::Refused);
        let mut snapshot = recorded(OperationKind::Shutdown);
        for is_recorded in [false, false, true] {
            let (operation, name) = (
                &snapshot.operation,
                snapshot.status().machines[0].name.clone(),
            );
            let answers = [(name, refused.clone())];
            let mut status = answered(operation, operation, &answers, at(101)).expect("its record");
            assert_eq!(status.phase, OperationPhase::InProgress);
            assert_eq!(status.failure_reason, None);
            let entry = &mut status.machines[0];
            assert_eq!(entry.recorded_at.is_some(), is_recorded, "{entry:?}");
            record(entry, "Shutdown", Time(at(102)));
            snapshot.operation.status = Some(status);
        }
    }

    #[test]
    fn an_answer_belongs_to_its_own_record() {
        let snapshot = recorded(OperationKind::Reboot);
        let operation = &snapshot.operation;
        let mut other = operation.clone();
        let status = other.status.as_mut().expect("a status");
        status.machines[0].boot_id = Some("boot-2".to_owned());
        assert_eq!(answered(operation, &other, &[], at(101)), None);
        assert!(is_stored(&snapshot.status(), operation));
        assert!(!is_stored(&snapshot.status(), &other));
    }
}
