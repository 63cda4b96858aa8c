//! Reads from Kubernetes Nodes where Pods can run, and matches Nodes against the node affinity of a
//! volume.

use crate::talos::membership::{is_powered_off, node_of};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::DISK_PRESSURE;
use serde::Deserialize;
use std::collections::BTreeMap;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The only field that `matchFields` of a node selector can name.
const NAME_FIELD: &str = "metadata.name";
/// Prefixes of the taints that Kubernetes, a cloud provider or Cilium sets while a Node is
/// unhealthy.
const CONDITION_TAINTS: [&str; 3] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "node.cilium.io/agent-not-ready",
];

/// The fields of a Kubernetes Node that Ichor reads.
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
    conditions
        .into_iter()
        .flatten()
        .any(|condition| condition.kind == kind && condition.status == "True")
}

/// Whether a condition of a Node says that its kubelet is short of disk space.
pub fn is_disk_pressure(kind: &str, status: &str) -> bool {
    kind == DISK_PRESSURE && status == "True"
}

impl KubernetesNode {
    /// Returns the name of the Node.
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    /// Whether `name` is the Node's name, or its label `kubernetes.io/hostname`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name() == name || self.label(HOSTNAME_LABEL) == Some(name)
    }

    /// Whether the kubelet reports that the Node is ready.
    pub fn is_ready(&self) -> bool {
        is_true(Some(&self.status.conditions), "Ready")
    }

    /// Whether the Node is short of disk space, so that the kubelet admits no new Pods.
    pub fn has_disk_pressure(&self) -> bool {
        self.status
            .conditions
            .iter()
            .any(|condition| is_disk_pressure(&condition.kind, &condition.status))
    }

    /// Whether Pods without tolerations may run on the Node when it is healthy. Taints that only
    /// mark an unhealthy Node are ignored.
    pub fn is_schedulable(&self) -> bool {
        let repels = |taint: &Taint| {
            let is_temporary = CONDITION_TAINTS
                .iter()
                .any(|prefix| taint.key.starts_with(prefix));
            taint.effect != "PreferNoSchedule" && !is_temporary
        };
        !self.spec.unschedulable && !self.spec.taints.iter().any(repels)
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.metadata.labels.get(key).map(String::as_str)
    }
}

/// The facts about all Nodes that the status of a cluster needs.
#[derive(Debug, Default)]
pub struct NodeList {
    /// The name and the system UUID of each Node.
    pub identities: Vec<(String, String)>,
    /// The names of the Nodes that have `DiskPressure`.
    pub full: Vec<String>,
    /// The Nodes that are ready.
    pub ready: Vec<ReadyNode>,
}

/// A Node that is ready.
#[derive(Debug)]
pub struct ReadyNode {
    /// Its name.
    pub name: String,
    /// Its IP addresses.
    pub addresses: Vec<std::net::IpAddr>,
}

/// The schedulable Nodes of a cluster, which could take the Pods of a drained Node.
///
/// The lists may be incomplete: Ichor stops listing Nodes when it has found more healthy Nodes than
/// it drains at once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The names of the Nodes that are ready.
    pub healthy: Vec<String>,
    /// The names of the Nodes that are not ready.
    pub sick: Vec<String>,
    /// The names of the ready Nodes that have `DiskPressure`. They are also in `healthy`.
    pub full: Vec<String>,
}

impl Capacity {
    /// Removes the workers that Ichor has powered off from `sick`. They are off on purpose, so a
    /// drain must not wait for them to recover [off-on-purpose].
    #[must_use]
    pub fn without_powered_off<'a>(
        mut self,
        machines: impl IntoIterator<Item = &'a TalosMachine>,
    ) -> Self {
        let powered_off: Vec<String> = machines
            .into_iter()
            .filter(|machine| is_powered_off(machine))
            .filter_map(node_of)
            .collect();
        self.sick.retain(|node| !powered_off.contains(node));
        self
    }

    /// Whether a Node other than `nodes` is ready and has disk space for more Pods.
    pub fn has_room_outside(&self, nodes: &[String]) -> bool {
        self.healthy
            .iter()
            .any(|node| !nodes.contains(node) && !self.full.contains(node))
    }

    /// Whether a Node other than `nodes` is ready.
    pub(crate) fn has_healthy_outside(&self, nodes: &[String]) -> bool {
        self.healthy.iter().any(|node| !nodes.contains(node))
    }

    /// Returns the Nodes other than `nodes` that are not ready. They could take Pods once they
    /// recover.
    pub(crate) fn unready_outside(&self, nodes: &[String]) -> Vec<String> {
        self.sick
            .iter()
            .filter(|node| !nodes.contains(node))
            .cloned()
            .collect()
    }

    /// Whether there is a schedulable Node other than `nodes`, ready or not.
    pub fn has_any_outside(&self, nodes: &[String]) -> bool {
        self.has_healthy_outside(nodes) || !self.unready_outside(nodes).is_empty()
    }
}

/// The required node affinity of a volume.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NodeSelector {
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
    /// Whether the selector matches a Node, by the rules of the Kubernetes scheduler.
    pub(super) fn matches(&self, node: &KubernetesNode) -> bool {
        self.node_selector_terms.iter().any(|term| {
            let has_label = |wanted: &Requirement| wanted.accepts(node.label(&wanted.key));
            let has_name = |wanted: &Requirement| wanted.accepts(Some(node.name()));
            // An empty term matches no Node.
            term.requirements().next().is_some()
                && term.match_expressions.iter().all(has_label)
                && term.match_fields.iter().all(has_name)
        })
    }

    /// Whether any `In` requirement has a value that `is_wanted` accepts, regardless of its key.
    pub(super) fn lists_value(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.node_selector_terms
            .iter()
            .flat_map(Term::requirements)
            .filter(|requirement| requirement.operator == "In")
            .flat_map(|requirement| &requirement.values)
            .any(|value| is_wanted(value))
    }

    /// Whether the selector can match only Nodes that it lists by name or host name.
    pub(super) fn selects_only_by_name(&self) -> bool {
        let is_list = |wanted: &Requirement| {
            wanted.operator == "In" && [HOSTNAME_LABEL, NAME_FIELD].contains(&wanted.key.as_str())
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
    /// Whether a Node's label or field meets the requirement. An unknown operator accepts every
    /// Node, so that no Node with data of the volume is overlooked.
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
