//! Rules of TalosConfigPatch.

use super::case::{Case, rule};
use serde_json::{Value, json};

pub fn cases() -> Vec<Case> {
    let mut cases = target("worker-kubelet");
    cases.push(rule(
        "worker-kubelet",
        "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
        json!({"clusterRef": {"name": "prod_1"}}),
        json!({}),
    ));
    cases.push(rule(
        "worker-kubelet",
        "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
        json!({"patch": null, "secretRef": {"name": "My_Secret"}}),
        json!({"patch": null, "secretRef": {"name": "my-secret", "key": "a.yaml"}}),
    ));
    cases.push(rule(
        "worker-kubelet",
        "must be a contract such as v1.14",
        json!({"contract": "v1.14.3"}),
        json!({"contract": "v1.14"}),
    ));
    cases.push(rule(
        "worker-kubelet",
        "exactly one of patch and secretRef is required",
        json!({"secretRef": {"name": "registry"}}),
        json!({"patch": null, "secretRef": {"name": "registry"}}),
    ));
    cases.push(
        rule(
            "worker-kubelet",
            "clusterRef cannot change after creation; create another TalosConfigPatch",
            json!({"clusterRef": {"name": "other"}}),
            json!({"priority": -5, "patch": "machine: {}"}),
        )
        .of_stored(json!({}), Value::Null),
    );
    cases
}

/// Rules of a target, which several kinds have.
pub fn target(example: &'static str) -> Vec<Case> {
    let expression = |operator: &str, values: Value| json!({"target": {"selector": {"matchExpressions": [{"key": "rack", "operator": operator, "values": values}]}}});
    vec![
        rule(
            example,
            "must be names of TalosMachines: lower-case UUIDs, as shown by \"kubectl get talosmachines\"",
            json!({"target": {"machines": ["worker-7"]}}),
            json!({"target": {"machines": ["4c4c4544-0042-3510-8052-b4c04f463137"]}}),
        ),
        rule(
            example,
            "In and NotIn require values; Exists and DoesNotExist may not have any",
            expression("NotIn", json!([])),
            expression("NotIn", json!(["r7"])),
        ),
        rule(
            example,
            "In and NotIn require values; Exists and DoesNotExist may not have any",
            expression("Exists", json!(["r7"])),
            expression("Exists", json!([])),
        ),
        rule(
            example,
            "the key of a label may have at most 317 characters",
            json!({"target": {"selector": {"matchLabels": {"l".repeat(318): ""}}}}),
            json!({"target": {"selector": {"matchLabels": {"l".repeat(317): ""}}}}),
        ),
    ]
}
