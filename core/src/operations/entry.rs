//! Decides whether an operation may continue (record 0095): a failed step runs again once for each request of a person.

use super::consent::expired_wipe;
use super::reboot_policy::{is_policy_reboot, is_uncordoning, revised_entries};
use super::shutdown::Deadline;
use super::withdrawal::{is_automatic, must_withdraw};
use super::{CONSENT, Halt, OperationFacts, Report, in_progress, late_return};
use crate::Next;
use crate::common::applied::is_applied;
use crate::common::time::{elapsed, in_words};
use crate::earlier;
use crate::git::repeats::{WHY_COPY, file_remedy};
use ichor_crds::conditions::operation as reason;
use ichor_crds::{
    COPIED, OperationPhase, RETRY, TalosOperation, TalosOperationStatus, YES, is_copied,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::time::Duration;

/// How a reconcile begins.
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// Nothing is done now.
    Stop(Report),
    /// A person has requested a retry: write this status, then decide again. The annotation is removed after that, so a process that is killed
    /// in between does not run the step twice.
    Retry(TalosOperationStatus),
    /// The annotation requests nothing, or is already in the status: remove it, then decide again.
    RemoveRetry,
    /// The operation may make its next step.
    Continue,
}

/// Decides how a reconcile begins.
pub fn entry(snapshot: &OperationFacts) -> Entry {
    let (operation, status) = (&snapshot.operation, snapshot.status());
    let stop = Entry::Stop(Report {
        status: None,
        next: Next::OnEvent,
    });
    // A finalizer of another program may keep a deleted operation. What has begun is completed.
    let (is_deleted, is_under_way) = (is_deleted(operation), is_under_way(&status));
    if is_deleted && !is_under_way {
        return stop;
    }
    if is_copied(operation) {
        return Entry::Stop(copied(snapshot));
    }
    // "spec.paused still wins: an operation paused by an operator stays paused, and the retry is acted on after it is resumed".
    let is_paused = operation.spec.paused == Some(true);
    let deadline = Deadline::of_unfinished(operation);
    match (waits_for_retry(&status), is_requested(operation)) {
        // It must end at its deadline, whatever it waits for. It sends nothing while it is paused.
        (true, _) if deadline.is_some_and(|deadline| deadline.has_passed(snapshot.now)) => {
            Entry::Continue
        }
        (false, false) if deadline.is_some() => Entry::Continue,
        (true, true) if !is_paused && !is_deleted => {
            Entry::Retry(snapshot.draft().retried().finish())
        }
        // It ends without another step, so it needs no consent.
        (true, _) if must_withdraw(snapshot, &status.machines) => Entry::Continue,
        (true, _) if follows_machines(snapshot) => Entry::Continue,
        (true, _) if let Some(draft) = late_return::with_new_advice(snapshot) => {
            Entry::Stop(draft.report(Next::OnEvent))
        }
        (true, _) => stop,
        // "a `true` on an operation that is not waiting on a failure is removed … without running anything".
        (false, true) => Entry::RemoveRetry,
        (false, false) if status.phase == OperationPhase::Completed => stop,
        (false, false) if is_paused && follows_machines(snapshot) => Entry::Continue,
        (false, false) if is_paused && !is_under_way => Entry::Stop(paused(snapshot)),
        (false, false) if let Some(why) = expired_wipe(operation, snapshot.now) => {
            Entry::Stop(snapshot.draft().failed(&why).report(Next::OnEvent))
        }
        (false, false) if is_found_late(snapshot) => Entry::Stop(found_late(snapshot)),
        (false, false) if let Some(why) = unexpected_start(snapshot) => {
            Entry::Stop(snapshot.draft().failed(why).report(Next::OnEvent))
        }
        (false, false) => Entry::Continue,
    }
}

/// Whether the reboot policy adapts its operation to the machines, for example to a revert. That needs no resume, and stops no machine.
fn follows_machines(snapshot: &OperationFacts) -> bool {
    let mut working = snapshot.operation.status.iter().flat_map(in_progress);
    let uncordons = working.any(|it| is_uncordoning(it) && it.failed.is_none());
    is_policy_reboot(&snapshot.operation) && (uncordons || revised_entries(snapshot).is_some())
}

/// "The controller acts only on an operation that is Paused with a `failureReason`".
fn waits_for_retry(status: &TalosOperationStatus) -> bool {
    status.phase == OperationPhase::Paused && status.failure_reason.is_some()
}

/// "Any value other than `true` is ignored and left in place".
fn is_requested(operation: &TalosOperation) -> bool {
    let retry = operation.annotations().get(RETRY);
    retry.is_some_and(|value| value == YES)
}

fn is_deleted(operation: &TalosOperation) -> bool {
    operation.metadata.deletion_timestamp.is_some()
}

/// Whether a request to a machine is recorded, and its effect is not known yet.
fn is_under_way(status: &TalosOperationStatus) -> bool {
    let is_recorded = in_progress(status).any(|machine| machine.recorded_at.is_some());
    status.phase == OperationPhase::ShutDown || is_recorded
}

/// A copy starts nothing [copies-start-nothing] [git-repeats-nothing].
fn copied(snapshot: &OperationFacts) -> Report {
    let advice = match file_remedy(&snapshot.operation) {
        Some(remedy) => format!(
            "the operation is a copy, because {WHY_COPY}, so Ichor does not carry it out. {remedy}. To start it instead"
        ),
        None => "the operation is a copy, for example from a backup, so Ichor does not carry it out. To start it".to_owned(),
    };
    let text = format!("{advice}, remove its annotation {COPIED}");
    let draft = snapshot.draft().halted(Halt::wait(reason::COPIED, text));
    draft.report(Next::OnEvent)
}

fn paused(snapshot: &OperationFacts) -> Report {
    let text = "a pause was requested";
    let draft = snapshot.draft().halted(Halt::wait(reason::PAUSED, text));
    draft.report(Next::OnEvent)
}

/// Whether Ichor sees an operation for the first time long after its creation, for example because it did not run.
/// Nobody expects any more that machines are stopped or wiped [consent-expires].
fn is_found_late(snapshot: &OperationFacts) -> bool {
    let created = snapshot.operation.metadata.creation_timestamp.as_ref();
    let is_old = created.is_some_and(|created| elapsed(created.0, snapshot.now) >= CONSENT);
    let is_untouched = snapshot.status().is_empty();
    // A shutdown that is superseded is completed without doing anything.
    is_old && is_untouched && snapshot.superseded_by.is_none() && !is_automatic(&snapshot.operation)
}

fn found_late(snapshot: &OperationFacts) -> Report {
    let text = format!(
        "Ichor could not start within {} after the operation was created, so it needs your consent again. Cancel the operation, or resume it",
        in_words(CONSENT)
    );
    let draft = snapshot.draft().failed(&text);
    draft.report(Next::OnEvent)
}

/// Returns a failure message if the operation is older than the controller, and needs a new consent.
fn unexpected_start(snapshot: &OperationFacts) -> Option<&'static str> {
    if is_automatic(&snapshot.operation) {
        return None;
    }
    earlier::operation::doubt_about_start(&snapshot.operation, snapshot.leads_since)
}

/// Returns the status of an operation that waits for a person for this reason, whatever it was doing.
pub(crate) fn interrupted(
    operation: &TalosOperation,
    why: &str,
    now: Timestamp,
) -> TalosOperationStatus {
    super::Draft::of(operation, now).failed(why).finish()
}

/// Whether an operation needs no more work.
pub fn has_ended(operation: &TalosOperation) -> bool {
    let phase = operation.status.as_ref().map(|status| status.phase);
    phase == Some(OperationPhase::Completed) && !is_requested(operation)
}

/// Whether an ended operation can be deleted. It is kept for audits until `--operation-history` has passed. One from a file is always kept: a tool
/// that applies the file would create it again, and so run it again.
pub fn is_old(operation: &TalosOperation, now: Timestamp, history: Duration) -> bool {
    let status = operation.status.as_ref();
    let is_generated = operation.metadata.generate_name.is_some();
    let is_completed = status.is_some_and(|it| it.phase == OperationPhase::Completed);
    let ended = status.and_then(|status| status.completed_at.as_ref());
    let is_late = ended.is_some_and(|ended| elapsed(ended.0, now) >= history);
    is_generated && is_completed && is_late && !is_applied(operation)
}

#[cfg(test)]
#[path = "entry_tests.rs"]
mod tests;
