//! Determines the labels and taints that Ichor sets on the Kubernetes Node of a worker, because its kubelet may not set them
//! (`NodeRestriction`). On a control plane, Talos sets all labels and taints.

use ichor_crds::{MachineRole, Taint, TalosMachineSpec, is_worker_role};
use k8s_openapi::api::core::v1::Taint as NodeTaint;
use std::collections::{BTreeMap, BTreeSet};

/// Annotation of a Node with the taints that Ichor set, such as `gpu:NoSchedule,edge:NoExecute`. The taints of a Node are a single field
/// for the API server, so it does not record who set which taint.
pub const OWN_TAINTS: &str = "ichor.maesh.dev/taints";

/// Labels and taints that Ichor sets on a Node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSettings {
    /// The labels.
    pub labels: BTreeMap<String, String>,
    /// The taints.
    pub taints: Vec<Taint>,
}

impl NodeSettings {
    /// Returns what Ichor sets on the Node of a machine.
    pub fn of(machine: &TalosMachineSpec) -> Self {
        if machine.role != Some(MachineRole::Worker) {
            return Self::default();
        }
        let mut labels = machine.labels.clone();
        labels.retain(|key, _| is_worker_role(key));
        Self {
            labels,
            taints: machine.taints.clone(),
        }
    }

    /// Whether the labels of a Node must be changed. `own` has the keys of the labels that Ichor set.
    pub fn changes_labels<'a>(
        &self,
        current: &BTreeMap<String, String>,
        mut own: impl Iterator<Item = &'a str>,
    ) -> bool {
        let mut wanted = self.labels.iter();
        wanted.any(|(key, value)| current.get(key) != Some(value))
            || own.any(|key| !self.labels.contains_key(key))
    }

    /// Returns the new taints of a Node and the new value of [`OWN_TAINTS`]; `None` if nothing changes. `own` is the current value. Taints
    /// of others stay.
    pub fn change_taints(
        &self,
        current: &[NodeTaint],
        own: &str,
    ) -> Option<(Vec<NodeTaint>, String)> {
        let wanted = self.taints.iter().map(|it| id(&it.key, &it.effect));
        let wanted: BTreeSet<String> = wanted.collect();
        let set_before: BTreeSet<&str> = own.split(',').collect();
        let stays = |taint: &&NodeTaint| {
            let id = id(&taint.key, &taint.effect);
            wanted.contains(&id) || !set_before.contains(id.as_str())
        };
        let mut taints: Vec<NodeTaint> = current.iter().filter(stays).cloned().collect();
        for Taint { key, value, effect } in &self.taints {
            let value = value.clone().filter(|value| !value.is_empty());
            let mut existing = taints.iter_mut();
            match existing.find(|it| it.key == *key && it.effect == *effect) {
                Some(taint) => taint.value = value,
                None => taints.push(NodeTaint {
                    key: key.clone(),
                    value,
                    effect: effect.clone(),
                    time_added: None,
                }),
            }
        }
        let wanted: Vec<String> = wanted.into_iter().collect();
        let wanted = wanted.join(",");
        (taints != current || wanted != own).then_some((taints, wanted))
    }
}

/// Identifies a taint on its Node.
fn id(key: &str, effect: &str) -> String {
    format!("{key}:{effect}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn settings(role: &str, labels: &Value, taints: &Value) -> NodeSettings {
        let uuid = "4c4c4544-0042-3510-8052-b4c04f463133";
        let spec = json!({
            "approval": "Approved", "role": role, "identity": {"uuid": uuid}, "labels": labels, "taints": taints,
        });
        NodeSettings::of(&serde_json::from_value(spec).expect("a spec"))
    }

    #[test]
    fn a_worker_gets_its_taints_and_the_labels_of_its_roles() {
        let labels = json!({
            "rack": "r7",
            "node-role.kubernetes.io/gpu": "",
            "node-role.kubernetes.io/control-plane": "",
            "node-role.kubernetes.io/master": "",
            "node-restriction.kubernetes.io/tier": "a",
        });
        let taints = json!([{"key": "gpu", "effect": "NoSchedule"}]);
        let worker = settings("worker", &labels, &taints);
        let keys: Vec<&String> = worker.labels.keys().collect();
        assert_eq!(keys, ["node-role.kubernetes.io/gpu"]);
        assert_eq!(worker.taints.len(), 1);
        let control_plane = settings("controlplane", &labels, &taints);
        assert_eq!(control_plane, NodeSettings::default());
    }

    #[test]
    fn labels_change_if_one_is_missing_or_no_longer_wanted() {
        let (gpu, edge) = (
            "node-role.kubernetes.io/gpu",
            "node-role.kubernetes.io/edge",
        );
        let wanted = settings("worker", &json!({gpu: "yes"}), &json!([]));
        for (current, own, want) in [
            (json!({}), vec![], true),
            (json!({gpu: "no"}), vec![gpu], true),
            (json!({gpu: "yes"}), vec![gpu], false),
            (json!({gpu: "yes", edge: ""}), vec![gpu], false),
            (json!({gpu: "yes", edge: ""}), vec![edge, gpu], true),
        ] {
            let labels = serde_json::from_value(current.clone()).expect("labels");
            let changes = wanted.changes_labels(&labels, own.iter().copied());
            assert_eq!(changes, want, "{current} {own:?}");
        }
    }

    #[test]
    fn only_own_taints_are_removed() {
        let gpu = json!({"key": "gpu", "effect": "NoSchedule"});
        let gpu_with = |value: &str| json!({"key": "gpu", "value": value, "effect": "NoSchedule"});
        let foreign = json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"});
        let since = "2026-01-02T03:04:05Z";
        let evicts = json!({"key": "gpu", "effect": "NoExecute", "timeAdded": since});
        let own = "gpu:NoSchedule";
        for (what, wanted, current, before, want) in [
            ("nothing", json!([]), json!([foreign]), "", None),
            (
                "new",
                json!([gpu]),
                json!([foreign]),
                "",
                Some((json!([foreign, gpu]), own)),
            ),
            ("set", json!([gpu]), json!([foreign, gpu]), own, None),
            (
                "set by the kubelet",
                json!([gpu]),
                json!([gpu]),
                "",
                Some((json!([gpu]), own)),
            ),
            (
                "another value",
                json!([gpu_with("a")]),
                json!([gpu_with("b"), evicts]),
                own,
                Some((json!([gpu_with("a"), evicts]), own)),
            ),
            (
                "no longer wanted",
                json!([]),
                json!([gpu, foreign, evicts]),
                own,
                Some((json!([foreign, evicts]), "")),
            ),
            (
                "removed by a person",
                json!([gpu]),
                json!([]),
                own,
                Some((json!([gpu]), own)),
            ),
        ] {
            let current: Vec<NodeTaint> = serde_json::from_value(current).expect("taints");
            let changed = settings("worker", &json!({}), &wanted).change_taints(&current, before);
            let changed = changed.map(|(taints, own)| (json!(taints), own));
            let want = want.map(|(taints, own)| (taints, own.to_owned()));
            assert_eq!(changed, want, "{what}");
        }
    }
}
