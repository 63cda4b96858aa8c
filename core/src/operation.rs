//! Determines whether an operation is in progress on a machine [one-actor-per-machine].

use crate::Parsed;
use crate::procedure::{Restore, Step};
use ichor_crds::{
    MachineOperationPhase, OperationPhase, TalosOperation, TalosOperationSpec, is_copied,
};

/// Whether the operation may affect the machine `name` of its cluster. If it cannot be read completely, it may affect any machine, unless it
/// is known to be finished or for another one [isolate-undecodable-objects].
pub fn may_act_on(operation: &Parsed<TalosOperation>, name: &str) -> bool {
    let spec = &operation.spec;
    let is_for_one = spec
        .node
        .as_ref()
        .is_some_and(|node| node.machine.is_some())
        || spec.replace_control_plane.is_some();
    acts_on(operation, name) || (!operation.is_complete() && !is_for_one && !is_over(operation))
}

/// Whether an unfinished operation is for the machine `name`, or in progress on it.
fn acts_on(operation: &TalosOperation, name: &str) -> bool {
    let status = operation.status.as_ref();
    // A rollout or a restore that has failed lets a person repair its machine, also by a new installation.
    let has_failed = status.is_some_and(|it| it.failure_reason.is_some());
    if is_over(operation)
        || (has_failed && (operation.spec.is_rollout() || operation.spec.etcd_restore.is_some()))
    {
        return false;
    }
    let spec = &operation.spec;
    let node = spec.node.as_ref().and_then(|node| node.machine.as_deref());
    let replaced = spec
        .replace_control_plane
        .as_ref()
        .map(|block| block.machine.as_str());
    if replaced.is_some() {
        // The new machine needs its configuration, and the old one may need a repair until it leaves.
        let has_begun = status
            .iter()
            .flat_map(|it| &it.machines)
            .any(|it| it.name == name);
        return replaced == Some(name) && (has_begun || !has_failed);
    }
    let mut machines = status.into_iter().flat_map(|status| &status.machines);
    node == Some(name)
        || machines.any(|one| one.name == name && one.phase == MachineOperationPhase::InProgress)
}

/// Whether no machine of the operation's cluster may get a configuration. A change would restart components beside those that are upgraded, and
/// a new machine would join with the old version.
pub fn holds_configurations(operation: &TalosOperation) -> bool {
    let is_working = operation
        .status
        .as_ref()
        .is_some_and(|it| it.phase == OperationPhase::InProgress);
    (operation.spec.kubernetes_upgrade.is_some() && is_working && !is_copied(operation))
        || (is_restoring(operation) && awaits_endpoint(operation).is_none())
}

/// Returns the machine on which a restore has started etcd, while it waits for the endpoint. Only a change of this machine can repair a VIP
/// [endpoint-survives].
pub fn awaits_endpoint(operation: &TalosOperation) -> Option<&str> {
    let status = operation
        .status
        .as_ref()
        .filter(|_| is_restoring(operation))?;
    let step = Step::Restore(Restore::Mark).name();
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
    operation.spec.etcd_restore.is_some()
        && stage.is_some_and(|it| it != "check")
        && !is_over(operation)
}

/// Whether the operation does nothing any more: it is completed, or a copy [copies-start-nothing].
pub fn is_over(operation: &TalosOperation) -> bool {
    is_completed(operation) || is_copied(operation)
}

/// Whether a new operation does not wait for `other`, because that has failed or waits. A rollout, a replacement or a restore never blocks its own
/// repair, and nothing that is paused blocks a restore.
pub fn lets_pass(other: &TalosOperation, new: &TalosOperationSpec) -> bool {
    let is_paused = other
        .status
        .as_ref()
        .is_some_and(|it| it.phase == OperationPhase::Paused);
    let is_restore = other.spec.etcd_restore.is_some();
    let may_pass = if new.etcd_restore.is_some() {
        !is_restore && other.spec.kind != ichor_crds::OperationKind::Shutdown
    } else {
        other.spec.is_rollout() || other.spec.replace_control_plane.is_some() || is_restore
    };
    may_pass && is_paused && !new.is_rollout()
}

fn is_completed(operation: &TalosOperation) -> bool {
    let status = operation.status.as_ref();
    status.is_some_and(|status| status.phase == OperationPhase::Completed)
}

/// Returns the names of the machines that the operation acts on, as far as they are known.
pub fn machines_of(operation: &TalosOperation) -> Vec<String> {
    let (spec, status) = (&operation.spec, operation.status.as_ref());
    let node = spec.node.as_ref().and_then(|node| node.machine.clone());
    let listed = status.into_iter().flat_map(|status| &status.machines);
    let listed = listed.map(|machine| machine.name.clone());
    let new = spec
        .replace_control_plane
        .as_ref()
        .map(|it| it.replacement.clone());
    node.into_iter().chain(new).chain(listed).collect()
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
