//! Lets tests read a machine as if an earlier release had stored it.

use ichor_crds::TalosMachine;
use serde_json::json;

/// The fields of a machine's status that release 0.11.0 does not know.
const NEW_FIELDS: [&str; 13] = [
    "format",
    "health",
    "encryption",
    "failedChange",
    "failedControllers",
    "nameServers",
    "timeServers",
    "controllerWarning",
    "unsafeToReboot",
    "installerError",
    "inherited",
    "staged",
    "delivery",
];

/// Returns the machine as Ichor reads it after release 0.11.0 has written its status back.
pub(crate) fn overwritten(machine: &TalosMachine) -> TalosMachine {
    let mut stored = json!(machine);
    let status = stored["status"].as_object_mut().expect("a status");
    status.retain(|field, _| !NEW_FIELDS.contains(&field.as_str()));
    serde_json::from_value(stored).expect("a machine")
}
