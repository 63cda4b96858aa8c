//! The changes that an operation makes in the status of its machine.

use super::kinds::{NodeAction, Request};
use crate::talos::address::record_address;
use ichor_crds::conditions::{COMPLETE, REMOVAL};
use ichor_crds::{
    NodeAddress, OperationPhase, TalosMachine, TalosMachineStatus, TalosOperation, condition,
};
use k8s_openapi::jiff::Timestamp;

/// Returns the status of a machine with the progress of its removal as the condition `Removal`; `None` if it does not change.
pub fn removal(
    machine: &TalosMachine,
    operation: &TalosOperation,
    now: Timestamp,
) -> Option<TalosMachineStatus> {
    let status = operation.status.as_ref()?;
    let is_active = !matches!(
        status.phase,
        OperationPhase::Pending | OperationPhase::Completed
    );
    let is_reported = is_removal(operation) && is_active;
    let mut conditions = status.conditions.iter().filter(|_| is_reported);
    let progress = conditions.find(|one| one.type_ == COMPLETE)?;
    let (reason, message) = (&progress.reason, &progress.message);
    let generation = machine.metadata.generation;
    let mut changed = machine.status.clone().unwrap_or_default();
    let all = &mut changed.conditions;
    condition(all, REMOVAL, true, reason, message, generation, now).then_some(changed)
}

/// Returns the status of the machine with another address. After a wipe, it has no longer the address in its configuration
/// [follow-moved-machines].
pub fn moved(machine: &TalosMachine, address: NodeAddress) -> TalosMachineStatus {
    let mut status = machine.status.clone().unwrap_or_default();
    record_address(&mut status, machine, address);
    status
}

/// Returns the status of a machine without the condition `Removal`, after its operation was deleted.
pub fn without_removal(
    machine: &TalosMachine,
    operation: &TalosOperation,
) -> Option<TalosMachineStatus> {
    // A removal also writes the condition if it waits or fails before its first step.
    let status = operation.status.as_ref()?;
    let has_written = status.phase == OperationPhase::Paused || !status.machines.is_empty();
    if !is_removal(operation) || !has_written {
        return None;
    }
    let mut changed = machine.status.clone()?;
    let before = changed.conditions.len();
    changed.conditions.retain(|one| one.type_ != REMOVAL);
    (changed.conditions.len() != before).then_some(changed)
}

fn is_removal(operation: &TalosOperation) -> bool {
    matches!(
        Request::of(&operation.spec),
        Request::Node(NodeAction::Remove, _)
    )
}
