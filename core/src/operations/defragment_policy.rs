//! Decides when `defragmentPolicy: automatic` starts an operation.

use super::conflicts::is_over;
use super::kinds::Request;
use super::policy::is_being_adopted;
use super::steps::window;
use crate::cluster::database::{DEFAULT_QUOTA, unused};
use crate::common::automatic::automatic_operation;
use crate::common::time::elapsed;
use crate::talos::membership::is_running;
use ichor_crds::{
    AUTOMATIC, DefragmentPolicy, EtcdAlarm, EtcdDatabase, OperationKind, TalosCluster,
    TalosClusterStatus, TalosMachine, TalosOperation, TalosOperationSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// The start of the names of the operations that this policy creates.
const PREFIX: &str = "auto-defragment-";
/// Minimum time between two defragmentations. Without it, the policy would at once repeat an
/// operation that did not help, or that a person has deleted.
const INTERVAL: Duration = Duration::from_hours(24);

/// What the policy does now.
#[derive(Debug)]
pub enum Decision {
    /// Nothing is due.
    Nothing,
    /// A defragmentation is due, but waits until all operations have ended and all control planes
    /// are running.
    Later,
    /// The next maintenance window opens after this time, and the policy decides again then. An
    /// operation that was created now would block other rollouts while it waits.
    After(Duration),
    /// The caller creates this operation, and records the time in the status of the cluster. The
    /// operation already exists if an earlier process was killed between those two writes.
    Start(Box<TalosOperation>),
}

/// Decides whether to defragment etcd now. `status` is the cluster's new status, and
/// `control_planes` are its approved control planes.
pub fn decide(
    cluster: &TalosCluster,
    status: &TalosClusterStatus,
    control_planes: &[&TalosMachine],
    operations: &[&TalosOperation],
    now: Timestamp,
) -> Decision {
    let spec = &cluster.spec;
    let is_wanted = spec.defragment_policy == Some(DefragmentPolicy::Automatic)
        && spec.paused != Some(true)
        && !is_being_adopted(cluster);
    let is_cluster_idle = operations.iter().all(|operation| is_over(operation))
        && control_planes.iter().all(|machine| is_running(machine));
    let last = status.last_automatic_defragment.as_ref();
    let is_recent = operations
        .iter()
        .filter_map(|operation| defragmented_at(operation))
        .chain(last)
        .any(|time| elapsed(time.0, now) < INTERVAL);
    let is_under_way = operations.iter().any(|operation| {
        operation.spec.kind == OperationKind::EtcdDefragment && !is_over(operation)
    });
    if !is_wanted || is_under_way || is_recent || !status.etcd.as_ref().is_some_and(is_due) {
        return Decision::Nothing;
    }
    if !is_cluster_idle {
        return Decision::Later;
    }
    let windows = &spec.maintenance_windows;
    if window::wait_if_closed(windows, now).is_none() {
        return Decision::Start(Box::new(new_operation(cluster, last)));
    }
    match window::next_start(windows, now) {
        Some(opens) => Decision::After(elapsed(now, opens.timestamp())),
        None => Decision::Nothing,
    }
}

/// Whether this policy has created the operation.
pub(super) fn is_automatic(operation: &TalosOperation) -> bool {
    operation.spec.kind == OperationKind::EtcdDefragment
        && operation.labels().contains_key(AUTOMATIC)
}

/// Whether a defragmentation is worthwhile and safe. At least half of the database must be unused,
/// which is the usual threshold of etcd's own alert. The unused space must also reach a sixteenth
/// of the quota, because a small gain is not worth pausing the members.
fn is_due(database: &EtcdDatabase) -> bool {
    let min_unused = database.quota_bytes.unwrap_or(DEFAULT_QUOTA) / 16;
    unused(database) >= min_unused.max(database.size_bytes / 2)
        && !database.alarms.contains(&EtcdAlarm::Corrupt)
}

/// Returns when the operation completed, if it is a defragmentation. Shortly after that, the
/// statuses may still report the old sizes, so the database would look due again.
fn defragmented_at(operation: &TalosOperation) -> Option<&Time> {
    let Request::EtcdDefragment(_) = Request::of(&operation.spec) else {
        return None;
    };
    operation.status.as_ref()?.completed_at.as_ref()
}

/// Builds the operation. Its name is derived from the time of the `last` automatic defragmentation,
/// so two processes choose the same name, and only one operation is created.
fn new_operation(cluster: &TalosCluster, last: Option<&Time>) -> TalosOperation {
    let last = last.map(|time| time.0.as_second());
    let spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::EtcdDefragment);
    automatic_operation(
        PREFIX,
        &format!("{:?} {last:?}", cluster.metadata.uid),
        spec,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{at, machine, snapshot};
    use ichor_crds::conditions::READY;
    use serde_json::{Value, json};

    /// Noon of the third day.
    const NOW: i64 = 60 * 3600;

    fn etcd(size: i64, used: i64, alarms: &[&str]) -> Value {
        json!({"sizeBytes": size << 20, "usedBytes": used << 20, "quotaBytes": DEFAULT_QUOTA, "alarms": alarms})
    }

    /// Returns the decision for a cluster whose database is mostly unused. `change` overrides
    /// fields of the cluster, and `change["other"]` is the status of another defragmentation.
    fn decided(change: &Value) -> String {
        let example = snapshot(OperationKind::EtcdDefragment);
        let mut cluster = json!(example.cluster);
        cluster["spec"]["defragmentPolicy"] = json!("automatic");
        cluster["status"] = json!({"etcd": etcd(512, 128, &[])});
        for part in ["metadata", "spec", "status"] {
            for (field, value) in change[part].as_object().into_iter().flatten() {
                cluster[part][field] = value.clone();
            }
        }
        let cluster: TalosCluster = serde_json::from_value(cluster).expect("a cluster");
        let status = cluster.status.clone().unwrap_or_default();
        let mut other = example.operation;
        other.status = serde_json::from_value(change["other"].clone()).expect("a status");
        let operations = Vec::from_iter(other.status.is_some().then_some(&other));
        let mut member = machine("a", "cp-1", "controlplane");
        if change["isDown"].is_null() {
            let conditions = &mut member.status.get_or_insert_default().conditions;
            ichor_crds::condition(conditions, READY, true, "Converged", "", None, at(0));
        }
        match decide(&cluster, &status, &[&member], &operations, at(NOW)) {
            Decision::Start(_) => "Start".to_owned(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn the_policy_starts_inside_a_window_if_much_is_unused() {
        let window = |schedule| json!({"spec": {"maintenanceWindows": [{"schedule": schedule, "duration": "1h"}]}});
        let ago = |hours: i64| Time(at(NOW - hours * 3600));
        for (change, want) in [
            (json!({}), "Start"),
            (json!({"spec": {"defragmentPolicy": null}}), "Nothing"),
            (json!({"spec": {"defragmentPolicy": "manual"}}), "Nothing"),
            (json!({"spec": {"paused": true}}), "Nothing"),
            (
                json!({"metadata": {"labels": {ichor_crds::ADOPTED: "prod"}}, "spec": {"manage": false}}),
                "Nothing",
            ),
            (json!({"isDown": true}), "Later"),
            (json!({"status": {"etcd": null}}), "Nothing"),
            (json!({"status": {"etcd": etcd(128, 32, &[])}}), "Nothing"),
            (json!({"status": {"etcd": etcd(1024, 544, &[])}}), "Nothing"),
            (
                json!({"status": {"etcd": etcd(2048, 128, &["NOSPACE"])}}),
                "Start",
            ),
            (
                json!({"status": {"etcd": etcd(512, 128, &["CORRUPT"])}}),
                "Nothing",
            ),
            (
                json!({"status": {"lastAutomaticDefragment": ago(23)}}),
                "Nothing",
            ),
            (
                json!({"status": {"lastAutomaticDefragment": ago(24)}}),
                "Start",
            ),
            (json!({"other": {"phase": "Paused"}}), "Nothing"),
            (
                json!({"other": {"phase": "Completed", "completedAt": ago(1)}}),
                "Nothing",
            ),
            (
                json!({"other": {"phase": "Completed", "completedAt": ago(25)}}),
                "Start",
            ),
            (window("0 12 * * *"), "Start"),
            (window("0 13 * * *"), "After(3600s)"),
        ] {
            assert_eq!(decided(&change), want, "{change}");
        }
    }
}
