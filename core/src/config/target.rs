//! Decides whether an object, such as a TalosConfigPatch, applies to a machine.

pub mod blank;

use ichor_crds::{LabelOperator, LocalReference, MachineSelector, MachineTarget, TalosMachine};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// Whether an object of this cluster applies to the machine.
pub fn applies(
    cluster: &LocalReference,
    target: Option<&MachineTarget>,
    machine: &TalosMachine,
) -> bool {
    machine.spec.cluster_ref.as_ref() == Some(cluster) && includes(target, machine)
}

/// Whether the target of an object includes the machine. Without a target, all machines of the cluster are included.
pub fn includes(target: Option<&MachineTarget>, machine: &TalosMachine) -> bool {
    let Some(target) = target else {
        return true;
    };
    let role = target.role.is_none() || target.role == machine.spec.role;
    let listed = target.machines.is_empty() || target.machines.contains(&machine.name_any());
    let selector = target.selector.as_ref();
    role && listed && selector.is_none_or(|it| selects(it, machine.labels()))
}

fn selects(selector: &MachineSelector, labels: &BTreeMap<String, String>) -> bool {
    let mut wanted = selector.match_labels.iter();
    let mut requirements = selector.match_expressions.iter();
    wanted.all(|(key, value)| labels.get(key) == Some(value))
        && requirements.all(|it| {
            let value = labels.get(&it.key);
            let is_listed = value.is_some_and(|value| it.values.contains(value));
            match it.operator {
                LabelOperator::In => is_listed,
                LabelOperator::NotIn => !is_listed,
                LabelOperator::Exists => value.is_some(),
                LabelOperator::DoesNotExist => value.is_none(),
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

    #[test]
    fn a_target_includes_machines_that_match_all_its_fields() {
        let spec = json!({"approval": "Approved", "role": "worker", "identity": {"uuid": UUID}});
        let spec = serde_json::from_value(spec).expect("a spec");
        let mut machine = TalosMachine::new(UUID, spec);
        machine
            .labels_mut()
            .insert("rack".to_owned(), "r7".to_owned());
        let expression = |key: &str, operator: &str, values: Value| {
            let requirement = json!({"key": key, "operator": operator, "values": values});
            json!({"selector": {"matchExpressions": [requirement]}})
        };
        for (target, want) in [
            (Value::Null, true),
            (json!({}), true),
            (json!({"role": "worker"}), true),
            (json!({"role": "controlplane"}), false),
            (json!({"machines": [UUID]}), true),
            (
                json!({"machines": ["9f0c0000-0042-3510-8052-b4c04f463134"]}),
                false,
            ),
            (json!({"machines": [UUID], "role": "controlplane"}), false),
            (json!({"selector": {"matchLabels": {"rack": "r7"}}}), true),
            (json!({"selector": {"matchLabels": {"rack": "r8"}}}), false),
            (json!({"selector": {"matchLabels": {"row": "r7"}}}), false),
            (expression("rack", "In", json!(["r6", "r7"])), true),
            (expression("rack", "In", json!(["r6"])), false),
            (expression("row", "In", json!(["r7"])), false),
            (expression("rack", "NotIn", json!(["r7"])), false),
            (expression("row", "NotIn", json!(["r7"])), true),
            (expression("rack", "Exists", json!([])), true),
            (expression("row", "Exists", json!([])), false),
            (expression("rack", "DoesNotExist", json!([])), false),
            (expression("row", "DoesNotExist", json!([])), true),
        ] {
            let parsed: Option<MachineTarget> =
                serde_json::from_value(target.clone()).expect("a target");
            assert_eq!(includes(parsed.as_ref(), &machine), want, "{target}");
        }
        machine.spec.cluster_ref = Some(LocalReference::new("prod"));
        for (cluster, want) in [("prod", true), ("stage", false)] {
            let cluster = LocalReference::new(cluster);
            assert_eq!(applies(&cluster, None, &machine), want, "{cluster:?}");
        }
    }
}
