//! A Pod that no drain can evict.

use anyhow::{Result, ensure};
use ichor_ground::GroundCluster;
use serde_json::{Value, json};

/// Runs a pod on a Node, and waits until a budget forbids its eviction. All objects have the name of the cluster. The budget has an owner, so the preflight expects it to open.
pub async fn run_needed_pod(cluster: &GroundCluster, node: &str) -> Result<()> {
    let name = &cluster.name;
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
    let uid = create(cluster, &set, "uid").await?;
    metadata["ownerReferences"] = json!([
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": uid, "controller": true},
    ]);
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
        "spec": {"minAvailable": 1, "selector": selector},
    });
    create(cluster, &budget, "name").await?;
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod});
    create(cluster, &pod, "name").await?;
    let healthy = "--for=jsonpath={.status.currentHealthy}=1";
    let wait = ["wait", "pdb", name, healthy, "--timeout=60s"];
    let wait = [&wait[..], &["-n", "default"]].concat();
    cluster.kubectl().run(&wait).await.map(drop)
}

/// Creates an object with `kubectl create`, and returns a field of its metadata.
pub async fn create(cluster: &GroundCluster, object: &Value, field: &str) -> Result<String> {
    let field = format!("jsonpath={{.metadata.{field}}}");
    let create = ["create", "-f", "-", "-o", &field];
    let kubectl = cluster.kubectl();
    let created = kubectl.pipe(&create, &object.to_string()).await?;
    ensure!(created.ok, "{created:?}");
    Ok(created.out)
}
