//! The changes that an operation makes in the status of its machine.

use crate::machines::record_address;
use ichor_crds::conditions::{COMPLETE, REMOVAL};
use ichor_crds::{
    NodeAddress, OperationKind, OperationPhase, TalosMachine, TalosMachineStatus, TalosOperation,
    condition,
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
    let is_removal = operation.spec.kind == OperationKind::Remove && is_active;
    let mut conditions = status.conditions.iter().filter(|_| is_removal);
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
    if operation.spec.kind != OperationKind::Remove || !has_written {
        return None;
    }
    let mut changed = machine.status.clone()?;
    let before = changed.conditions.len();
    changed.conditions.retain(|one| one.type_ != REMOVAL);
    (changed.conditions.len() != before).then_some(changed)
}
