//! The labels and taints with which a machine registers its Kubernetes Node.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::spec::Role;

pub(super) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// Labels and taints of a Kubernetes Node.
#[derive(Clone, Debug, Default)]
pub struct Registration {
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Taints as in the Kubernetes API.
    pub taints: Vec<Value>,
}

impl Registration {
    /// Extracts labels and taints from the v1alpha1 document, `KubeNodeConfig` and `KubeletConfig`.
    ///
    /// A worker changes its Node with the rights of its kubelet. If the API server rejects one label, none of them is set.
    pub(super) fn read(main: &Value, node: &Value, kubelet: &Value, role: Role) -> Self {
        let machine = &main["machine"];
        let mut labels = texts(&[&machine["nodeLabels"], &node["labels"]]);
        if role == Role::Worker && !labels.keys().all(|key| may_set(key)) {
            labels.clear();
        }
        let settings = [&machine["kubelet"]["extraConfig"], &kubelet["config"]];
        let registered = settings.map(|config| config["registerWithTaints"].as_array());
        let mut taints: Vec<Value> = registered
            .into_iter()
            .flatten()
            .flatten()
            .cloned()
            .collect();
        for (key, text) in texts(&[&machine["nodeTaints"], &node["taints"]]) {
            let (value, effect) = text.split_once(':').unwrap_or(("", text.as_str()));
            taints.push(json!({ "key": key, "value": value, "effect": effect }));
        }
        if role == Role::ControlPlane {
            labels.entry(CONTROL_PLANE.to_owned()).or_default();
            let schedulable = main["cluster"]["allowSchedulingOnControlPlanes"] == true;
            // KubeNodeConfig contains this taint if it is wanted.
            if node.is_null() && !schedulable {
                taints.push(json!({ "key": CONTROL_PLANE, "effect": "NoSchedule" }));
            }
        }
        Self { labels, taints }
    }
}

fn texts(maps: &[&Value]) -> BTreeMap<String, String> {
    let fields = maps.iter().filter_map(|map| map.as_object()).flatten();
    fields
        .map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned()))
        .collect()
}

/// Returns whether the admission plugin `NodeRestriction` allows a kubelet to set a label of its Node.
fn may_set(key: &str) -> bool {
    const KNOWN: [&str; 7] = [
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "topology.kubernetes.io/region",
        "topology.kubernetes.io/zone",
        "failure-domain.beta.kubernetes.io/region",
        "failure-domain.beta.kubernetes.io/zone",
    ];
    let namespace = key.split_once('/').map_or("", |(namespace, _)| namespace);
    let is_in = |domain: &str| {
        let rest = namespace.strip_suffix(domain);
        rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    let reserved = is_in("kubernetes.io") || is_in("k8s.io");
    !reserved
        || KNOWN.contains(&key)
        || is_in("node.kubernetes.io")
        || is_in("kubelet.kubernetes.io")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_sets_only_labels_that_its_kubelet_may_set() {
        for (key, allowed) in [
            ("rack", true),
            ("example.com/rack", true),
            ("notkubernetes.io/rack", true),
            ("topology.kubernetes.io/zone", true),
            ("node.kubernetes.io/rack", true),
            ("node-role.kubernetes.io/worker", false),
            ("node-restriction.kubernetes.io/rack", false),
            ("x.k8s.io/rack", false),
        ] {
            let main = json!({"machine": {"nodeLabels": {key: "a", "plain": "b"}}});
            let labels = |role| {
                let read = Registration::read(&main, &Value::Null, &Value::Null, role);
                read.labels.len()
            };
            assert_eq!(labels(Role::Worker), if allowed { 2 } else { 0 }, "{key}");
            assert_eq!(labels(Role::ControlPlane), 3, "{key}");
        }
    }

    #[test]
    fn taints_are_read_from_each_contract() {
        let taint = json!({"key": "a", "value": "b", "effect": "NoExecute"});
        let control_plane = json!({"key": CONTROL_PLANE, "effect": "NoSchedule"});
        let registered = json!({"registerWithTaints": [taint]});
        let old = json!({"machine": {"kubelet": {"extraConfig": registered}}});
        let older = json!({"machine": {"nodeTaints": {"a": "b:NoExecute"}}});
        let schedulable = json!({"cluster": {"allowSchedulingOnControlPlanes": true}});
        let (node, kubelet) = (
            json!({"taints": {"a": "b:NoExecute"}}),
            json!({"config": registered}),
        );
        let null = Value::Null;
        for (main, node, kubelet, role, want) in [
            (&old, &null, &null, Role::Worker, vec![&taint]),
            (&null, &null, &kubelet, Role::Worker, vec![&taint]),
            (
                &older,
                &null,
                &null,
                Role::ControlPlane,
                vec![&taint, &control_plane],
            ),
            (&null, &node, &null, Role::ControlPlane, vec![&taint]),
            (&schedulable, &null, &null, Role::ControlPlane, vec![]),
        ] {
            let read = Registration::read(main, node, kubelet, role);
            assert_eq!(
                read.taints.iter().collect::<Vec<_>>(),
                want,
                "{main} {node}"
            );
        }
    }
}
