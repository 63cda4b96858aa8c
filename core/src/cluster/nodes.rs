//! The few fields of a Kubernetes Node that say what can run on it.

use crate::talos::membership::{is_powered_off, node_of};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::DISK_PRESSURE;
use serde::Deserialize;
use std::collections::BTreeMap;

const HOSTNAME: &str = "kubernetes.io/hostname";
/// The only field that a selector can name.
const NAME: &str = "metadata.name";
/// Kubernetes, a cloud provider and Cilium set taints that begin so while a Node is not well.
const CONDITION_TAINTS: [&str; 3] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "node.cilium.io/agent-not-ready",
];

/// A Node.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct KubernetesNode {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Spec {
    unschedulable: bool,
    taints: Vec<Taint>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Taint {
    key: String,
    effect: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    conditions: Vec<Condition>,
}

/// A condition of any object.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

pub(super) fn is_true(conditions: Option<&[Condition]>, kind: &str) -> bool {
    let mut all = conditions.into_iter().flatten();
    all.any(|condition| condition.kind == kind && condition.status == "True")
}

impl KubernetesNode {
    /// Returns its name.
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    /// Whether it has this name or host name.
    pub fn is_called(&self, name: &str) -> bool {
        self.name() == name || self.label(HOSTNAME) == Some(name)
    }

    /// Whether its kubelet reports that it is ready.
    pub fn is_ready(&self) -> bool {
        is_true(Some(&self.status.conditions), "Ready")
    }

    /// Whether its kubelet is short of disk space, and admits no new Pods.
    pub fn has_disk_pressure(&self) -> bool {
        is_true(Some(&self.status.conditions), DISK_PRESSURE)
    }

    /// Whether Pods without tolerations may run on it when it is well.
    pub fn is_schedulable(&self) -> bool {
        let repels = |taint: &Taint| {
            let mut prefixes = CONDITION_TAINTS.iter();
            taint.effect != "PreferNoSchedule"
                && !prefixes.any(|prefix| taint.key.starts_with(prefix))
        };
        !self.spec.unschedulable && !self.spec.taints.iter().any(repels)
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.metadata.labels.get(key).map(String::as_str)
    }
}

/// What the status of a cluster needs of all its Nodes.
#[derive(Debug, Default)]
pub struct NodeList {
    /// Their names and system UUIDs.
    pub identities: Vec<(String, String)>,
    /// The names of those that have `DiskPressure`.
    pub full: Vec<String>,
}

/// The schedulable Nodes of a cluster. If there are more healthy ones than are drained at once, the lists may be incomplete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The names of those that are ready.
    pub healthy: Vec<String>,
    /// The names of the others.
    pub sick: Vec<String>,
    /// The names of the ready ones that have `DiskPressure`.
    pub full: Vec<String>,
}

impl Capacity {
    /// Leaves out the Nodes of workers that Ichor has powered off. Nobody repairs them, so no drain waits for them [off-on-purpose].
    #[must_use]
    pub fn without_off<'a>(mut self, machines: impl IntoIterator<Item = &'a TalosMachine>) -> Self {
        let off = machines
            .into_iter()
            .filter(|machine| is_powered_off(machine));
        let nodes: Vec<String> = off.filter_map(node_of).collect();
        self.sick.retain(|node| !nodes.contains(node));
        self
    }

    /// Whether another Node could take the Pods of these now.
    pub fn has_room_beside(&self, nodes: &[String]) -> bool {
        self.healthy
            .iter()
            .any(|node| !nodes.contains(node) && !self.full.contains(node))
    }

    /// Whether another Node is ready.
    pub fn has_healthy_beside(&self, nodes: &[String]) -> bool {
        self.healthy.iter().any(|node| !nodes.contains(node))
    }

    /// Returns the other Nodes that could take their Pods when they are well again.
    pub fn sick_beside(&self, nodes: &[String]) -> Vec<String> {
        let others = self.sick.iter().filter(|node| !nodes.contains(node));
        others.cloned().collect()
    }

    /// Whether there is another Node, ready or not.
    pub fn has_any_beside(&self, nodes: &[String]) -> bool {
        self.has_healthy_beside(nodes) || !self.sick_beside(nodes).is_empty()
    }
}

/// The required node affinity of a volume.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSelector {
    node_selector_terms: Vec<Term>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Term {
    match_expressions: Vec<Requirement>,
    match_fields: Vec<Requirement>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Requirement {
    key: String,
    operator: String,
    values: Vec<String>,
}

impl NodeSelector {
    /// Matches a Node as the scheduler does.
    pub(super) fn matches(&self, node: &KubernetesNode) -> bool {
        self.node_selector_terms.iter().any(|term| {
            let has_label = |wanted: &Requirement| wanted.accepts(node.label(&wanted.key));
            let has_name = |wanted: &Requirement| wanted.accepts(Some(node.name()));
            term.requirements().next().is_some()
                && term.match_expressions.iter().all(has_label)
                && term.match_fields.iter().all(has_name)
        })
    }

    /// Whether it lists one of these names, under whichever key.
    pub(super) fn lists(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let requirements = self.node_selector_terms.iter().flat_map(Term::requirements);
        let lists = requirements.filter(|requirement| requirement.operator == "In");
        lists
            .flat_map(|list| &list.values)
            .any(|value| is_wanted(value))
    }

    /// Whether only Nodes that it lists by name can match.
    pub(super) fn is_by_name(&self) -> bool {
        let is_list = |wanted: &Requirement| {
            wanted.operator == "In" && [HOSTNAME, NAME].contains(&wanted.key.as_str())
        };
        self.node_selector_terms
            .iter()
            .all(|term| term.requirements().any(is_list))
    }
}

impl Term {
    fn requirements(&self) -> impl Iterator<Item = &Requirement> {
        self.match_expressions.iter().chain(&self.match_fields)
    }
}

impl Requirement {
    /// An operator that Ichor does not know accepts every Node, so that no data is overlooked.
    fn accepts(&self, value: Option<&str>) -> bool {
        let is_listed = self
            .values
            .iter()
            .any(|listed| Some(listed.as_str()) == value);
        let number = |text: &str| text.parse::<i64>().ok();
        let bound = self.values.first().and_then(|text| number(text));
        let numbers = value.and_then(number).zip(bound);
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            "Gt" => numbers.is_some_and(|(own, bound)| own > bound),
            "Lt" => numbers.is_some_and(|(own, bound)| own < bound),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_sick_node_is_schedulable_and_a_reserved_one_is_not() {
        let taint = |key: &str, effect: &str| json!({"taints": [{"key": key, "effect": effect}]});
        for (spec, want) in [
            (json!({}), true),
            (json!({"unschedulable": true}), false),
            (taint("node.kubernetes.io/unreachable", "NoExecute"), true),
            (
                taint("node-role.kubernetes.io/control-plane", "NoSchedule"),
                false,
            ),
            (taint("node.cilium.io/agent-not-ready", "NoSchedule"), true),
            (taint("slow", "PreferNoSchedule"), true),
        ] {
            let node: KubernetesNode = from_value(json!({"spec": spec})).expect("a Node");
            assert_eq!(node.is_schedulable(), want, "{spec}");
        }
    }

    #[test]
    fn a_selector_matches_as_in_the_scheduler() {
        let node = json!({"metadata": {"name": "a", "labels": {"rack": "7"}}});
        let node: KubernetesNode = from_value(node).expect("a Node");
        for (key, operator, values, want) in [
            ("rack", "In", json!(["6", "7"]), true),
            ("zone", "In", json!(["7"]), false),
            ("zone", "NotIn", json!(["7"]), true),
            ("rack", "Exists", json!([]), true),
            ("rack", "DoesNotExist", json!([]), false),
            ("rack", "Gt", json!(["7"]), false),
            ("rack", "Lt", json!(["8"]), true),
            ("rack", "Newer", json!([]), true),
        ] {
            let requirement = json!({"key": key, "operator": operator, "values": values});
            let selector = json!({"nodeSelectorTerms": [{}, {"matchExpressions": [requirement]}]});
            let selector: NodeSelector = from_value(selector).expect("a selector");
            assert_eq!(selector.matches(&node), want, "{requirement}");
        }
    }
}
