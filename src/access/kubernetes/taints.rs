//! Changes the taints of a Node.
//!
//! The API server treats all taints as a single field, so a patch cannot change just one of them.
//! Instead, the whole Node is read, edited and replaced.

use super::list::NODES_MAX;
use super::{AccessRefused, NODES, Nodes, OwnNode, object};
use http::StatusCode;
use ichor_core::talos::settings::{NodeSettings, OWN_TAINTS};
use ichor_crds::{YES, is_object_name};
use k8s_openapi::api::core::v1::Taint;
use kube::api::{ListParams, PostParams};
use kube::core::Request;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use tokio::sync::Semaphore;

/// Number of attempts to replace a Node. An attempt fails with a conflict if the kubelet or the
/// node controller has just changed the Node.
const ATTEMPTS: usize = 3;

/// Limits the number of whole Nodes in memory.
static WHOLE_NODE_SLOTS: Semaphore = Semaphore::const_new(4);

/// A Node that keeps all unknown fields, so that an update does not lose them.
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
    labels: BTreeMap<String, String>,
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
    /// Returns the Nodes to which [`Self::add_taint`] has added the taint `key`, as a map from name
    /// to UID.
    pub(crate) async fn tainted(
        &self,
        key: &str,
    ) -> Result<BTreeMap<String, String>, AccessRefused> {
        let keep = |node: object::Node| {
            is_object_name(&node.metadata.name).then_some((node.metadata.name, node.metadata.uid))
        };
        let found = self
            .list_all(NODES, ListParams::default().labels(key), NODES_MAX, keep)
            .await?;
        Ok(found.into_iter().collect())
    }

    /// Adds a `PreferNoSchedule` taint to a Node. Also adds a label with the same key, because
    /// Nodes can be selected by labels but not by taints.
    pub(crate) async fn add_taint(&self, node: &OwnNode, key: &str) -> Result<(), AccessRefused> {
        self.check_unique(node).await?;
        self.edit_node(&node.name, &node.uid, |whole| {
            whole.metadata.labels.insert(key.to_owned(), YES.to_owned());
            whole.spec.taints.retain(|taint| taint.key != key);
            whole.spec.taints.push(Taint {
                key: key.to_owned(),
                effect: "PreferNoSchedule".to_owned(),
                ..Taint::default()
            });
        })
        .await
    }

    /// Removes the taint and the label that [`Self::add_taint`] has added.
    pub(crate) async fn remove_taint(
        &self,
        name: &str,
        uid: &str,
        key: &str,
    ) -> Result<(), AccessRefused> {
        self.edit_node(name, uid, |whole| {
            whole.metadata.labels.remove(key);
            whole.spec.taints.retain(|taint| taint.key != key);
        })
        .await
    }

    /// Sets the taints from the spec of a machine.
    pub(super) async fn update_taints(
        &self,
        node: &OwnNode,
        wanted: &NodeSettings,
    ) -> Result<(), AccessRefused> {
        self.edit_node(&node.name, &node.uid, |whole| {
            let annotations = &mut whole.metadata.annotations;
            // The annotation lists the taints that Ichor has set earlier.
            let own = annotations.get(OWN_TAINTS).map_or("", String::as_str);
            if let Some((taints, own)) = wanted.change_taints(&whole.spec.taints, own) {
                whole.spec.taints = taints;
                annotations.insert(OWN_TAINTS.to_owned(), own);
            }
        })
        .await
    }

    /// Reads a Node, applies `edit` and writes the Node back, retrying after a conflict. Fails if
    /// the Node no longer has this `uid`.
    async fn edit_node(
        &self,
        name: &str,
        uid: &str,
        edit: impl Fn(&mut WholeNode),
    ) -> Result<(), AccessRefused> {
        // The semaphore is never closed.
        let _slot = WHOLE_NODE_SLOTS.acquire().await.ok();
        for _ in 0..ATTEMPTS {
            let mut whole = self.get_as::<WholeNode>(name).await?.unwrap_or_default();
            if whole.metadata.uid != uid {
                return Err(self.unavailable("the Node was replaced"));
            }
            edit(&mut whole);
            let encoded = serde_json::to_vec(&whole)
                .map_err(|_| self.unavailable("the Node cannot be encoded"))?;
            match self
                .write(Request::new(NODES).replace(name, &PostParams::default(), encoded))
                .await?
            {
                (StatusCode::CONFLICT, _) => {}
                (status, _) if status.is_success() => return Ok(()),
                (status, body) => return Err(self.rejected(status, &body)),
            }
        }
        Err(self.unavailable("other clients keep changing the Node"))
    }
}
