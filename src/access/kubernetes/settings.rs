//! Sets the labels and taints of the Kubernetes Node of a worker that its kubelet may not set.

use super::object::{Annotations, ManagedFields};
use super::own::LABELS;
use super::{AccessRefused, Nodes, OwnNode};
use ichor_core::talos::settings::NodeSettings;
use k8s_openapi::api::core::v1::Taint;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Node {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    labels: BTreeMap<String, String>,
    annotations: Annotations,
    managed_fields: Vec<ManagedFields>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    taints: Vec<Taint>,
}

impl Nodes {
    /// Gives a Node the wanted labels and taints if something differs. Those of other clients stay. Returns whether the Node was changed.
    pub async fn set(&self, node: &OwnNode, wanted: &NodeSettings) -> Result<bool, AccessRefused> {
        if !node.has_settings && *wanted == NodeSettings::default() {
            return Ok(false);
        }
        let current: Option<Node> = self.get_as(&node.name).await?;
        let (labels, taints) = current.unwrap_or_default().changes(wanted);
        if !labels && !taints {
            return Ok(false);
        }
        self.check_unique(node).await?;
        if labels {
            let labels = json!({"metadata": {"labels": wanted.labels}});
            self.apply(LABELS, node, labels).await?;
        }
        if taints {
            self.update_taints(node, wanted).await?;
        }
        Ok(true)
    }
}

impl Node {
    /// Returns whether the labels and the taints must be changed.
    fn changes(&self, wanted: &NodeSettings) -> (bool, bool) {
        let managed = self.metadata.managed_fields.iter();
        let own = managed.filter(|fields| fields.are_applied_by(LABELS));
        let own = own.flat_map(ManagedFields::labels);
        let taints = &self.metadata.annotations.own_taints;
        (
            wanted.changes_labels(&self.metadata.labels, own),
            wanted.change_taints(&self.spec.taints, taints).is_some(),
        )
    }
}
