//! Orders the rollouts of a cluster that has maintenance windows.
//!
//! When a window opens, the rollouts start in the order of their creation.

use super::steps::window;
use super::{Kind, OperationFacts, Start, Wait, is_over};
use crate::OperationExt as _;
use crate::common::accessors::waiting_reason;
use ichor_crds::conditions::machine::OUTSIDE_WINDOW;
use ichor_crds::conditions::operation::{AWAITING_SNAPSHOT, QUEUED};
use ichor_crds::{MachineOperationPhase, OperationPhase, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Returns the key by which operations are ordered: the creation time, and then the name.
pub(crate) fn order_key(operation: &TalosOperation) -> (Option<Timestamp>, String) {
    let created = operation.metadata.creation_timestamp.as_ref();
    (created.map(|time| time.0), operation.name_any())
}

/// Whether an operation waits for a maintenance window, or is queued behind an older rollout.
pub(crate) fn is_scheduled(operation: &TalosOperation) -> bool {
    matches!(waiting_reason(operation), Some(OUTSIDE_WINDOW | QUEUED))
}

/// Returns a wait if this operation must queue behind an older rollout of its cluster. Only an
/// operation to which maintenance windows apply is queued.
///
/// The older rollout counts only if it will continue without a person: it is running, or it waits
/// for a maintenance window, another rollout or an etcd snapshot.
pub fn older_rollout<'a>(
    facts: &OperationFacts,
    others: impl Iterator<Item = &'a TalosOperation>,
) -> Option<Wait> {
    let own = &facts.operation;
    let windows = window::applicable(facts.cluster.as_ref()?, &own.spec);
    let has_completed_a_machine = own
        .entries()
        .iter()
        .any(|entry| entry.phase == MachineOperationPhase::Completed);
    // A rollout that has already completed a machine does not give way to an older rollout.
    if windows.is_empty() || has_completed_a_machine {
        return None;
    }
    let goes_first = |other: &&TalosOperation| {
        other.spec.cluster_ref == own.spec.cluster_ref
            && order_key(other) < order_key(own)
            && Kind::of(&other.spec).start == Start::Gated
            && continues_by_itself(other)
    };
    let first = others
        .filter(goes_first)
        .min_by_key(|other| order_key(other))?;
    let text = format!("talosoperation/{} goes first", first.name_any());
    Some(Wait::new(QUEUED, text))
}

/// Whether a rollout is running, or is expected to start without a person.
fn continues_by_itself(operation: &TalosOperation) -> bool {
    let is_moving = operation.phase() == Some(OperationPhase::InProgress)
        || is_scheduled(operation)
        || waiting_reason(operation) == Some(AWAITING_SNAPSHOT);
    is_moving && !is_over(operation) && operation.metadata.deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{at, snapshot};
    use ichor_crds::{MaintenanceWindow, OperationKind};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::json;

    #[test]
    fn a_rollout_waits_for_an_older_one_that_goes_on_by_itself() {
        let waits = |reason: &str| {
            let wait = json!({"reason": reason, "cause": reason, "since": "2026-12-01T00:00:00Z"});
            json!({"phase": "Paused", "wait": wait})
        };
        let failed = json!({"phase": "Paused", "failureReason": "why"});
        // Columns: when the other rollout was created (this one at 2), its status, whether the
        // cluster has windows, whether this rollout ignores them, and whether it must wait.
        for (created, status, has_windows, is_now, want) in [
            (1, waits(OUTSIDE_WINDOW), true, false, true),
            (1, json!({"phase": "InProgress"}), true, false, true),
            (3, waits(OUTSIDE_WINDOW), true, false, false),
            (1, waits(OUTSIDE_WINDOW), true, true, false),
            (1, json!({"phase": "InProgress"}), false, false, false),
            (1, waits("ClusterLockHeld"), true, false, false),
            (1, waits("Paused"), true, false, false),
            (1, failed, true, false, false),
            (1, json!({"phase": "Completed"}), true, false, false),
        ] {
            let mut facts = snapshot(OperationKind::EtcdDefragment);
            facts.operation.metadata.creation_timestamp = Some(Time(at(2)));
            let mut other = facts.operation.clone();
            other.metadata.creation_timestamp = Some(Time(at(created)));
            other.status = serde_json::from_value(status.clone()).expect("a status");
            facts.operation.spec.ignore_maintenance_windows = Some(is_now);
            let cluster = facts.cluster.as_mut().expect("a cluster");
            cluster.spec.maintenance_windows =
                Vec::from_iter(has_windows.then(MaintenanceWindow::default));
            let wait = older_rollout(&facts, [&other].into_iter());
            assert_eq!(
                wait.is_some(),
                want,
                "{created} {status} {has_windows} {is_now}"
            );
        }
    }
}
