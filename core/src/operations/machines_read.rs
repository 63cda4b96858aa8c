//! Says which machines the next step of an operation works on, and which it must read.

use super::kinds::{Request, Scope};
use super::reboot_policy::is_policy_reboot;
use super::steps::Step;
use super::worker_first;
use crate::OperationExt as _;
use ichor_crds::MachineOperationPhase::{Held, InProgress, Pending};
use ichor_crds::{MachineOperationStatus, TalosOperation};

/// Returns the names of the machines that the next step must read, or `None` if it must read all
/// machines of the cluster.
pub fn machines_to_read(operation: &TalosOperation) -> Option<Vec<String>> {
    if checks_all_schematics(operation)
        || replans(operation)
        || worker_first::may_reorder(operation)
    {
        return None;
    }
    worked_on(operation)
}

/// Whether the reboot policy plans its operation again, which requires all machines of the cluster.
/// The policy does so when no machine is in progress, or after a failure.
pub fn replans(operation: &TalosOperation) -> bool {
    let is_working = operation.failure_reason().is_none()
        && operation
            .entries()
            .iter()
            .any(|entry| entry.phase == InProgress && entry.failed.is_none());
    is_policy_reboot(operation) && !is_working
}

/// Whether this is a Talos upgrade in which no machine has got beyond pulling its image. At that
/// point, the upgrade checks the schematics of all its machines.
pub(super) fn checks_all_schematics(operation: &TalosOperation) -> bool {
    let is_early = |entry: &MachineOperationStatus| match entry.phase {
        Pending | Held => true,
        InProgress => entry
            .step
            .as_deref()
            .is_none_or(|step| step == Step::PullImage.id()),
        _ => false,
    };
    matches!(Request::of(&operation.spec), Request::TalosUpgrade(_))
        && operation.entries().iter().all(is_early)
}

/// Returns the names of the machines that the next step works on, or `None` for all machines of the
/// cluster.
pub fn worked_on(operation: &TalosOperation) -> Option<Vec<String>> {
    let request = Request::of(&operation.spec);
    match request.kind().scope {
        Scope::Node(node) => return Some(node.machine.iter().cloned().collect()),
        Scope::Replacement(block) => {
            return Some(vec![block.machine.clone(), block.replacement.clone()]);
        }
        Scope::Cluster(_) => {}
    }
    let entries = current_batch(operation.entries());
    let is_planned = !request.is_shutdown() && !entries.is_empty();
    is_planned.then(|| entries.iter().map(|entry| entry.name.clone()).collect())
}

/// Returns the machines that are in progress, or else those of the next batch.
pub(super) fn current_batch(entries: &[MachineOperationStatus]) -> Vec<&MachineOperationStatus> {
    let begun: Vec<_> = entries
        .iter()
        .filter(|entry| entry.phase == InProgress)
        .collect();
    if !begun.is_empty() {
        return begun;
    }
    let pending = || entries.iter().filter(|entry| entry.phase == Pending);
    let next_batch = pending().next().map(|entry| entry.batch);
    pending()
        .filter(|entry| Some(entry.batch) == next_batch)
        .collect()
}
