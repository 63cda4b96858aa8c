//! Changes the taints of a Node. They are a single field for the API server, so the Node is read and replaced.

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

/// Attempts to replace a Node, which its kubelet and the node controller change, too.
const ATTEMPTS: usize = 3;

/// Limits the number of whole Nodes in memory.
static WHOLE_NODES: Semaphore = Semaphore::const_new(4);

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
    /// Returns the names and UIDs of the Nodes that have got a taint from [`Self::add_taint`].
    pub async fn tainted(&self, key: &str) -> Result<BTreeMap<String, String>, AccessRefused> {
        let keep = |node: object::Node| {
            is_object_name(&node.metadata.name).then_some((node.metadata.name, node.metadata.uid))
        };
        let found = self
            .list_all(NODES, ListParams::default().labels(key), NODES_MAX, keep)
            .await?;
        Ok(found.into_iter().collect())
    }

    /// Adds a `PreferNoSchedule` taint, and a label with the same key, because no selector finds a taint.
    pub async fn add_taint(&self, node: &OwnNode, key: &str) -> Result<(), AccessRefused> {
        self.check_unique(node).await?;
        self.replace(&node.name, &node.uid, |whole| {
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

    /// Takes both back.
    pub async fn remove_taint(
        &self,
        name: &str,
        uid: &str,
        key: &str,
    ) -> Result<(), AccessRefused> {
        self.replace(name, uid, |whole| {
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
        self.replace(&node.name, &node.uid, |whole| {
            let annotations = &mut whole.metadata.annotations;
            let own = annotations.get(OWN_TAINTS).map_or("", String::as_str);
            if let Some((taints, own)) = wanted.change_taints(&whole.spec.taints, own) {
                whole.spec.taints = taints;
                annotations.insert(OWN_TAINTS.to_owned(), own);
            }
        })
        .await
    }

    async fn replace(
        &self,
        name: &str,
        uid: &str,
        edit: impl Fn(&mut WholeNode),
    ) -> Result<(), AccessRefused> {
        // The semaphore is never closed.
        let _slot = WHOLE_NODES.acquire().await.ok();
        for _ in 0..ATTEMPTS {
            let whole: Option<WholeNode> = self.get_as(name).await?;
            let mut whole = whole.unwrap_or_default();
            if whole.metadata.uid != uid {
                return Err(self.unavailable("the Node was replaced"));
            }
            edit(&mut whole);
            let whole = serde_json::to_vec(&whole);
            let whole = whole.map_err(|_| self.unavailable("the Node cannot be encoded"))?;
            match self
                .write(Request::new(NODES).replace(name, &PostParams::default(), whole))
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
