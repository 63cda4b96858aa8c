//! Asks the reconciler of a machine to stage its pending change, just before the reboot
//! [send-with-reboot].
//!
//! The request is in the entry of the machine, and the response in `status.delivery` of the
//! TalosMachine. Any wait or failure of the operation ends the request, and with it the stage.

use crate::MachineExt as _;
use crate::common::text::{LINE_MAX, shorten};
use crate::common::time::elapsed;
use crate::last_change::{
    has_pending_change, is_trying, pending_change_id, pending_hash, staged_record,
};
use crate::operations::steps::Step;
use crate::operations::steps::error::StepError;
use crate::operations::steps::task::{Progress, State, Task};
use ichor_crds::conditions::machine::{CHANGE_PENDING, PAUSED};
use ichor_crds::{
    Delivery, DeliveryOutcome, DeliveryRequest, MachineOperationStatus, StagePurpose,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Maximum number of machines whose objects one reconcile renders again. A reading is good for only a few
/// seconds, so the checks of further machines would be in vain.
const LIVE_CHECKS_MAX: usize = 16;

/// The note on a skipped machine whose change was reverted or has arrived otherwise.
pub(crate) const NO_LONGER_NEEDED: &str = "it needs no reboot any more";

pub(crate) const STAGING: &str = "Ichor stages the pending change";

/// Returns the progress to store until the machine may reboot. `None` means that it may.
pub(super) fn interim_progress<F>(
    task: &Task,
    boot_id: &str,
) -> Result<Option<Progress<F>>, StepError> {
    if !needs_request(task) {
        return Ok(None);
    }
    let Some(request) = &task.entry.delivery_request else {
        let mut progress = task.watching(STAGING);
        progress.entry.delivery_request = Some(DeliveryRequest {
            id: task.terms.delivery_id.clone(),
            since: Time(task.now),
        });
        return Ok(Some(progress));
    };
    let cause = response(task).and_then(|response| response.message.as_deref());
    match response(task).map(|response| response.outcome) {
        Some(DeliveryOutcome::Staged) => {
            let staged_on =
                staged_record(&task.machine).and_then(|staged| staged.boot_id.as_deref());
            if staged_on == Some(boot_id) {
                Ok(None)
            } else {
                let text = "the machine has rebooted since its change was staged";
                Err(StepError::wait(CHANGE_PENDING, text))
            }
        }
        // The machine is still due, or the policy would have skipped it. It would be drained again at once.
        Some(DeliveryOutcome::Without) if task.terms.policy_reboot.is_some() => {
            Err(StepError::fail(not_staged(cause)))
        }
        Some(DeliveryOutcome::Without) if task.terms.only_required => Ok(Some(skip(task, cause))),
        Some(DeliveryOutcome::Without) => Ok(None),
        Some(DeliveryOutcome::Waiting) | None => {
            // A claim needs a person after `overdue`, and the response then changes by itself.
            if elapsed(request.since.0, task.now) >= 2 * task.limits.overdue {
                return Err(StepError::fail(not_staged(cause)));
            }
            Ok(Some(task.watching(cause.unwrap_or(STAGING))))
        }
    }
}

/// Waits for the end of a pause that keeps Ichor from confirming or withdrawing a staged configuration.
pub(super) fn require_unpaused(task: &Task) -> Result<(), StepError> {
    let has_open_stage = staged_record(&task.machine)
        .is_some_and(|staged| staged.purpose != Some(StagePurpose::Repair))
        && !has_outcome(task, DeliveryOutcome::Staged);
    if task.reboots() && task.terms.is_paused && has_open_stage {
        let text = "the machine has a staged configuration, and it or its cluster is paused";
        return Err(StepError::wait(PAUSED, text));
    }
    Ok(())
}

/// Whether the machine has a change that may need the reboot, or has had one at the preflight checks.
/// A machine in try mode cannot respond, and a person may reboot it in order to end the try.
fn needs_request(task: &Task) -> bool {
    let machine = &task.machine;
    let may_have_change = task.entry.delivery_request.is_some()
        || task.entry.change.is_some()
        || has_pending_change(machine)
        || staged_record(machine).is_some()
        || (machine.config_hash().is_some() && machine.config_hash() != machine.applied_hash());
    may_have_change && !is_trying(machine)
}

/// Returns the response to the request in the entry of a task.
fn response(task: &Task) -> Option<&Delivery> {
    let request = task.entry.delivery_request.as_ref()?;
    let delivery = task.machine.status.as_ref()?.delivery.as_deref()?;
    (delivery.request == request.id).then_some(delivery)
}

fn has_outcome(task: &Task, outcome: DeliveryOutcome) -> bool {
    response(task).is_some_and(|response| response.outcome == outcome)
}

/// Whether the objects must be rendered once more before the call, because the status of the machine may
/// lag seconds behind a revert [read-live-before-acting]. A repair stays staged whatever the objects
/// say, and a person may always boot it.
pub(super) fn needs_live_check(task: &Task) -> bool {
    let purpose = staged_record(&task.machine).and_then(|staged| staged.purpose);
    has_outcome(task, DeliveryOutcome::Staged)
        && (task.terms.policy_reboot.is_some() || purpose == Some(StagePurpose::Reboot))
}

/// Leaves the live checks beyond [`LIVE_CHECKS_MAX`] to later reconciles.
pub(crate) fn limit_live_checks(tasks: &mut Vec<Task>) {
    let mut checks = 0;
    tasks.retain(|task| {
        checks += usize::from(needs_live_check(task));
        checks <= LIVE_CHECKS_MAX || !needs_live_check(task)
    });
}

/// Whether the machine is about to boot another configuration than the preflight checks have judged.
pub fn boots_unchecked_configuration(task: &Task) -> bool {
    if has_outcome(task, DeliveryOutcome::Staged) {
        return staged_change(task) != task.entry.change.as_ref();
    }
    has_outcome(task, DeliveryOutcome::Without) && !task.terms.only_required
}

fn staged_change(task: &Task) -> Option<&String> {
    let staged = staged_record(&task.machine)?;
    let is_pending = pending_hash(&task.machine) == Some(&staged.config_hash);
    pending_change_id(&task.machine)
        .filter(|_| is_pending)
        .or(staged.change.as_ref())
}

/// Notes what the recorded reboot activates, and ends the request.
pub(super) fn note_outcome(task: &Task, entry: &mut MachineOperationStatus) {
    entry.delivery_request = None;
    if has_outcome(task, DeliveryOutcome::Staged) {
        entry.change = staged_change(task).cloned();
        entry.skipped_change = None;
    } else {
        let cause = response(task).and_then(|response| response.message.as_deref());
        entry.change = None;
        entry.skipped_change = cause
            .filter(|_| has_pending_change(&task.machine))
            .map(|cause| shorten(cause, LINE_MAX));
    }
}

/// Returns the progress that only uncordons the machine.
fn skip<F>(task: &Task, cause: Option<&str>) -> Progress<F> {
    let mut entry = task.entry_at(Step::Uncordon.id(), Some(&skip_reason(cause)));
    entry.recorded_request = None;
    Progress {
        entry,
        state: State::Advanced,
    }
}

/// Says why a reboot of only the machines that require one leaves out a machine. `blocker` is what keeps
/// its pending change from it, if it has one.
pub fn skip_reason(blocker: Option<&str>) -> String {
    match blocker {
        Some(cause) => format!("skipped, because its change is held: {cause}"),
        None => NO_LONGER_NEEDED.to_owned(),
    }
}

fn not_staged(cause: Option<&str>) -> String {
    let cause = cause.unwrap_or("ichor machine show says why");
    format!("its pending change was not staged: {cause}")
}
