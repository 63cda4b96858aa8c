//! Determines what a machine reports in its own status while it waits for the reboot policy.

use super::is_policy_reboot;
use super::start::{is_open, missing_operation};
use crate::machines::RebootProgress;
use crate::talos::halt::Wait;
use crate::{HasConditions as _, OperationExt as _};
use ichor_crds::conditions::{WAITING, machine as reason, operation, reclaim};
use ichor_crds::{MachineOperationPhase, TalosCluster, TalosOperation};
use kube::ResourceExt as _;

/// The reasons for a wait that a machine copies from the operation. It reports any other reason as
/// `ClusterTransitioning`.
const SHARED_REASONS: [&str; 8] = [
    operation::FINDING_UNCONFIRMED,
    reason::CLUSTER_LOCK_HELD,
    reason::CLUSTER_SHUTTING_DOWN,
    reason::DRAIN_BLOCKED,
    reason::HEALTH_CHECK_FAILED,
    reason::OUTSIDE_WINDOW,
    reason::PAUSED,
    reclaim::KUBERNETES_UNAVAILABLE,
];

/// Returns the progress of the reboot policy for the machine with this name. `operations` are those
/// of its cluster.
pub fn progress(
    cluster: &TalosCluster,
    machine: &str,
    operations: &[&TalosOperation],
) -> RebootProgress {
    let open = operations
        .iter()
        .find(|operation| is_policy_reboot(operation) && is_open(operation));
    let Some(open) = open else {
        return without_operation(cluster, operations);
    };
    let operation = open.name_any();
    let queued = |text: &str| {
        let text = format!("talosoperation/{operation} {text}");
        RebootProgress::Queued(Wait::new(reason::CLUSTER_TRANSITIONING, text))
    };
    if let Some(why) = open.failure_reason() {
        return queued(&format!("has failed: {why}"));
    }
    let in_progress = open
        .entries()
        .iter()
        .find(|entry| entry.phase == MachineOperationPhase::InProgress);
    match (in_progress, wait_of(open)) {
        (Some(entry), wait) if entry.name == machine => RebootProgress::Current {
            operation,
            entry: Box::new(entry.clone()),
            wait,
        },
        (None, Some(wait)) => RebootProgress::Queued(wait),
        // The message does not name the machine in progress. Otherwise the status of every waiting
        // machine would change with each reboot.
        _ => queued("reboots one machine at a time"),
    }
}

/// Returns the progress while the policy has no open operation. The API server may have refused the
/// operation, or a person may have deleted it.
fn without_operation(cluster: &TalosCluster, operations: &[&TalosOperation]) -> RebootProgress {
    let record = cluster
        .status
        .as_ref()
        .and_then(|status| status.automatic_reboot.clone())
        .unwrap_or_default();
    if let Some(why) = record.refusal {
        let text = format!("the reboot policy could not start its operation ({why})");
        return RebootProgress::Queued(Wait::new(reclaim::KUBERNETES_UNAVAILABLE, text));
    }
    match missing_operation(cluster, operations) {
        Some(_) => RebootProgress::Deleted(record.changes),
        None => RebootProgress::None,
    }
}

/// Translates the condition `Waiting` of an operation into a wait of its machines.
fn wait_of(operation: &TalosOperation) -> Option<Wait> {
    let waiting = operation.condition(WAITING)?;
    let shared = SHARED_REASONS
        .into_iter()
        .find(|known| *known == waiting.reason);
    let text = format!(
        "talosoperation/{} waits: {}",
        operation.name_any(),
        waiting.message
    );
    Some(Wait::new(
        shared.unwrap_or(reason::CLUSTER_TRANSITIONING),
        text,
    ))
}
