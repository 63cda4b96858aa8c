//! Rules of TalosStorage.

use super::case::{Case, rule};
use serde_json::{Value, json};

const FIXED: [&str; 2] = [
    "filesystem cannot be set, cleared or changed after creation; remove the volume, wipe it on its machines, then add it again",
    "encryption cannot be set, cleared or changed after creation; remove the volume, wipe it on its machines, then add it again",
];

/// Returns the only volume of the example with a change.
fn volume(change: &Value) -> Value {
    let mut volume = json!({
        "name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "100GiB", "maxSize": "80%",
        "filesystem": "xfs", "encryption": {"key": "tpm"},
    });
    for (field, value) in change.as_object().into_iter().flatten() {
        volume[field] = value.clone();
    }
    if let Some(fields) = volume.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    json!({"volumes": [volume]})
}

pub fn cases() -> Vec<Case> {
    let mut cases = super::patch::target("data");
    let sizes = json!({"minSize": null, "maxSize": null});
    cases.extend([
        rule(
            "data",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"clusterRef": {"name": "prod 1"}}),
            json!({}),
        ),
        rule(
            "data",
            "must be 1 to 34 letters, digits and dashes",
            volume(&json!({"name": "data_1"})),
            volume(&json!({"name": "Data-1"})),
        ),
        rule(
            "data",
            "a volume requires minSize, maxSize or both",
            volume(&sizes),
            volume(&json!({"minSize": null})),
        ),
        rule(
            "data",
            "must be a size such as 100GiB",
            volume(&json!({"minSize": "10%"})),
            volume(&json!({"minSize": "1.5TB"})),
        ),
        rule(
            "data",
            "must be a size such as 100GiB",
            volume(&json!({"minSize": "100m"})),
            volume(&json!({"minSize": "100Gi"})),
        ),
        rule(
            "data",
            "must be a size such as 100GiB",
            volume(&json!({"minSize": "100Gb"})),
            volume(&json!({"minSize": "100 GB"})),
        ),
        rule(
            "data",
            "must be a size such as 500GiB or 80%",
            volume(&json!({"maxSize": "half"})),
            volume(&json!({"maxSize": "500GiB"})),
        ),
        stored(FIXED[0], &json!({"filesystem": "ext4"})),
        stored(FIXED[0], &json!({"filesystem": null})),
        stored(FIXED[1], &json!({"encryption": {"key": "nodeID"}})),
        stored(FIXED[1], &json!({"encryption": null})),
        rule(
            "data",
            "clusterRef cannot change after creation; create another TalosStorage",
            json!({"clusterRef": {"name": "other"}}),
            json!({"target": {"role": "controlplane"}}),
        )
        .of_stored(json!({}), Value::Null),
    ]);
    cases
}

/// The fields of a volume are immutable. A volume with another name is a different one.
fn stored(message: &'static str, change: &Value) -> Case {
    let other = volume(&json!({"name": "other", "filesystem": "ext4", "encryption": null}));
    rule("data", message, volume(change), other).of_stored(json!({}), Value::Null)
}
