//! The states of an operation that alerts report. The totals in the metrics use the same functions.

use super::State;
use crate::operations::preflight::{unaccepted, unconfirmed_claims};
use crate::operations::queue::is_scheduled;
use crate::operations::steps::pull;
use crate::operations::{Kind, is_over, manual_action, stage_titles};
use crate::{HasConditions as _, OperationExt as _};
use ichor_crds::MachineOperationPhase::{Completed, InProgress, Stopped};
use ichor_crds::conditions::WAITING;
use ichor_crds::{MachineOperationStatus, OperationPhase, TalosOperation};
use k8s_openapi::jiff::Timestamp;

/// Whether an operation waits until a person confirms a finding of its preflight.
pub fn is_unconfirmed(operation: &TalosOperation) -> bool {
    !is_over(operation)
        && (!unaccepted(operation).is_empty() || !unconfirmed_claims(operation).is_empty())
}

/// Whether an operation is paused although no step has failed, unless it waits only for a
/// maintenance window, and has not missed the last one.
pub fn is_delayed(operation: &TalosOperation) -> bool {
    paused_since(operation).is_some()
        && (!is_scheduled(operation)
            || manual_action::active_condition(operation).is_some()
            || pull::only_awaits_retry(operation))
}

/// Returns since when an operation has been paused by a person, or has waited for something that
/// time can fix. A copy has not begun, so it is not paused.
pub fn paused_since(operation: &TalosOperation) -> Option<Timestamp> {
    let waiting = operation.condition(WAITING)?;
    let is_paused = operation.phase() == Some(OperationPhase::Paused);
    is_paused.then_some(waiting.last_transition_time.0)
}

/// Returns since when the shutdown of a cluster has waited for a machine that still runs, or that
/// is still off while others are back. The time starts again with each machine that comes back.
pub fn overdue_since(operation: &TalosOperation) -> Option<Timestamp> {
    if late_machines(operation).is_empty() {
        return None;
    }
    operation
        .entries()
        .iter()
        .flat_map(|entry| [&entry.recorded_at, &entry.completed_at])
        .flatten()
        .map(|time| time.0)
        .max()
}

/// Returns the entries of the machines for which the shutdown of a cluster waits.
pub(super) fn late_machines(operation: &TalosOperation) -> Vec<&MachineOperationStatus> {
    if operation.phase() != Some(OperationPhase::ShutDown) {
        return Vec::new();
    }
    let entries = operation.entries();
    let is_any_back = entries.iter().any(|entry| entry.phase == Completed);
    entries
        .iter()
        .filter(|entry| entry.phase == InProgress || (entry.phase == Stopped && is_any_back))
        .collect()
}

/// Returns the states of an operation.
pub(super) fn states(operation: &TalosOperation) -> impl Iterator<Item = State> {
    [
        (State::StepFailed, operation.failure_reason().is_some()),
        (State::Unconfirmed, is_unconfirmed(operation)),
        (State::Delayed, is_delayed(operation)),
        (State::Upgrading, is_upgrading(operation)),
    ]
    .into_iter()
    .filter_map(|(state, applies)| applies.then_some(state))
}

/// Whether an upgrade has begun, and has not ended. A pause or a failure does not end it, because
/// the end of its alert tells the user that the upgrade is over.
fn is_upgrading(operation: &TalosOperation) -> bool {
    Kind::of(&operation.spec).version.is_some() && !is_over(operation) && has_begun(operation)
}

/// Whether an operation has made a step. Its phase and `status.startedAt` do not show that: both
/// change when it has made its plan, which may be days before its maintenance window.
fn has_begun(operation: &TalosOperation) -> bool {
    let has_made_step = operation
        .entries()
        .iter()
        .any(|entry| [InProgress, Completed].contains(&entry.phase) || entry.step.is_some());
    // Each stage starts with new entries.
    let stage = operation
        .status
        .as_ref()
        .and_then(|status| status.stage.as_deref());
    let is_in_later_stage = stage_titles(&operation.spec)
        .iter()
        .skip(1)
        .any(|(name, _)| Some(*name) == stage);
    has_made_step || is_in_later_stage
}
