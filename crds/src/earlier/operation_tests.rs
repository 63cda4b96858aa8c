//! Tests the migration of the status of a TalosOperation.

use super::{SKIPS_ON_RESUME, WITHDRAWAL};
use crate::TalosOperation;
use serde_json::{Value, json};

const EARLY: &str = "2026-12-01T00:00:00Z";
const LATE: &str = "2026-12-01T00:10:00Z";

/// The fields of a status, and of its machines, that release 0.11.0 does not know.
const NEW_FIELDS: [&str; 10] = [
    "format",
    "endedEarly",
    "knownStorageProblems",
    "rebootOrder",
    "replacedHostname",
    "wait",
    "ignoredOnResume",
    "offOnPurpose",
    "returnedUnhealthy",
    "waitedForEtcd",
];

fn operation(kind: &str, status: &Value) -> TalosOperation {
    let spec = json!({"clusterRef": {"name": "prod"}, "kind": kind});
    serde_json::from_value(json!({"metadata": {}, "spec": spec, "status": status}))
        .expect("an operation")
}

/// Returns a stored status as Ichor writes it back. Checks that a second migration changes nothing.
fn migrated(kind: &str, stored: &Value) -> Value {
    let once = json!(operation(kind, stored).status);
    let mut unmarked = once.clone();
    unmarked.as_object_mut().expect("a status").remove("format");
    assert_eq!(json!(operation(kind, &unmarked).status), once, "{stored}");
    once
}

/// Returns a status as release 0.11.0 writes it back.
fn without_new_fields(status: &Value) -> Value {
    match status {
        Value::Object(fields) => fields
            .iter()
            .filter(|(name, _)| !NEW_FIELDS.contains(&name.as_str()))
            .map(|(name, value)| (name.clone(), without_new_fields(value)))
            .collect(),
        Value::Array(items) => items.iter().map(without_new_fields).collect(),
        other => other.clone(),
    }
}

fn with(object: &Value, more: &Value) -> Value {
    let mut fields = object.as_object().expect("an object").clone();
    fields.extend(more.as_object().expect("an object").clone());
    Value::Object(fields)
}

fn condition(kind: &str, status: &str, reason: &str, message: &str, since: &str) -> Value {
    json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": since})
}

#[test]
fn the_kind_decides_what_warned_means_and_nothing_else_sets_it() {
    let ignored = |problem: &str| json!({"ignoredOnResume": problem});
    let entry = json!({
        "name": "a", "phase": "InProgress", "bootID": "boot-1", "message": "no replica was rebuilt",
        "recordedRequest": "Reset", "recordedAt": EARLY, "acceptedAt": EARLY, "volumes": {"evacuates": true},
    });
    for (kind, meaning) in [
        ("reset", ignored("UnmovedReplicas")),
        ("remove", ignored("UnmovedReplicas")),
        ("replaceControlPlane", ignored("UnmovedReplicas")),
        ("kubernetesUpgrade", ignored("RemovedAPIs")),
        ("talosUpgrade", ignored("MissingKernelArguments")),
        ("caRotation", ignored("PodsNotRestarted")),
        ("shutdown", ignored("ShutdownNotSent")),
        ("powerOff", json!({"offOnPurpose": true})),
        ("reboot", json!({"waitedForEtcd": true})),
        ("applyManifests", json!({})),
        ("ciliumUpgrade", json!({})),
        ("etcdDefragment", json!({})),
        ("etcdRestore", json!({})),
    ] {
        let stored = json!({"machines": [
            with(&entry, &json!({"warned": true})),
            with(&entry, &json!({"warned": false})),
            entry,
        ]});
        let status = migrated(kind, &stored);
        let want = json!([with(&entry, &meaning), entry, entry]);
        assert_eq!(status["machines"], want, "{kind}");

        // After 0.11.0 has written, no problem is ignored, and the record keeps the call from repeating.
        let again = migrated(kind, &without_new_fields(&status));
        assert_eq!(again["machines"], json!([entry, entry, entry]), "{kind}");
    }
}

#[test]
fn a_current_status_is_not_migrated() {
    let stored = json!({"format": 1, "machines": [{"name": "a", "warned": true}]});
    let status = operation("remove", &stored).status.expect("a status");
    assert_eq!(status.machines[0].ignored_on_resume, None);
}

#[test]
fn a_migration_leaves_an_empty_status_empty() {
    for (stored, want) in [
        (json!({}), true),
        (json!({"phase": "Pending"}), true),
        (json!({"phase": "Paused"}), false),
    ] {
        let status = operation("remove", &stored).status.expect("a status");
        assert_eq!(status.is_empty(), want, "{stored}");
    }
}

#[test]
#[rustfmt::skip]
fn conditions_fill_the_fields_each_time_that_those_are_dropped() {
    let waiting = condition("Waiting", "True", "ClusterTransitioning", "why", EARLY);
    let needs_person = condition("NeedsManualAction", "True", "MemberUnhealthy", "why", LATE);
    for (conditions, fields) in [
        (json!([condition("Replaces", "True", "Replaces", "cp-1", EARLY)]), json!({"replacedHostname": "cp-1"})),
        (json!([condition("WorkerFirst", "True", "WorkerFirst", "", EARLY)]), json!({"rebootOrder": "WorkerFirst"})),
        (json!([condition("WorkerFirst", "False", "DrainBlocked", "", EARLY)]), json!({"rebootOrder": "ControlPlaneFirst"})),
        (json!([condition("Complete", "True", "Completed", "done", EARLY)]), json!({})),
        (json!([condition("Complete", "True", "Completed", WITHDRAWAL, EARLY)]), json!({"endedEarly": "Withdrawn"})),
        (json!([condition("Complete", "True", "Withdrawn", "", EARLY)]), json!({"endedEarly": "Withdrawn"})),
        (json!([condition("Complete", "True", "ShutdownIncomplete", "", EARLY)]), json!({"endedEarly": "ShutdownIncomplete"})),
        (json!([waiting]), json!({"wait": {"reason": "ClusterTransitioning", "cause": "ClusterTransitioning", "since": EARLY}})),
        (json!([waiting, needs_person]), json!({"wait": {"reason": "ClusterTransitioning", "cause": "MemberUnhealthy", "since": LATE, "needsManualAction": true}})),
    ] {
        let stored = json!({"phase": "Paused", "conditions": conditions});
        let status = migrated("reboot", &stored);
        assert_eq!(status, with(&with(&stored, &fields), &json!({"format": 1})));
        assert_eq!(migrated("reboot", &without_new_fields(&status)), status);
    }
}

#[test]
fn a_false_needs_manual_action_becomes_the_start_of_the_wait() {
    let waiting = condition("Waiting", "True", "ClusterTransitioning", "why", EARLY);
    let timer = condition("NeedsManualAction", "False", "MemberUnhealthy", "why", LATE);
    let status = migrated("reboot", &json!({"conditions": [waiting, timer]}));
    let want = json!({"reason": "ClusterTransitioning", "cause": "MemberUnhealthy", "since": LATE});
    assert_eq!(status["wait"], want);
    assert_eq!(status["conditions"], json!([waiting]));
}

#[test]
#[rustfmt::skip]
fn only_a_note_after_a_reboot_means_an_unhealthy_return() {
    let noted = json!({"name": "a", "phase": "InProgress", "bootID": "boot-1", "recordedRequest": "Reboot", "message": "a note"});
    for (kind, change, want) in [
        ("reboot", json!({"phase": "Completed", "recordedRequest": null}), true),
        ("reboot", json!({"step": "uncordoning"}), true),
        ("talosUpgrade", json!({"step": "checking the version"}), true),
        ("reboot", json!({"phase": "Completed", "message": null}), false),
        ("reboot", json!({"step": "rebooting"}), false),
        ("reboot", json!({"step": "uncordoning", "recordedRequest": null}), false),
        ("reboot", json!({"phase": "Held"}), false),
        ("talosUpgrade", json!({"phase": "Completed", "bootID": null}), false),
        ("remove", json!({"phase": "Completed"}), false),
    ] {
        let status = migrated(kind, &json!({"machines": [with(&noted, &change)]}));
        assert_eq!(status["machines"][0]["returnedUnhealthy"] == true, want, "{kind} {change}");
        assert_eq!(migrated(kind, &without_new_fields(&status)), status);
    }
}

#[test]
fn only_the_old_failure_of_a_shutdown_skips_its_unread_machines() {
    let skips = format!("it could not continue. If you resume the operation, {SKIPS_ON_RESUME}");
    for (kind, failure, phase, message, want) in [
        ("shutdown", &*skips, "Pending", Some("why"), true),
        ("shutdown", &*skips, "Pending", None, false),
        ("shutdown", &*skips, "InProgress", Some("why"), false),
        ("shutdown", "another failure", "Pending", Some("why"), false),
        ("remove", &*skips, "Pending", Some("why"), false),
    ] {
        let entry = json!({"name": "a", "phase": phase, "message": message});
        let stored = json!({"failureReason": failure, "machines": [entry]});
        assert_eq!(
            migrated(kind, &stored)["machines"][0]["ignoredOnResume"],
            json!(want.then_some("ShutdownNotSent")),
            "{kind} {stored}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn the_baseline_is_split_into_objects_reasons_and_counts() {
    let known = |object: &str, reason: &str| json!([{"object": object, "reason": reason}]);
    for (baseline, want) in [
        (json!(null), json!(null)),
        // A rollout with an empty baseline waits for every problem.
        (json!([]), json!([])),
        (json!(["Volume ns/a is not healthy"]), known("Volume ns/a", "NotHealthy")),
        (json!(["Volume ns/a is faulted"]), known("Volume ns/a", "Faulted")),
        (json!(["CephCluster ns/a has an error, or no status"]), known("CephCluster ns/a", "Error")),
        (json!(["PodDisruptionBudget ns/a shows that Ceph recovers"]), known("PodDisruptionBudget ns/a", "Recovering")),
        (json!(["CephCluster ns/a reports OSD_DOWN"]), known("CephCluster ns/a", "OSD_DOWN")),
        (json!(["CephCluster ns/a reports OSD_DOWN (4)"]), json!([{"object": "CephCluster ns/a", "reason": "OSD_DOWN", "count": 4}])),
        (json!(["", "CephCluster ns/a reports OSD_DOWN (many)", "Volume ns/a is odd"]), json!([])),
    ] {
        let status = migrated("talosUpgrade", &json!({"storageBaseline": baseline}));
        assert_eq!(status["knownStorageProblems"], want, "{baseline}");
        assert_eq!(status.get("storageBaseline"), None);
    }
}
