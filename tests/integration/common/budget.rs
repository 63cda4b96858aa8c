//! A Pod that no drain can evict.

use anyhow::Result;
use ichor_ground::{GroundCluster, eventually};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Api;
use serde_json::json;

/// Runs a pod on a Node, and waits until a budget forbids its eviction. All objects have the name of the cluster. The budget has an owner, so the preflight expects it to open.
pub async fn run_needed_pod(cluster: &GroundCluster, node: &str) -> Result<()> {
    let name = &cluster.name;
    let kubectl = cluster.kubectl();
    let labels = json!({"app": name});
    let selector = json!({"matchLabels": labels});
    let mut metadata = json!({"name": name, "namespace": "default", "labels": labels});
    let pod = json!({
        "nodeName": node, "containers": [{"name": "main", "image": "example.com/app"}],
    });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata,
        "spec": {"selector": selector, "template": {"metadata": {"labels": labels}, "spec": pod}},
    });
    let uid = kubectl.create(&set).await?.metadata.uid;
    metadata["ownerReferences"] = json!([
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": uid, "controller": true},
    ]);
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
        "spec": {"minAvailable": 1, "selector": selector},
    });
    kubectl.create(&budget).await?;
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod});
    kubectl.create(&pod).await?;
    let client = ichor_ground::control_plane::client(kubectl.kubeconfig()).await?;
    let budgets: Api<PodDisruptionBudget> = Api::namespaced(client, "default");
    eventually("the budget to count its Pod", async || {
        let status = budgets.get(name).await?.status.unwrap_or_default();
        Ok((status.current_healthy == Some(1)).then_some(()))
    })
    .await
}
