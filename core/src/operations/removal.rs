//! Computes the changes that an operation makes in the status of a TalosMachine.

use super::kinds::{NodeAction, Request};
use crate::HasConditions as _;
use crate::talos::address::record_address;
use ichor_crds::conditions::{COMPLETE, REMOVAL};
use ichor_crds::{
    NodeAddress, OperationPhase, TalosMachine, TalosMachineStatus, TalosOperation, condition,
};
use k8s_openapi::jiff::Timestamp;

/// Copies the progress of a removal into the machine's condition `Removal`. Returns the new status
/// of the machine, or `None` if nothing changes.
pub fn with_removal_condition(
    machine: &TalosMachine,
    operation: &TalosOperation,
    now: Timestamp,
) -> Option<TalosMachineStatus> {
    let status = operation.status.as_ref()?;
    let is_active = !matches!(
        status.phase,
        OperationPhase::Pending | OperationPhase::Completed
    );
    if !is_removal(operation) || !is_active {
        return None;
    }
    let progress = operation.condition(COMPLETE)?;
    let mut new_status = machine.status.clone().unwrap_or_default();
    let has_changed = condition(
        &mut new_status.conditions,
        REMOVAL,
        true,
        &progress.reason,
        &progress.message,
        machine.metadata.generation,
        now,
    );
    has_changed.then_some(new_status)
}

/// Returns the status of the machine with a new address. A wipe erases the configuration, and any
/// static address with it [follow-moved-machines].
pub fn with_new_address(machine: &TalosMachine, address: NodeAddress) -> TalosMachineStatus {
    let mut status = machine.status.clone().unwrap_or_default();
    record_address(&mut status, machine, address);
    status
}

/// Removes the condition `Removal` after the operation was deleted. Returns the new status of the
/// machine, or `None` if nothing changes.
pub fn without_removal_condition(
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
    changed.conditions.retain(|stored| stored.type_ != REMOVAL);
    (changed.conditions.len() != before).then_some(changed)
}

fn is_removal(operation: &TalosOperation) -> bool {
    matches!(
        Request::of(&operation.spec),
        Request::Node(NodeAction::Remove, _)
    )
}
