//! Repeats an image pull that has failed before the Node was cordoned [a-failed-pull-waits].
//!
//! The machine goes back to the phase `Pending`, but its entry keeps the name of the step. While
//! the machine is pending, patches and repairs can reach it, and each new attempt waits for a
//! maintenance window like a new batch. A repeated attempt needs no disruption lock, because a pull
//! does not disrupt the machine.

use super::declaration::Lock;
use super::task::{Progress, State, Task};
use crate::common::time::elapsed;
use crate::talos::halt::Halt;
use crate::{HasConditions as _, OperationExt as _};
use ichor_crds::conditions::{PULL_KEEPS_FAILING, operation::PULL_FAILED, reclaim::NOT_READY};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, TalosOperation, TalosOperationStatus,
};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// How long a pull may keep failing. After this time, an operation that a user created fails
/// [consent-expires]. An operation that a policy created keeps trying, and its status asks for
/// attention.
const RETRY_PERIOD: Duration = Duration::from_mins(5);

/// How long the first attempt of a pull may take.
const FIRST_ATTEMPT_LIMIT: Duration = Duration::from_mins(2);

/// Whether a machine waits for another attempt of a failed pull.
pub fn awaits_retry(entry: &MachineOperationStatus) -> bool {
    entry.phase == MachineOperationPhase::Pending && entry.step.is_some()
}

/// Whether the operation only waits to repeat a pull: one of its machines waits for another
/// attempt, and no machine is in progress.
pub(crate) fn only_awaits_retry(operation: &TalosOperation) -> bool {
    let entries = operation.entries();
    entries.iter().any(awaits_retry)
        && entries
            .iter()
            .all(|entry| entry.phase != MachineOperationPhase::InProgress)
}

/// Returns the error of a pull that has failed for so long that it needs the user's attention. The
/// error stays available while the next attempt waits for a maintenance window.
pub(crate) fn lasting_failure(operation: &TalosOperation) -> Option<&str> {
    let failure = operation.condition(PULL_KEEPS_FAILING)?;
    Some(&failure.message)
}

/// Whether the pull of a machine has been failing for at least `RETRY_PERIOD`.
pub(in crate::operations) fn has_failed_too_long(
    entry: &MachineOperationStatus,
    now: Timestamp,
) -> bool {
    awaits_retry(entry)
        && entry
            .started_at
            .as_ref()
            .is_some_and(|started_at| elapsed(started_at.0, now) >= RETRY_PERIOD)
}

/// Returns the time limit of a first attempt, and the wait to report if the limit is exceeded.
///
/// Up to v1.13, Talos itself retries a failed pull for 20 minutes before it responds. The first
/// attempt holds the disruption lock, so it is cut short. A repeated attempt holds no lock and has
/// no such limit. Neither has a pull on a machine that is already cordoned or has a recorded call.
pub fn first_attempt_limit(task: &Task) -> Option<(Duration, Halt)> {
    if !is_untouched(&task.entry) || awaits_retry(&task.entry) {
        return None;
    }
    let text = "the pull has not ended within two minutes. The registry may be slow or down";
    Some((FIRST_ATTEMPT_LIMIT, Halt::wait(NOT_READY, text)))
}

/// Whether the operation has neither cordoned the machine nor recorded a call to it.
fn is_untouched(entry: &MachineOperationStatus) -> bool {
    entry.cordoned.is_none() && entry.recorded_request.is_none()
}

/// Clears the parts of an operation's status that would become outdated while the operation waits
/// for `reason`: the time since which a pull has been failing, or the etcd snapshot.
pub(in crate::operations) fn clear_outdated_status(
    status: &mut TalosOperationStatus,
    reason: &str,
) {
    let is_idle = |entry: &MachineOperationStatus| {
        matches!(
            entry.phase,
            MachineOperationPhase::Pending | MachineOperationPhase::Held
        )
    };
    if reason != PULL_FAILED {
        // Ichor makes no attempts while the operation is paused or the window is closed. Restart
        // the clock, so that this time does not count as time in which the pull has failed.
        for entry in status
            .machines
            .iter_mut()
            .filter(|entry| awaits_retry(entry))
        {
            entry.started_at = None;
        }
    } else if status.machines.iter().all(is_idle) {
        // The pull may succeed only days later. Forget the etcd snapshot, so that the upgrade takes
        // a new one then.
        status.snapshot = None;
    }
}

/// Returns whether a step that pulls images needs the disruption lock.
pub(super) fn lock(task: &Task) -> Lock {
    if awaits_retry(&task.entry) {
        Lock::Unneeded
    } else {
        Lock::Required
    }
}

/// Returns a failure if a user's operation has retried the pull for too long. `None` means that the
/// next attempt may start.
pub(in crate::operations) fn fail_if_retried_too_long<F>(task: &Task) -> Option<Progress<F>> {
    if task.terms.is_automatic || !has_failed_too_long(&task.entry, task.now) {
        return None;
    }
    let why = task.entry.message.as_deref().unwrap_or_default();
    let halt = Halt::Fail(format!("Ichor has tried for five minutes, but {why}"));
    Some(task.in_progress(State::Halted(halt)))
}

/// Returns the progress after a failed attempt. After a temporary error, a machine that is still
/// untouched goes back to `Pending`.
pub(in crate::operations) fn after_failure<F>(task: &Task, halt: Halt) -> Progress<F> {
    match halt {
        Halt::Fail(_) => task.in_progress(State::Halted(halt)),
        Halt::Wait(wait) if is_untouched(&task.entry) => {
            let mut progress =
                task.in_progress(State::Halted(Halt::wait(PULL_FAILED, wait.message)));
            progress.entry.phase = MachineOperationPhase::Pending;
            progress.entry.was_healthy = None;
            progress
        }
        // The Node may already be drained, and must not stay so forever. A wait for `NOT_READY` has
        // a time limit, unlike a wait for `PULL_FAILED`.
        Halt::Wait(wait) => task.halted(Halt::wait(NOT_READY, wait.message)),
    }
}

/// Resets the entry of a machine that waits for another attempt. The machine then starts its steps
/// from the beginning and repeats all checks, whose results may be days old.
pub(in crate::operations) fn restart_steps(entry: &mut MachineOperationStatus) {
    if awaits_retry(entry) {
        entry.step = None;
        entry.image = None;
        entry.message = None;
        entry.started_at = None;
    }
}
