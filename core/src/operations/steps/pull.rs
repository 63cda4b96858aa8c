//! Repeats a pull that has failed before the cordon [a-failed-pull-waits].
//!
//! The machine goes back to `Pending`, and keeps the name of its step. So it is free for patches and repairs, and each attempt waits for a
//! maintenance window like a new batch. An attempt needs no lock, because it changes nothing.

use super::declaration::Lock;
use super::task::{Progress, State, Task};
use crate::common::time::elapsed;
use crate::talos::halt::Halt;
use ichor_crds::conditions::{PULL_KEEPS_FAILING, operation::PULL_FAILED, reclaim::NOT_READY};
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, TalosOperation, TalosOperationStatus,
};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Time after which the operation of a person starts no attempt [consent-expires]. That of a policy goes on, and asks for a person.
const PATIENCE: Duration = Duration::from_mins(5);

/// Whether a machine waits for another attempt.
pub fn is_repeated(entry: &MachineOperationStatus) -> bool {
    entry.phase == MachineOperationPhase::Pending && entry.step.is_some()
}

/// Whether a machine of the operation waits for another attempt, and none is in progress.
pub fn is_awaited(operation: &TalosOperation) -> bool {
    let entries = || operation.status.iter().flat_map(|status| &status.machines);
    entries().any(is_repeated)
        && entries().all(|entry| entry.phase != MachineOperationPhase::InProgress)
}

/// Returns the error of a pull that has failed for so long that a person must look, also while its next attempt waits for a window.
pub fn lasting_failure(operation: &TalosOperation) -> Option<&str> {
    let mut conditions = operation.status.as_ref()?.conditions.iter();
    let failure = conditions.find(|condition| condition.type_ == PULL_KEEPS_FAILING)?;
    Some(&failure.message)
}

/// Whether the attempts of a machine have failed for that long.
pub(in crate::operations) fn has_lasted(entry: &MachineOperationStatus, now: Timestamp) -> bool {
    is_repeated(entry)
        && entry
            .started_at
            .as_ref()
            .is_some_and(|first| elapsed(first.0, now) >= PATIENCE)
}

/// Returns the time limit of an attempt that holds the lock, and what follows it. Up to v1.13, Talos itself repeats a failed pull for 20 minutes
/// before it answers. The next attempt holds nothing, so it may take that long.
pub fn limit(task: &Task) -> Option<(Duration, Halt)> {
    let text = "the pull has not ended within two minutes. The registry may be slow or down";
    (is_untouched(&task.entry) && !is_repeated(&task.entry))
        .then(|| (Duration::from_mins(2), Halt::wait(NOT_READY, text)))
}

fn is_untouched(entry: &MachineOperationStatus) -> bool {
    entry.cordoned.is_none() && entry.recorded_request.is_none()
}

/// Updates the status of an operation that waits for this reason.
pub(in crate::operations) fn note_wait(status: &mut TalosOperationStatus, reason: &str) {
    if reason != PULL_FAILED {
        // A pause or a closed window is no time in which Ichor has tried.
        for entry in status
            .machines
            .iter_mut()
            .filter(|entry| is_repeated(entry))
        {
            entry.started_at = None;
        }
    } else if status.machines.iter().all(|entry| {
        matches!(
            entry.phase,
            MachineOperationPhase::Pending | MachineOperationPhase::Held
        )
    }) {
        // The pull may work only next week, and the upgrade then needs a new snapshot.
        status.snapshot = None;
    }
}

pub(super) fn lock(task: &Task) -> Lock {
    if is_repeated(&task.entry) {
        Lock::Unneeded
    } else {
        Lock::Required
    }
}

/// Returns the failure that takes the place of the next attempt.
pub(in crate::operations) fn given_up<F>(task: &Task) -> Option<Progress<F>> {
    if task.terms.is_unasked || !has_lasted(&task.entry, task.now) {
        return None;
    }
    let why = task.entry.message.as_deref().unwrap_or_default();
    let halt = Halt::Fail(format!("Ichor has tried for five minutes, but {why}"));
    Some(task.in_progress(State::Halted(halt)))
}

/// Decides what follows a failed attempt.
pub(in crate::operations) fn failed<F>(task: &Task, halt: Halt) -> Progress<F> {
    match halt {
        Halt::Fail(_) => task.in_progress(State::Halted(halt)),
        Halt::Wait(wait) if is_untouched(&task.entry) => {
            let mut progress =
                task.in_progress(State::Halted(Halt::wait(PULL_FAILED, wait.message)));
            progress.entry.phase = MachineOperationPhase::Pending;
            progress.entry.was_healthy = None;
            progress
        }
        // A drained Node must not wait without a limit.
        Halt::Wait(wait) => task.halted(Halt::wait(NOT_READY, wait.message)),
    }
}

/// Lets a machine begin anew, with all checks, which may be days old.
pub(in crate::operations) fn forget(entry: &mut MachineOperationStatus) {
    if is_repeated(entry) {
        entry.step = None;
        entry.image = None;
        entry.message = None;
        entry.started_at = None;
    }
}
