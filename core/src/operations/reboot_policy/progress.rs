//! Tells a machine where the reboot policy stands, for its own status.

use super::is_policy_reboot;
use super::start::{is_open, unconfirmed};
use crate::machines::RebootProgress;
use crate::talos::halt::Wait;
use ichor_crds::conditions::{WAITING, machine as reason, operation, reclaim};
use ichor_crds::{MachineOperationPhase, TalosCluster, TalosOperation};
use kube::ResourceExt as _;

/// The waits of an operation that its machines report with the same reason.
const SHARED: [&str; 8] = [
    operation::FINDING_UNCONFIRMED,
    reason::CLUSTER_LOCK_HELD,
    reason::CLUSTER_SHUTTING_DOWN,
    reason::DRAIN_BLOCKED,
    reason::HEALTH_CHECK_FAILED,
    reason::OUTSIDE_WINDOW,
    reason::PAUSED,
    reclaim::KUBERNETES_UNAVAILABLE,
];

/// Determines the progress for the machine of this name, from the operations of its cluster.
pub fn progress(
    cluster: &TalosCluster,
    machine: &str,
    operations: &[&TalosOperation],
) -> RebootProgress {
    let open = operations
        .iter()
        .find(|it| is_policy_reboot(it) && is_open(it));
    let Some(open) = open else {
        return without_operation(cluster, operations);
    };
    let operation = open.name_any();
    let queued = |text: &str| {
        let text = format!("talosoperation/{operation} {text}");
        RebootProgress::Queued(Wait::new(reason::CLUSTER_TRANSITIONING, text))
    };
    if let Some(why) = open
        .status
        .as_ref()
        .and_then(|it| it.failure_reason.as_ref())
    {
        return queued(&format!("has failed: {why}"));
    }
    let mut entries = open.status.iter().flat_map(|it| &it.machines);
    match (
        entries.find(|it| it.phase == MachineOperationPhase::InProgress),
        wait(open),
    ) {
        (Some(entry), wait) if entry.name == machine => RebootProgress::Current {
            operation,
            entry: Box::new(entry.clone()),
            wait,
        },
        (None, Some(wait)) => RebootProgress::Queued(wait),
        // The other machine is not named, because the message would change too often.
        _ => queued("reboots one machine at a time"),
    }
}

fn without_operation(cluster: &TalosCluster, operations: &[&TalosOperation]) -> RebootProgress {
    let record = cluster
        .status
        .as_ref()
        .and_then(|it| it.automatic_reboot.clone());
    let record = record.unwrap_or_default();
    if let Some(why) = record.refusal {
        let text = format!("the reboot policy could not start its operation ({why})");
        return RebootProgress::Queued(Wait::new(reclaim::KUBERNETES_UNAVAILABLE, text));
    }
    match unconfirmed(cluster, operations) {
        Some(_) => RebootProgress::Deleted(record.changes),
        None => RebootProgress::None,
    }
}

fn wait(operation: &TalosOperation) -> Option<Wait> {
    let mut conditions = operation.status.as_ref()?.conditions.iter();
    let waiting = conditions.find(|it| it.type_ == WAITING)?;
    let shared = SHARED.into_iter().find(|it| *it == waiting.reason);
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
