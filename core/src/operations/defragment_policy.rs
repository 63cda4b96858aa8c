//! Decides when `defragmentPolicy: automatic` starts an operation.

use super::conflicts::is_over;
use super::kinds::Request;
use super::policy::is_being_adopted;
use super::steps::window;
use crate::cluster::database::{DEFAULT_QUOTA, unused};
use crate::common::automatic::automatic;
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

const PREFIX: &str = "auto-defragment-";
/// Minimum time between two defragmentations, so that one that does not help, or that a person has deleted, is not repeated at once.
const INTERVAL: Duration = Duration::from_hours(24);

/// What the policy does now.
#[derive(Debug)]
pub enum Decision {
    /// Nothing is due.
    Nothing,
    /// It is due, and waits for the other operations and for the control planes.
    Later,
    /// It decides again after this time, when a maintenance window opens. An operation that waited for it would block other rollouts.
    After(Duration),
    /// It creates this operation, and records the time. If it exists already, a process was killed before it wrote the status.
    Start(Box<TalosOperation>),
}

/// Decides for a cluster with its new status, its approved control planes and its operations.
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
    let is_calm =
        operations.iter().all(|it| is_over(it)) && control_planes.iter().all(|it| is_running(it));
    let last = status.last_automatic_defragment.as_ref();
    let mut earlier = operations
        .iter()
        .filter_map(|it| completion(it))
        .chain(last);
    let is_recent = earlier.any(|at| elapsed(at.0, now) < INTERVAL);
    let is_under_way = operations
        .iter()
        .any(|it| it.spec.kind == OperationKind::EtcdDefragment && !is_over(it));
    if !is_wanted || is_under_way || is_recent || !status.etcd.as_ref().is_some_and(is_due) {
        return Decision::Nothing;
    }
    if !is_calm {
        return Decision::Later;
    }
    let windows = &spec.maintenance_windows;
    if window::closed(windows, now).is_none() {
        return Decision::Start(Box::new(operation(cluster, last)));
    }
    let opens = window::next_start(windows, now);
    opens.map_or(Decision::Nothing, |it| {
        Decision::After(elapsed(now, it.timestamp()))
    })
}

/// Whether the policy has started an operation.
pub(super) fn is_automatic(operation: &TalosOperation) -> bool {
    operation.spec.kind == OperationKind::EtcdDefragment
        && operation.labels().contains_key(AUTOMATIC)
}

/// Half is the usual limit of etcd's own alert. A small database is not worth the pause.
fn is_due(database: &EtcdDatabase) -> bool {
    let least = database.quota_bytes.unwrap_or(DEFAULT_QUOTA) / 16;
    unused(database) >= least.max(database.size_bytes / 2)
        && !database.alarms.contains(&EtcdAlarm::Corrupt)
}

/// Returns when a defragmentation has ended. The statuses may still have the sizes from before it.
fn completion(operation: &TalosOperation) -> Option<&Time> {
    let is_defragment = matches!(Request::of(&operation.spec), Request::EtcdDefragment(_));
    let status = operation.status.as_ref().filter(|_| is_defragment)?;
    status.completed_at.as_ref()
}

/// Its name follows from the time of the `last` one, so that two processes cannot create two.
fn operation(cluster: &TalosCluster, last: Option<&Time>) -> TalosOperation {
    let last = last.map(|it| it.0.as_second());
    let spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::EtcdDefragment);
    automatic(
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

    /// Decides for a cluster in which much is unused, after a change of some fields. `other` is the status of another defragmentation.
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
