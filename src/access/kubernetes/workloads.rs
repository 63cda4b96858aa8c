//! Labels and reads the Deployments and DaemonSets whose rollouts an operation waits for.

use super::list::NODES_MAX;
use super::restore::OBJECTS_MAX;
use super::{AccessRefused, NODES, Nodes};
use http::StatusCode;
use ichor_core::cluster::manifests::Id;
use ichor_core::cluster::nodes::KubernetesNode;
use ichor_core::cluster::workloads::{AWAITED_BY, KINDS, Rollout};
use ichor_crds::is_object_name;
use ichor_crds::text::bounded;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::Request;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Nodes {
    /// Reads the workloads that `mark_if_available` has labelled for an operation.
    pub(crate) async fn rollouts(&self, operation: &str) -> Result<Vec<Rollout>, AccessRefused> {
        let mut rollouts = Vec::new();
        for (kind, resource) in KINDS {
            let path = format!("/apis/apps/v1/{resource}");
            let marked = ListParams::default().labels(&format!("{AWAITED_BY}={operation}"));
            let read = |object: Value| Rollout::of(kind, &object);
            rollouts.extend(self.list_all(&path, marked, OBJECTS_MAX, read).await?);
        }
        self.with_pods(rollouts).await
    }

    /// Labels an object that is about to change, so that `operation` waits for its rollout. Does
    /// nothing unless the object is a workload that is available now. `collection` is the API path
    /// of the object's kind.
    pub(super) async fn mark_if_available(
        &self,
        collection: &str,
        live: &Value,
        operation: &str,
    ) -> Result<StatusCode, AccessRefused> {
        let id = Id::of(live);
        let workload = Rollout::of(&id.kind, live).filter(|rollout| rollout.id == id);
        let rollouts = self.with_pods(Vec::from_iter(workload)).await?;
        if !rollouts.iter().any(Rollout::is_available) {
            return Ok(StatusCode::OK);
        }
        let mark = Patch::Merge(json!({"metadata": {"labels": {AWAITED_BY: operation}}}));
        let request = Request::new(collection).patch(&id.name, &PatchParams::default(), &mark);
        Ok(self.write(request).await?.0)
    }

    /// Reads the Pods of each rollout, and adds them to it.
    async fn with_pods(&self, mut rollouts: Vec<Rollout>) -> Result<Vec<Rollout>, AccessRefused> {
        if rollouts.is_empty() {
            return Ok(rollouts);
        }
        let name_if_ready =
            |node: KubernetesNode| node.is_ready().then(|| bounded(node.name(), 253));
        let ready_nodes = BTreeSet::from_iter(
            self.list_all(NODES, ListParams::default(), NODES_MAX, name_if_ready)
                .await?,
        );
        for rollout in &mut rollouts {
            if !is_object_name(&rollout.id.namespace) {
                return Err(self.unavailable("a name is not valid"));
            }
            let path = format!("/api/v1/namespaces/{}/pods", rollout.id.namespace);
            let pod_selector = ListParams::default().labels(&rollout.selector);
            let read = |pod: Value| rollout.pod(&pod, &ready_nodes);
            rollout.pods = self.list_all(&path, pod_selector, NODES_MAX, read).await?;
        }
        Ok(rollouts)
    }
}
