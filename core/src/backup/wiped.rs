//! Reports that a restore has wiped etcd, and has not started etcd again.
//!
//! The TalosCluster has its own field `status.etcdWipe` for this, because the TalosOperation of the
//! restore can be deleted [restore-outlives-deletion].

pub use crate::cluster::deleted_restore;

use crate::HasConditions as _;
use crate::common::text::namespace_flag;
use crate::common::time::elapsed;
use crate::operations::steps::Step;
use crate::operations::{Class, Kind, is_over};
use crate::talos::membership::{is_ready, is_running};
use ichor_crds::conditions::{ETCD_WIPED, READY, cluster as reason};
use ichor_crds::{
    EtcdWipe, MachineOperationPhase, TalosCluster, TalosClusterStatus, TalosMachine,
    TalosOperation, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// Time after which the status of a machine is certainly newer than its wipe.
const STATUS_REFRESH_TIME: Duration = Duration::from_mins(15);

/// What a restore has done to etcd so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdState {
    /// The restore has not touched etcd yet, or the operation is not a restore.
    Untouched,
    /// A wipe is recorded, and etcd does not run from the snapshot yet.
    Wiped,
    /// etcd has started from the snapshot.
    Restored,
}

impl EtcdState {
    /// Returns the state in which an operation has left etcd, according to its status.
    pub fn after(operation: &TalosOperation) -> Self {
        if Kind::of(&operation.spec).class != Class::Restore {
            return Self::Untouched;
        }
        let Some(status) = &operation.status else {
            return Self::Untouched;
        };
        let is_wipe_requested = status.machines.iter().any(|entry| {
            entry.recorded_at.is_some()
                || entry.recorded_request.is_some()
                || entry.phase == MachineOperationPhase::Completed
        });
        let has_etcd_started = status.machines.iter().any(|entry| {
            entry.step.as_deref() == Some(Step::MarkRestore.id())
                || entry.phase == MachineOperationPhase::Completed
        });
        match status.stage.as_deref() {
            None | Some("check") => Self::Untouched,
            Some("wipe") if !is_wipe_requested => Self::Untouched,
            Some("wipe" | "wipe again") => Self::Wiped,
            Some("recover") if !has_etcd_started => Self::Wiped,
            Some(_) => Self::Restored,
        }
    }
}

/// Sets or removes `status.etcdWipe`, and derives the condition `EtcdWiped`. `operations` and
/// `control_planes` are those of the cluster.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    operations: &[&TalosOperation],
    control_planes: &[&TalosMachine],
    now: Timestamp,
) {
    let wiped_at = status.etcd_wipe.as_ref().map(|wipe| wipe.wiped_at.0);
    let wiping = operations
        .iter()
        .find(|operation| EtcdState::after(operation) == EtcdState::Wiped && !is_over(operation));
    let is_etcd_back = |wiped_at| {
        operations
            .iter()
            .any(|operation| has_restored(operation, wiped_at))
            || control_planes
                .iter()
                .any(|machine| runs_again(machine, wiped_at, now))
    };
    let (reason, text) = match (wiping, wiped_at) {
        (Some(restore), _) => (
            reason::RESTORING,
            format!(
                "{} has wiped etcd, and has not started it from the snapshot yet",
                restore.name_any()
            ),
        ),
        (None, Some(wiped_at)) if !is_etcd_back(wiped_at) => (
            reason::RESTORE_DELETED,
            format!(
                "etcd was wiped by a restore that was deleted; restore again: ichor backup restore BACKUP{}",
                namespace_flag(cluster.metadata.namespace.as_deref())
            ),
        ),
        (None, _) => {
            status.etcd_wipe = None;
            status
                .conditions
                .retain(|condition| condition.type_ != ETCD_WIPED);
            return;
        }
    };
    status.etcd_wipe = Some(EtcdWipe {
        wiped_at: Time(wiped_at.unwrap_or(now)),
        restore_deleted: wiping.is_none(),
    });
    condition(
        &mut status.conditions,
        ETCD_WIPED,
        true,
        reason,
        &text,
        cluster.metadata.generation,
        now,
    );
}

/// Whether an operation has started etcd from a snapshot. A restore that was completed before the
/// wipe at `wiped_at` does not count.
fn has_restored(operation: &TalosOperation, wiped_at: Timestamp) -> bool {
    let completed_at = operation
        .status
        .as_ref()
        .and_then(|status| status.completed_at.as_ref());
    EtcdState::after(operation) == EtcdState::Restored
        && completed_at.is_none_or(|time| time.0 >= wiped_at)
}

/// Whether a control plane runs again after the wipe at `wiped_at`, for example because somebody
/// has restored etcd with talosctl.
///
/// The status of the machine may still be from before the wipe. So the status counts only if
/// `Ready` has changed since then, or if enough time has passed for a refresh.
fn runs_again(machine: &TalosMachine, wiped_at: Timestamp, now: Timestamp) -> bool {
    let has_changed = machine
        .conditions()
        .iter()
        .any(|condition| condition.type_ == READY && condition.last_transition_time.0 > wiped_at);
    (is_ready(machine) && has_changed)
        || (is_running(machine) && elapsed(wiped_at, now) > STATUS_REFRESH_TIME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{at, machine, snapshot};
    use ichor_crds::OperationKind;
    use serde_json::{Value, from_value, json};

    fn restore(status: Value) -> TalosOperation {
        let block = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
        let mut operation = snapshot(OperationKind::EtcdRestore).operation;
        operation.spec.etcd_restore = from_value(block).ok();
        operation.status = from_value(status).expect("a status");
        operation
    }

    #[test]
    #[rustfmt::skip]
    fn etcd_is_wiped_from_the_first_record_until_it_runs_from_the_snapshot() {
        for (stage, entry, want) in [
            ("check", json!({"name": "a", "phase": "Completed"}), EtcdState::Untouched),
            ("wipe", json!({"name": "a"}), EtcdState::Untouched),
            ("wipe", json!({"name": "a", "recordedAt": at(1)}), EtcdState::Wiped),
            ("wipe again", json!({"name": "a"}), EtcdState::Wiped),
            ("recover", json!({"name": "a", "step": "restoring etcd"}), EtcdState::Wiped),
            ("recover", json!({"name": "a", "step": "waiting for Kubernetes"}), EtcdState::Restored),
            ("join", json!({"name": "a"}), EtcdState::Restored),
        ] {
            let operation = restore(json!({"stage": stage, "machines": [entry]}));
            assert_eq!(EtcdState::after(&operation), want, "{stage} {entry}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_cluster_reports_the_wipe_of_a_deleted_restore_until_etcd_runs_again() {
        let cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
        let wiping = restore(json!({"stage": "wipe again"}));
        let mut wiped = TalosClusterStatus::default();
        report(&mut wiped, &cluster, &[], &[], at(100));
        assert_eq!(wiped.etcd_wipe, None);
        report(&mut wiped, &cluster, &[&wiping], &[], at(100));

        let completed = |second| Some(restore(json!({"stage": "network", "phase": "Completed", "completedAt": at(second)})));
        // Columns: the case, the operation, since when the control plane is ready, the current
        // time, and the expected reason of `EtcdWiped`.
        for (what, operation, ready_since, now, want) in [
            ("it still exists", Some(wiping), None, 200, Some(reason::RESTORING)),
            ("it was deleted", None, None, 9000, Some(reason::RESTORE_DELETED)),
            ("a new one checks", Some(restore(json!({"stage": "check"}))), None, 200, Some(reason::RESTORE_DELETED)),
            ("an earlier restore", completed(50), None, 200, Some(reason::RESTORE_DELETED)),
            ("a later restore", completed(150), None, 200, None),
            ("etcd has started", Some(restore(json!({"stage": "join"}))), None, 200, None),
            ("a status from before the wipe", None, Some(50), 200, Some(reason::RESTORE_DELETED)),
            ("restored by hand", None, Some(150), 200, None),
            ("the wipe had no effect", None, Some(50), 9000, None),
        ] {
            let mut control_plane = machine("a", "cp-1", "controlplane");
            if let Some(second) = ready_since {
                let conditions = &mut control_plane.status.get_or_insert_default().conditions;
                conditions.clear();
                condition(conditions, READY, true, "Converged", "", None, at(second));
            }
            let mut status = wiped.clone();
            let operations = Vec::from_iter(&operation);
            report(&mut status, &cluster, &operations, &[&control_plane], at(now));
            assert_eq!(status.conditions.first().map(|condition| condition.reason.as_str()), want, "{what}");
            let wipe = want.map(|why| EtcdWipe { wiped_at: Time(at(100)), restore_deleted: why == reason::RESTORE_DELETED });
            assert_eq!(status.etcd_wipe, wipe, "{what}");
        }
    }
}
