//! Determines what waits for an operation: its machines [one-actor-per-machine], the configurations of its cluster, and other operations.

use super::kinds::{Class, Holds, Kind, Request, Scope};
use super::reboot_policy::is_policy_reboot;
use crate::Parsed;
use crate::operations::steps::{Restore, Step};
use ichor_crds::{
    MachineOperationPhase, OperationPhase, TalosOperation, TalosOperationSpec, is_copied,
};

/// Whether the operation may affect the machine `name` of its cluster. If it cannot be read completely, it may affect any machine, unless it
/// is known to be finished or for another one [isolate-undecodable-objects].
pub fn may_act_on(operation: &Parsed<TalosOperation>, name: &str) -> bool {
    let is_for_one = Kind::of(&operation.spec).machine().is_some();
    acts_on(operation, name) || (!operation.is_complete() && !is_for_one && !is_over(operation))
}

/// Whether an unfinished operation is for the machine `name`, or in progress on it.
fn acts_on(operation: &TalosOperation, name: &str) -> bool {
    let (kind, status) = (Kind::of(&operation.spec), operation.status.as_ref());
    // A rollout or a restore that has failed lets a person repair its machine, also by a new installation.
    let has_failed = status.is_some_and(|it| it.failure_reason.is_some());
    if is_over(operation) || (has_failed && kind.has_batches()) {
        return false;
    }
    let mut entries = status.into_iter().flat_map(|it| &it.machines);
    let entry = entries.find(|it| it.name == name);
    let is_named = kind.machine() == Some(name);
    match kind.scope {
        // The new machine needs its configuration, and the old one may need a repair until it leaves.
        Scope::Replacement(_) => is_named && (entry.is_some() || !has_failed),
        Scope::Node(_) | Scope::Cluster(_) => {
            is_named || entry.is_some_and(|it| it.phase == MachineOperationPhase::InProgress)
        }
    }
}

/// Whether no machine of the operation's cluster may get a configuration.
pub fn holds_configurations(operation: &TalosOperation) -> bool {
    let phase = operation.status.as_ref().map(|it| it.phase);
    match Kind::of(&operation.spec).holds {
        Holds::OwnMachines => false,
        Holds::Cluster => phase == Some(OperationPhase::InProgress) && !is_copied(operation),
        Holds::RestoredCluster => is_restoring(operation) && awaits_endpoint(operation).is_none(),
    }
}

/// Returns the machine on which a restore has started etcd, while it waits for the endpoint. Only a change of this machine can repair a VIP
/// [endpoint-survives].
pub fn awaits_endpoint(operation: &TalosOperation) -> Option<&str> {
    let status = operation
        .status
        .as_ref()
        .filter(|_| is_restoring(operation))?;
    let step = Step::Restore(Restore::Mark).id();
    let mut entries = status.machines.iter();
    let entry = entries.find(|it| it.step.as_deref() == Some(step))?;
    Some(&entry.name)
}

/// Whether a restore has checked its machines, and is neither completed nor failed. Until then, a new control plane may get its configuration.
pub fn is_restoring(operation: &TalosOperation) -> bool {
    let status = operation
        .status
        .as_ref()
        .filter(|it| it.failure_reason.is_none());
    let stage = status.and_then(|it| it.stage.as_deref());
    Kind::of(&operation.spec).class == Class::Restore
        && stage.is_some_and(|it| it != "check")
        && !is_over(operation)
}

/// Whether the operation does nothing any more: it is completed, or a copy [copies-start-nothing].
pub fn is_over(operation: &TalosOperation) -> bool {
    is_completed(operation) || is_copied(operation)
}

/// Whether a new operation does not wait for `other`, because that has failed or waits.
pub fn lets_pass(other: &TalosOperation, new: &TalosOperationSpec) -> bool {
    let is_paused = other
        .status
        .as_ref()
        .is_some_and(|it| it.phase == OperationPhase::Paused);
    let are_rotations = [new, &other.spec]
        .iter()
        .all(|it| Request::of(it).rotation().is_some());
    is_paused
        && !are_rotations
        && (is_policy_reboot(other) || Kind::of(new).passes(Kind::of(&other.spec)))
}

fn is_completed(operation: &TalosOperation) -> bool {
    let status = operation.status.as_ref();
    status.is_some_and(|status| status.phase == OperationPhase::Completed)
}

/// Returns the names of the machines that the operation acts on, as far as they are known.
pub fn machines_of(operation: &TalosOperation) -> Vec<String> {
    let named = match Kind::of(&operation.spec).scope {
        Scope::Node(node) => node.machine.as_ref(),
        Scope::Replacement(block) => Some(&block.replacement),
        Scope::Cluster(_) => None,
    };
    let entries = operation.status.iter().flat_map(|it| &it.machines);
    let listed = entries.map(|it| &it.name);
    named.into_iter().chain(listed).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::COPIED;
    use serde_json::json;

    #[test]
    fn a_copy_affects_no_machine() {
        for (annotations, acts) in [(json!({}), true), (json!({COPIED: "true"}), false)] {
            let operation = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
                "metadata": {"name": "operation-1", "annotations": annotations},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "worker-7", "machine": "a"}},
            });
            let operation = Parsed::read(&operation).expect("an operation");
            assert_eq!(may_act_on(&operation, "a"), acts);
        }
    }
}
