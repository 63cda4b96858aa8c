//! Sets the labels and taints of the Kubernetes Node of a worker that its kubelet may not set.

use super::object::{Annotations, ManagedFields};
use super::own::LABELS;
use super::{AccessRefused, NODES, Nodes, OwnNode};
use ichor_core::node::settings::{NodeSettings, OWN_TAINTS};
use k8s_openapi::api::core::v1::Taint;
use kube::api::PostParams;
use kube::core::Request;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tokio::sync::Semaphore;

/// Limits the number of whole Nodes in memory.
static WHOLE_NODES: Semaphore = Semaphore::const_new(4);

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

/// A Node with all its fields, for an update.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct WholeNode {
    metadata: WholeMetadata,
    spec: WholeSpec,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct WholeMetadata {
    uid: String,
    annotations: BTreeMap<String, String>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct WholeSpec {
    taints: Vec<Taint>,
    #[serde(flatten)]
    others: Map<String, Value>,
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

    /// Reads the Node again and replaces it. This fails if another client changes it at the same time.
    async fn update_taints(
        &self,
        node: &OwnNode,
        wanted: &NodeSettings,
    ) -> Result<(), AccessRefused> {
        // The semaphore is never closed.
        let _slot = WHOLE_NODES.acquire().await.ok();
        let whole: Option<WholeNode> = self.get_as(&node.name).await?;
        let mut whole = whole.unwrap_or_default();
        if whole.metadata.uid != node.uid {
            return Err(self.unavailable("the Node was replaced"));
        }
        let annotations = &mut whole.metadata.annotations;
        let own = annotations.get(OWN_TAINTS).map_or("", String::as_str);
        let Some((taints, own)) = wanted.change_taints(&whole.spec.taints, own) else {
            return Ok(());
        };
        whole.spec.taints = taints;
        annotations.insert(OWN_TAINTS.to_owned(), own);
        let whole = serde_json::to_vec(&whole);
        let whole = whole.map_err(|_| self.unavailable("the Node cannot be encoded"))?;
        let request = Request::new(NODES).replace(&node.name, &PostParams::default(), whole);
        self.change(request).await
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
