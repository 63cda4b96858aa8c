//! Rules of MachineReclaim (record 0136). `tests/integration/conformance` tests them with every kind of write.

use super::case::{Case, rule};
use serde_json::{Value, json};

/// The message for immutable fields.
macro_rules! stands {
    ($field:literal, $why:literal) => {
        concat!(
            $field,
            " cannot change after ",
            $why,
            "; delete this request and create another"
        )
    };
    ($field:literal) => {
        stands!($field, "the machine's UUID is confirmed")
    };
}

macro_rules! inspected {
    ($field:literal) => {
        stands!($field, "the machine is inspected")
    };
}

pub fn cases() -> Vec<Case> {
    let mut cases = request();
    cases.extend(consent());
    cases
}

fn request() -> Vec<Case> {
    let stored = |case: Case| case.of_stored(json!({}), Value::Null);
    let force = || json!({"force": true, "confirmClusterName": "prod"});
    vec![
        rule(
            "old-worker-9",
            "exactly one of credentialSecretRef and clusterCredentials: true is required",
            json!({"clusterCredentials": false}),
            json!({"clusterCredentials": null, "credentialSecretRef": {"name": "pasted"}}),
        ),
        rule(
            "old-worker-9",
            "clusterCredentials requires clusterRef: the cluster whose credentials are used",
            json!({"clusterRef": null}),
            json!({}),
        ),
        rule(
            "old-worker-9",
            "must be an IP address such as 10.5.0.7",
            json!({"address": "10.5.0.19:50000"}),
            json!({"address": "fd00:5::19"}),
        ),
        rule(
            "old-worker-9",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"clusterRef": {"name": "-prod"}}),
            json!({}),
        ),
        rule(
            "lab-machine",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"credentialSecretRef": {"name": "Lab"}}),
            json!({"credentialSecretRef": {"name": "lab.1"}}),
        ),
        stored(rule(
            "old-worker-9",
            "address cannot change after creation; create another MachineReclaim",
            json!({"address": "10.5.0.20"}),
            force(),
        )),
        stored(rule(
            "lab-machine",
            "clusterRef cannot be set, cleared or changed after creation; create another MachineReclaim",
            json!({"clusterRef": {"name": "prod"}}),
            force(),
        )),
        stored(rule(
            "lab-machine",
            "clusterCredentials cannot be set, cleared or changed after creation; create another MachineReclaim",
            json!({"clusterCredentials": false}),
            force(),
        )),
        stored(rule(
            "lab-machine",
            "credentialSecretRef cannot be set, cleared or changed after creation; create another MachineReclaim",
            json!({"credentialSecretRef": {"name": "other"}}),
            force(),
        )),
    ]
}

/// Fields that are immutable after the inspection or after the consent. A wrong UUID is no consent, and the case of its letters does not
/// matter.
fn consent() -> Vec<Case> {
    let uuid = "4c4c4544-0042-3510-8052-b4c04f463133";
    let seen = |spec: Value, message, refused, accepted| {
        let inspection = json!({"identity": {"uuid": uuid}, "clusterNameNeeded": "prod"});
        rule("old-worker-9", message, refused, accepted).of_stored(
            spec,
            json!({"phase": "AwaitingConfirmation", "inspection": inspection}),
        )
    };
    let named = || json!({"confirmClusterName": "prod"});
    vec![
        seen(
            json!({"confirmUUID": uuid.to_uppercase()}),
            stands!("confirmUUID"),
            json!({"confirmUUID": null}),
            named(),
        ),
        seen(
            json!({"confirmUUID": uuid, "confirmClusterName": "prod"}),
            stands!("confirmClusterName"),
            json!({"confirmClusterName": "lab"}),
            json!({}),
        ),
        // Between the inspection and the consent, the options of the reset cannot change.
        seen(
            json!({}),
            inspected!("force"),
            json!({"force": true}),
            json!({"confirmUUID": uuid, "confirmClusterName": "prod"}),
        ),
        seen(
            json!({"force": true}),
            inspected!("forceUngraceful"),
            json!({"forceUngraceful": true, "confirmUUID": uuid}),
            json!({"confirmUUID": uuid}),
        ),
        seen(
            json!({"confirmUUID": uuid}),
            inspected!("forceUngraceful"),
            json!({"forceUngraceful": true}),
            named(),
        ),
        seen(
            json!({"confirmUUID": uuid.replace('3', "4")}),
            "address cannot change after creation; create another MachineReclaim",
            json!({"address": "10.5.0.20"}),
            json!({"confirmUUID": uuid, "confirmClusterName": "prod"}),
        ),
    ]
}
