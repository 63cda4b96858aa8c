//! Determines what has to wait for an operation: its machines [one-actor-per-machine],
//! configuration changes in its cluster, and other operations.

use super::kinds::{Class, Holds, Kind, Request, Scope};
use super::preflight::is_held;
use super::reboot_policy::is_policy_reboot;
use crate::operations::steps::{Step, pull};
use crate::{OperationExt as _, Parsed};
use ichor_crds::{
    MachineOperationPhase, OperationPhase, TalosOperation, TalosOperationSpec, is_copied,
};

/// Whether the operation may affect the machine `name` of its cluster.
///
/// An operation that cannot be decoded completely may affect any machine, unless it is known to be
/// finished or to name another machine [isolate-undecodable-objects].
pub fn may_act_on(operation: &Parsed<TalosOperation>, name: &str) -> bool {
    let names_machine = Kind::of(&operation.spec).machine().is_some();
    acts_on(operation, name) || (!operation.is_complete() && !names_machine && !is_over(operation))
}

/// Whether an unfinished operation is for the machine `name`, or in progress on it.
fn acts_on(operation: &TalosOperation, name: &str) -> bool {
    let kind = Kind::of(&operation.spec);
    let has_failed = operation.failure_reason().is_some();
    // An operation that a preflight check holds releases its machines, so that a person can repair
    // or reinstall them. So does a failed rollout or restore. A failed update of the manifests
    // releases its control plane, because the corrected manifests come from the configuration of
    // that machine.
    let allows_repair =
        kind.has_batches() || matches!(Request::of(&operation.spec), Request::ApplyManifests(_));
    if is_over(operation) || is_held(operation) || (has_failed && allows_repair) {
        return false;
    }
    let entry = operation.entries().iter().find(|entry| entry.name == name);
    let is_named = kind.machine() == Some(name);
    match kind.scope {
        // A replacement never blocks the new machine, which needs its configuration. After a
        // failure, it also releases the old machine for a repair, unless its removal has begun.
        Scope::Replacement(_) => is_named && (entry.is_some() || !has_failed),
        Scope::Node(_) | Scope::Cluster(_) => {
            is_named || entry.is_some_and(|entry| entry.phase == MachineOperationPhase::InProgress)
        }
    }
}

/// Whether the operation blocks configuration changes for all machines of its cluster.
pub fn holds_configurations(operation: &TalosOperation) -> bool {
    let phase = operation.phase();
    match Kind::of(&operation.spec).holds {
        Holds::OwnMachines => false,
        Holds::Cluster => phase == Some(OperationPhase::InProgress) && !is_copied(operation),
        Holds::RestoredCluster => is_restoring(operation) && awaits_endpoint(operation).is_none(),
    }
}

/// Returns the machine on which a restore has started etcd, while the restore waits for the
/// cluster's endpoint. Only a configuration change on that machine can repair a VIP
/// [endpoint-survives].
pub fn awaits_endpoint(operation: &TalosOperation) -> Option<&str> {
    if !is_restoring(operation) {
        return None;
    }
    let step = Step::MarkRestore.id();
    let entry = operation
        .entries()
        .iter()
        .find(|entry| entry.step.as_deref() == Some(step))?;
    Some(&entry.name)
}

/// Whether a restore is past the stage `check`, and has neither completed nor failed. During the
/// check, a new control plane may still get its configuration.
pub fn is_restoring(operation: &TalosOperation) -> bool {
    let stage = operation
        .status
        .as_ref()
        .and_then(|status| status.stage.as_deref());
    Kind::of(&operation.spec).class == Class::Restore
        && stage.is_some_and(|stage| stage != "check")
        && operation.failure_reason().is_none()
        && !is_over(operation)
}

/// Whether the operation does nothing any more: it is completed, or a copy [copies-start-nothing].
pub fn is_over(operation: &TalosOperation) -> bool {
    operation.phase() == Some(OperationPhase::Completed) || is_copied(operation)
}

/// Returns the operation that installs or upgrades Cilium, if there is one that has not ended.
pub fn unfinished_cilium_upgrade<'a>(
    operations: &[&'a TalosOperation],
) -> Option<&'a TalosOperation> {
    let is_for_cilium = |operation: &TalosOperation| {
        matches!(Request::of(&operation.spec), Request::CiliumUpgrade(_))
    };
    operations
        .iter()
        .copied()
        .find(|operation| is_for_cilium(operation) && !is_over(operation))
}

/// Whether a new operation has to wait for `other`, which belongs to the same cluster.
pub fn waits_for(new: &TalosOperationSpec, other: &TalosOperation) -> bool {
    if is_over(other) {
        return false;
    }
    if !Request::of(new).is_shutdown() {
        let are_rotations = [new, &other.spec]
            .iter()
            .all(|spec| Request::of(spec).rotation().is_some());
        return are_rotations || holds_back(other, Kind::of(new).passing_class());
    }
    if Request::of(new).has_deadline() {
        return false;
    }
    // "A shutdown is blocked only by another shutdown that has already recorded a machine"
    // (record 0067, decision 3).
    let has_recorded = !other.entries().is_empty();
    Request::of(&other.spec).is_shutdown() && has_recorded
}

/// Whether a new operation of this class has to wait for `other`. Some classes may start while
/// `other` is in the phase `Paused`, that is, while it has failed or is waiting.
pub fn holds_back(other: &TalosOperation, class: Class) -> bool {
    let is_paused = other.phase() == Some(OperationPhase::Paused);
    let passed_by: &[Class] = if is_held(other) || pull::only_awaits_retry(other) {
        &[Class::Direct, Class::Restore]
    } else {
        Kind::of(&other.spec).passed_by
    };
    let lets_pass = is_paused && (is_policy_reboot(other) || passed_by.contains(&class));
    !is_over(other) && !lets_pass
}

/// Returns the names of the machines that the operation acts on, as far as they are known.
pub fn machines_of(operation: &TalosOperation) -> Vec<String> {
    let named = match Kind::of(&operation.spec).scope {
        Scope::Node(node) => node.machine.as_ref(),
        Scope::Replacement(block) => Some(&block.replacement),
        Scope::Cluster(_) => None,
    };
    let listed = operation.entries().iter().map(|entry| &entry.name);
    named.into_iter().chain(listed).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::COPIED;
    use serde_json::json;

    #[test]
    #[rustfmt::skip]
    fn record_0067_a_shutdown_waits_only_for_a_shutdown_that_has_recorded_a_machine() {
        let reboot = json!({"kind": "reboot", "node": {"name": "a"}});
        let rollout = json!({"kind": "reboot", "rollingReboot": {}});
        let shutdown = json!({"kind": "shutdown"});
        let begun = |phase| json!({"phase": phase, "machines": [{"name": "a"}]});
        // Columns: the new request, the other request and its status, and whether the new one
        // waits.
        for (new, other, status, want) in [
            (&reboot, &shutdown, json!(null), true),
            (&reboot, &shutdown, begun("Completed"), false),
            (&reboot, &rollout, begun("InProgress"), true),
            (&reboot, &rollout, begun("Paused"), false),
            (&rollout, &rollout, begun("Paused"), true),
            (&shutdown, &rollout, begun("InProgress"), false),
            (&shutdown, &shutdown, json!({"phase": "Paused"}), false),
            (&shutdown, &shutdown, begun("InProgress"), true),
            (&shutdown, &shutdown, begun("Completed"), false),
        ] {
            let spec = |spec: &serde_json::Value| {
                let mut spec = spec.clone();
                spec["clusterRef"] = json!({"name": "prod"});
                serde_json::from_value(spec).expect("a spec")
            };
            let mut operation = TalosOperation::new("other", spec(other));
            operation.status = serde_json::from_value(status.clone()).expect("a status");
            assert_eq!(waits_for(&spec(new), &operation), want, "{new} {other} {status}");
        }
    }

    #[test]
    fn failed_manifests_hold_neither_a_revert_nor_their_correction() {
        let correction = TalosOperationSpec::new("prod", ichor_crds::OperationKind::ApplyManifests);
        let upgrade = json!({"clusterRef": {"name": "prod"}, "kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.36.1"}});
        for spec in [
            correction.clone(),
            serde_json::from_value(upgrade).expect("a spec"),
        ] {
            let mut operation = TalosOperation::new("other", spec);
            for (phase, failure) in [("InProgress", None), ("Paused", Some("why"))] {
                let status = json!({"phase": phase, "failureReason": failure, "machines": [{"name": "a", "phase": "InProgress"}]});
                operation.status = serde_json::from_value(status).expect("a status");
                let holds_revert = acts_on(&operation, "a") || holds_configurations(&operation);
                assert_eq!(
                    [holds_revert, waits_for(&correction, &operation)],
                    [failure.is_none(); 2],
                    "{operation:?}"
                );
            }
        }
    }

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
