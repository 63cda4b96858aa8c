//! The labels and taints that a configuration gives the Kubernetes Node of its machine.

use crate::config::Config;
use crate::talos::schema::MAIN;
use ichor_crds::kubelet_may_set;
use serde_json::Value;
use std::collections::BTreeMap;

/// A field in the main document and in its separate one, by the kind of the document.
type Fields = [(&'static str, &'static str); 2];

const LABELS: Fields = [(MAIN, "/machine/nodeLabels"), ("KubeNodeConfig", "/labels")];
const TAINTS: Fields = [(MAIN, "/machine/nodeTaints"), ("KubeNodeConfig", "/taints")];
const KUBELET_LABELS: Fields = [
    (MAIN, "/machine/kubelet/extraArgs/node-labels"),
    ("KubeletConfig", "/extraArgs/node-labels"),
];
const KUBELET_TAINTS: Fields = [
    (MAIN, "/machine/kubelet/extraConfig/registerWithTaints"),
    ("KubeletConfig", "/config/registerWithTaints"),
];
const KUBELET_TAINTS_ARGUMENT: Fields = [
    (MAIN, "/machine/kubelet/extraArgs/register-with-taints"),
    ("KubeletConfig", "/extraArgs/register-with-taints"),
];

/// The keys of labels and taints that are new after a patch, or have another value.
#[derive(Clone, Debug)]
pub struct NodeChanges {
    /// Labels that Talos sets.
    pub labels: Vec<String>,
    /// Taints that Talos sets.
    pub taints: Vec<String>,
    /// Labels in the argument `node-labels` of the kubelet.
    pub kubelet_labels: Vec<String>,
    /// Whether the taints with which the kubelet registers its Node have changed.
    pub changes_kubelet_taints: bool,
}

impl NodeChanges {
    /// Why the Node would not get its labels. Talos sets them in one update, with the identity of the kubelet on workers.
    pub fn problems(&self, control_plane: bool) -> Vec<String> {
        let forbidden = |keys: &[String]| keys.iter().find(|key| !kubelet_may_set(key)).cloned();
        let argument = forbidden(&self.kubelet_labels).map(|key| format!(
            "the kubelet may not set the label {key} with its argument node-labels, and may not start: remove the label and use kubectl label node"
        ));
        let label = forbidden(&self.labels).filter(|_| !control_plane).map(|key| format!(
            "a worker's kubelet may not set the label {key} (NodeRestriction) and would then set no labels at all: set spec.target.role to controlplane, or remove the label and use kubectl label node"
        ));
        argument.into_iter().chain(label).collect()
    }

    pub(crate) fn between(before: &Config, after: &Config) -> Self {
        let changed = |fields| {
            let old = entries(before, fields);
            let mut new = entries(after, fields);
            new.retain(|key, value| old.get(key) != Some(&*value));
            new.into_keys().map(str::to_owned).collect()
        };
        Self {
            labels: changed(&LABELS),
            taints: changed(&TAINTS),
            kubelet_labels: changed(&KUBELET_LABELS),
            changes_kubelet_taints: [&KUBELET_TAINTS, &KUBELET_TAINTS_ARGUMENT]
                .into_iter()
                .any(|fields| !values(before, fields).eq(values(after, fields))),
        }
    }
}

/// The values of a field in the documents that set it.
fn values<'a>(config: &'a Config, fields: &Fields) -> impl Iterator<Item = &'a Value> {
    config.documents().iter().filter_map(|document| {
        let (_, field) = fields.iter().find(|(kind, _)| *kind == document.kind())?;
        document.value().pointer(field)
    })
}

/// The entries of a map, or of an argument such as `a=b,c=d`.
fn entries<'a>(config: &'a Config, fields: &Fields) -> BTreeMap<&'a str, &'a str> {
    let mut found: BTreeMap<&str, &str> = BTreeMap::new();
    for value in values(config, fields) {
        match value {
            Value::Object(map) => {
                found.extend(map.iter().map(|(key, value)| (key.as_str(), text(value))));
            }
            Value::Array(items) => found.extend(items.iter().flat_map(pairs)),
            value => found.extend(pairs(value)),
        }
    }
    found
}

fn pairs(argument: &Value) -> impl Iterator<Item = (&str, &str)> {
    let pairs = text(argument).split(',');
    pairs.map(|pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key.trim(), value.trim())
    })
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
