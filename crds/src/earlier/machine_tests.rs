//! Tests the migration of each old form in the status of a TalosMachine.

use crate::TalosMachine;
use serde_json::{Value, json};

const TIME: &str = "2026-01-01T00:00:00Z";

fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": TIME})
}

fn read(status: &Value) -> Value {
    let stored = json!({"metadata": {}, "spec": {"approval": "Approved", "identity": {"uuid": "a"}}, "status": status});
    let machine: TalosMachine = serde_json::from_value(stored).expect("a machine");
    json!(machine.status)
}

#[test]
#[rustfmt::skip]
fn each_old_form_of_a_machine_becomes_its_field() {
    let only = |kind, status, reason, message| json!({"conditions": [condition(kind, status, reason, message)]});
    let pending = |conditions: &[Value]| json!({"configHash": "a", "conditions": conditions});
    let assessed = |reason| pending(&[condition("ChangeAssessed", "True", reason, "")]);
    let installer = "installation: exit code 1. The disk may not boot, even if Talos goes on";
    let settings = json!({"clusterSettings": [
        {"setting": "cni", "value": "none"},
        {"setting": "encryptionKeys", "value": "b a"},
        {"setting": "encryptedResources", "value": "secrets *.apps"},
        {"setting": "identityProvider", "value": "true"},
        {"setting": "serviceAccountIssuers", "value": "c"},
    ]});
    for (stored, field, want) in [
        (only("Healthy", "True", "Healthy", ""), "health", json!({"state": "Healthy", "since": TIME})),
        (only("Healthy", "False", "Unreachable", "why"), "health", json!({"state": "Unreachable", "since": TIME, "problem": "why"})),
        (only("Healthy", "Unknown", "Healthy", "why"), "health", json!({"state": "NotRunning", "since": TIME, "problem": "why"})),
        (
            json!({"conditions": [condition("ChangeFailed", "True", "Lost", "why"), condition("FailedPatches", "True", "ChangeFailed", "a, b")]}),
            "failedChange", json!({"verdict": "Lost", "patches": ["a", "b"], "message": "why"}),
        ),
        (only("ChangeFailed", "False", "Other", "why"), "failedChange", json!({"verdict": "Unhealthy", "message": "why"})),
        (only("ChangeFailed", "False", "Corrected", "any"), "failedChange", json!({"verdict": "Corrected"})),
        (only("ChangeFailed", "False", "Corrected", "the objects no longer have the change that has failed"), "failedChange", json!({"verdict": "CorrectedInPart"})),
        (only("FailedChecks", "True", "FailedChecks", "k8s.A, nameServers"), "failedControllers", json!(["k8s.A"])),
        (only("FailedChecks", "True", "FailedChecks", "k8s.A, nameServers"), "nameServers", json!({"lost": true})),
        (only("HadNoNameServer", "True", "HadNoNameServer", ""), "nameServers", json!({"silentBefore": true})),
        (only("ControllerWarning", "True", "LogNotRead", "why"), "controllerWarning", json!({"reason": "LogNotRead", "message": "why"})),
        (only("UnsafeToReboot", "True", "ChangeFailed", "why"), "unsafeToReboot", json!("why")),
        (only("InstallerFailed", "True", "Installing", installer), "installerError", json!("exit code 1")),
        (only("Ready", "False", "Installing", installer), "installerError", json!("exit code 1")),
        (only("Ready", "False", "Installing", "installation: no such image"), "installerError", Value::Null),
        (settings.clone(), "encryption", json!({"keys": ["b", "a"], "resources": ["secrets", "*.apps"], "identity": true, "issuers": "c"})),
        (settings, "clusterSettings", json!([{"setting": "cni", "value": "none"}])),
        (json!({"reboot": {}}), "inherited", json!({"change": true})),
        (json!({"reboot": {}, "conditions": [condition("ChangeInherited", "False", "ChangeInherited", "")]}), "inherited", Value::Null),
        (pending(&[condition("Ready", "True", "Converged", "")]), "inherited", Value::Null),
        (pending(&[condition("Ready", "False", "RebootRequired", "")]), "inherited", json!({"effects": "WorstCase"})),
        (json!({"configHash": "a", "appliedHash": "a"}), "inherited", Value::Null),
        (assessed("ChangeAssessed"), "inherited", json!({"effects": "WipeForEphemeral"})),
        (assessed("ByMachine"), "inherited", json!({"effects": "RebootForFeatures"})),
        (assessed("ByMachineWithFeatures"), "inherited", Value::Null),
    ] {
        let migrated = read(&stored);
        assert_eq!(migrated[field], want, "{stored}");
        assert_eq!(read(&migrated), migrated, "a second migration of {stored}");
        let conditions = migrated["conditions"].to_string();
        for marker in ["ChangeInherited", "ChangeAssessed", "HadNoNameServer"] {
            assert!(!conditions.contains(marker), "{migrated}");
        }
    }
}
