//! Tests the migration of a TalosCluster's status.

use crate::TalosCluster;
use serde_json::{Value, json};

const TIME: &str = "2026-01-01T12:00:00Z";

/// Returns the status that Ichor writes after it has read `stored`.
fn rewritten(stored: &Value) -> Value {
    let spec = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
        "secretsBundleRef": {"name": "keys"}, "kubernetesAccess": "self",
    });
    let cluster = json!({"metadata": {"name": "prod"}, "spec": spec, "status": stored});
    let cluster: TalosCluster = serde_json::from_value(cluster).expect("a cluster");
    json!(cluster.status)
}

#[test]
#[rustfmt::skip]
fn each_condition_gives_its_field_once_and_stays() {
    let dead = json!({
        "members": [
            {"name": "cp-3", "id": "0000000000000003", "address": "10.5.0.4", "addressTakenBy": "new"},
            {"name": "", "id": "0000000000000004", "learner": true},
        ],
        "voters": 3, "listedBy": "10.5.0.2",
    });
    let dead_text = dead.to_string();
    for (kind, status, reason, message, mut want) in [
        ("Ready", "True", "Ready", "", json!({})),
        ("DeadEtcdMembers", "True", "DeadEtcdMembers", dead_text.as_str(), json!({"deadEtcdMembers": dead})),
        ("DeadEtcdMembers", "True", "DeadEtcdMembers", "{", json!({})),
        ("DiskPressure", "True", "DiskPressure", "a, b.example", json!({"diskPressureNodes": ["a", "b.example"]})),
        ("Pruned", "False", "OwnedByGit", "", json!({"pruneGuard": {"scope": "Git"}})),
        ("Pruned", "False", "DeclaredInFiles", "", json!({"pruneGuard": {"scope": "Applied"}})),
        ("Pruned", "False", "Declared", "", json!({"pruneGuard": {"scope": "All"}})),
        ("Pruned", "True", "Pruned", "", json!({"pruneGuard": {"scope": "Git", "prunedAt": TIME}})),
        ("Pruned", "True", "FilesDeleted", "", json!({"pruneGuard": {"scope": "Applied", "prunedAt": TIME}})),
        ("Pruned", "True", "AllDeleted", "", json!({"pruneGuard": {"scope": "All", "prunedAt": TIME}})),
        ("EtcdWiped", "True", "Restoring", "", json!({"etcdWipe": {"wipedAt": TIME}})),
        ("EtcdWiped", "True", "RestoreDeleted", "", json!({"etcdWipe": {"wipedAt": TIME, "restoreDeleted": true}})),
        ("Cilium", "False", "HandoverUnconfirmed", "", json!({"cniHandoverAllowed": false})),
        ("Cilium", "False", "HandoverPlanned", "", json!({"cniHandoverAllowed": true})),
        ("UPSWarning", "True", "RuntimeUnknown", "", json!({"upsLacksRuntime": true})),
        ("UPSWarning", "True", "RuntimeTooShort", "", json!({})),
    ] {
        let conditions = json!([{"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": TIME}]);
        want["conditions"] = conditions.clone();
        let unmarked = want.clone();
        want["format"] = json!(1);
        // Release 0.11.0 also leaves only the conditions when it writes over a migrated status.
        assert_eq!(rewritten(&json!({"conditions": conditions})), want, "{kind} {reason}");
        assert_eq!(rewritten(&unmarked), want, "{kind} {reason}, twice");
        assert_eq!(rewritten(&want), want, "{kind} {reason}, as written");
    }
}
