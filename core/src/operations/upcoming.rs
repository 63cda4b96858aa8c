//! Finds the machines that a rollout will drain soon.
//!
//! Their Nodes get a taint, so that an evicted Pod prefers a Node that the rollout has already
//! finished [pods-move-once].

use super::kinds::{Kind, all_steps};
use super::preflight::is_held;
use super::queue::is_scheduled;
use super::steps::{Step, pull};
use crate::cluster::drain::is_switched_off;
use crate::common::accessors::waiting_reason;
use ichor_crds::MachineOperationPhase::{Completed, InProgress, Pending};
use ichor_crds::conditions::operation::PAUSED;
use ichor_crds::{TalosCluster, TalosOperation};
use std::ops::RangeInclusive;

/// The key of the taint.
pub const TAINT: &str = "ichor.maesh.dev/upcoming";
/// The numbers of machines for which a rollout uses the taint. In a larger rollout, all new Pods of
/// the cluster would crowd onto the first few finished Nodes.
const ROLLOUT_SIZES: RangeInclusive<usize> = 2..=100;

/// Returns the names of the machines whose Nodes should have the taint.
pub fn machines_to_taint(cluster: &TalosCluster, operation: &TalosOperation) -> Vec<String> {
    let is_own = cluster.metadata.name.as_ref() == Some(&operation.spec.cluster_ref.name);
    if is_own && !is_switched_off(cluster) {
        machines_to_drain(operation)
    } else {
        Vec::new()
    }
}

/// Returns the machines that a rollout is draining or has yet to drain. The list is empty before
/// the rollout has begun, and while it is suspended, for example by a pause or a failure.
pub fn machines_to_drain(operation: &TalosOperation) -> Vec<String> {
    let Some(status) = operation
        .status
        .as_ref()
        .filter(|status| ROLLOUT_SIZES.contains(&status.machines.len()))
    else {
        return Vec::new();
    };
    let is_suspended = super::is_over(operation)
        || operation.metadata.deletion_timestamp.is_some()
        || status.failure_reason.is_some()
        || waiting_reason(operation) == Some(PAUSED)
        || is_scheduled(operation)
        || is_held(operation)
        || pull::only_awaits_retry(operation);
    let has_begun = status
        .machines
        .iter()
        .any(|entry| matches!(entry.phase, InProgress | Completed));
    if is_suspended
        || !has_begun
        || !Kind::of(&operation.spec).is_rollout()
        || !all_steps(&operation.spec).contains(&Step::Drain)
    {
        return Vec::new();
    }
    status
        .machines
        .iter()
        .filter(|entry| {
            matches!(entry.phase, Pending | InProgress) && entry.recorded_request.is_none()
        })
        .map(|entry| entry.name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::snapshot;
    use ichor_crds::OperationKind;
    use serde_json::json;

    #[test]
    fn only_a_rollout_that_is_draining_has_upcoming_machines() {
        let waits = |reason: &str| json!({"reason": reason, "cause": reason, "since": "2026-01-01T00:00:00Z"});
        // Columns: the case, the status of the operation, the entry of machine a, and the machines
        // that are still to be drained.
        for (case, mut status, first, want) in [
            (
                "planned",
                json!({"phase": "InProgress"}),
                json!({"phase": "Pending"}),
                "",
            ),
            (
                "draining",
                json!({"phase": "InProgress"}),
                json!({"phase": "InProgress"}),
                "a b",
            ),
            (
                "rebooting",
                json!({"phase": "InProgress"}),
                json!({"phase": "InProgress", "recordedRequest": "Reboot"}),
                "b",
            ),
            (
                "a health check",
                json!({"phase": "Paused", "wait": waits("HealthCheckFailed")}),
                json!({"phase": "Completed"}),
                "b",
            ),
            (
                "the window has closed",
                json!({"phase": "Paused", "wait": waits("OutsideMaintenanceWindow")}),
                json!({"phase": "Completed"}),
                "",
            ),
            (
                "paused",
                json!({"phase": "Paused", "wait": waits("Paused")}),
                json!({"phase": "Completed"}),
                "",
            ),
            (
                "failed",
                json!({"phase": "Paused", "failureReason": "no"}),
                json!({"phase": "InProgress"}),
                "",
            ),
            (
                "ended",
                json!({"phase": "Completed"}),
                json!({"phase": "Completed"}),
                "",
            ),
        ] {
            status["machines"] =
                json!([first, {"name": "b", "phase": "Pending"}, {"name": "c", "phase": "Held"}]);
            status["machines"][0]["name"] = json!("a");
            let mut operation = snapshot(OperationKind::Shutdown).operation;
            operation.spec = serde_json::from_value(
                json!({"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}}),
            )
            .expect("a spec");
            operation.status = serde_json::from_value(status).expect("a status");
            assert_eq!(machines_to_drain(&operation).join(" "), want, "{case}");
        }
    }
}
