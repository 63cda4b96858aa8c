//! Tests the decisions of discovery by the sentences of the records.

mod configured;
mod maintenance;
mod rounds;

use super::Place;
use ichor_crds::{MachineIdentity, TalosMachine};
use serde_json::{Value, json};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
const SWAPPED: &str = "44454c4c-4200-1035-8052-b4c04f463133";
const ZEROS: &str = "00000000-0000-0000-0000-000000000000";
const MAC: &str = "02:00:00:00:00:07";
const FIRST: &str = "6a71aMg8rs2dDPiuLecyL9e18nJPVoxry2MST0uIR7I=";
const SECOND: &str = "tXH9mqNnwn9Tj0RkSt5Zk6bXkHn1QW2jHrmSmBhwNzA=";

fn place(address: &str) -> Place<'static> {
    Place {
        cluster: "prod",
        namespace: None,
        address: address.parse().expect("an address"),
        is_endpoint: address == "10.5.0.2",
        is_managed: true,
    }
}

fn identity(uuid: &str, serial: &str, mac: &str) -> MachineIdentity {
    MachineIdentity {
        uuid: uuid.to_owned(),
        serial: serial.to_owned(),
        macs: vec![mac.to_owned()],
    }
}

/// A machine at 10.5.0.7 whose certificate had the fingerprint `FIRST`.
fn machine(spec: &Value, status: &Value) -> TalosMachine {
    let mut object = json!({
        "metadata": {"name": UUID},
        "spec": {"approval": "Pending", "endpoint": "10.5.0.7", "identity": identity(UUID, "5B5RF13", MAC)},
        "status": {"maintenanceFingerprint": FIRST},
    });
    for (part, changes) in [("spec", spec), ("status", status)] {
        for (key, value) in changes.as_object().expect("fields") {
            object[part][key] = value.clone();
        }
    }
    serde_json::from_value(object).expect("a machine")
}

fn approved(status: &Value) -> TalosMachine {
    let spec = json!({"approval": "Approved", "maintenanceFingerprint": FIRST});
    machine(&spec, status)
}
