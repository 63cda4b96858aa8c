//! Tests that a machine keeps running as it is if its status is lost, or if it cannot be drained.

use crate::machines::talos_1_14;
use crate::machines::{NewCluster, ground, set_status};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, DRAIN_BLOCKED};
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::{Value, json};

/// Objects that were restored from a backup have no status, and their specs may have another version than the machines.
#[tokio::test]
async fn machines_without_a_status_keep_what_they_run() -> Result<()> {
    let hosts = ["restored-cp", "restored-worker"];
    let cluster = NewCluster::with_kubernetes(talos_1_14("restored"), &hosts).await?;
    for node in cluster.fleet.nodes() {
        cluster.has_reason(node, CONVERGED).await?;
    }
    let changes = ["ApplyConfiguration", "Bootstrap", "Reboot"];
    let before = changes.map(|method| cluster.calls(method));
    let newer = json!({"kubernetesVersion": "v1.37.3", "talosVersion": "v1.14.1", "installImage": "example.com/installer:v1.14.1"});
    cluster.set(&newer).await?;
    eventually("the command for the upgrade", async || {
        let seen = cluster.clusters.get("restored").await?;
        let conditions = seen.status.unwrap_or_default().conditions;
        let is_named = conditions.iter().any(|one| one.message.contains("1.37.3"));
        ensure!(is_named, "{conditions:?}");
        Ok(Some(()))
    })
    .await?;

    set_status("taloscluster", "restored", &json!({"bootstrap": null})).await?;
    for node in cluster.fleet.nodes() {
        set_status("talosmachine", &node.uuid().to_lowercase(), &Value::Null).await?;
    }
    for node in cluster.fleet.nodes() {
        cluster.has_reason(node, CONVERGED).await?;
        let machine = cluster.machines.get(&node.uuid().to_lowercase()).await?;
        let status = machine.status.unwrap_or_default();
        ensure!(status.applied_at.is_none(), "{status:?}");
        ensure_eq!(status.kubernetes_version.as_deref(), Some("v1.37.2"));
    }
    ensure_eq!(changes.map(|method| cluster.calls(method)), before);
    Ok(())
}

#[tokio::test]
async fn a_blocked_drain_names_the_pod_and_ends_when_the_change_is_reverted() -> Result<()> {
    let cluster = NewCluster::with_kubernetes("blocked", &["blocked-cp"]).await?;
    let node = cluster.fleet.node("blocked-cp")?;
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bare", "namespace": "default"},
        "spec": {"nodeName": node.name(), "containers": [{"name": "main", "image": "example.com/app"}]},
    });
    let kubectl = ground().await?.plane.kubectl();
    // Only a Node whose Pods could run elsewhere is drained completely.
    kubectl
        .create_node("blocked-other", "6d0e8d7c-1111-4222-8333-0123456789ac")
        .await?;
    // Its service account may not exist yet.
    eventually("the pod to be created", async || {
        kubectl.apply(&pod.to_string()).await.map(Some)
    })
    .await?;
    cluster.has_reason(&node, CONVERGED).await?;
    // The acceptance starts the drain, which still does not evict the Pod.
    let accept = json!([{"setting": "blockingPod", "value": "default/bare"}]);
    let policy = json!({"rebootPolicy": "rolling", "accept": accept});
    cluster.set(&policy).await?;
    cluster.patch("machine: {env: {BLOCKED: \"yes\"}}").await?;
    eventually(DRAIN_BLOCKED, async || {
        let ready = cluster.ready(&node).await?.context("a condition Ready")?;
        let is_named = ready.reason == DRAIN_BLOCKED && ready.message.contains("default/bare");
        ensure!(is_named, "{ready:?}");
        Ok(Some(()))
    })
    .await?;
    ensure!(is_cordoned(node.name()).await?, "it is not cordoned");

    cluster.delete_patch().await?;
    cluster.has_reason(&node, CONVERGED).await?;
    eventually("the cordon to be taken back", async || {
        Ok((!is_cordoned(node.name()).await? && node.waits_for_boot().is_empty()).then_some(()))
    })
    .await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure_eq!(cluster.calls("Reboot"), [0]);
    Box::pin(reboot_after_budget(&cluster, &node)).await
}

/// Reboots a machine that a person has cordoned. It runs the pod of a DaemonSet, and the pod `bare`, which a budget protects at first.
async fn reboot_after_budget(cluster: &NewCluster, node: &NodeHandle) -> Result<()> {
    let kubectl = ground().await?.plane.kubectl();
    let run = async |line: &str| {
        let words: Vec<_> = line.split(' ').chain(["-n", "default"]).collect();
        kubectl.run(&words).await
    };
    let labels = json!({"blocked": "agent"});
    let set = json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "agent", "namespace": "default"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": {
            "nodeName": node.name(), "tolerations": [{"operator": "Exists"}],
            "containers": [{"name": "main", "image": "example.com/agent"}],
        }}},
    });
    kubectl.apply(&set.to_string()).await?;
    run("label pod bare blocked=bare").await?;
    run("create pdb needed --selector=blocked=bare --min-available=1").await?;
    run("wait pdb needed --for=jsonpath={.status.currentHealthy}=1 --timeout=60s").await?;
    run("wait daemonset agent --for=jsonpath={.status.numberReady}=1 --timeout=60s").await?;
    let agent = run("get pods -l blocked=agent -o name").await?;
    kubectl.run(&["cordon", node.name()]).await?;

    cluster.set(&json!({"drain": {"force": true}})).await?;
    cluster.patch("machine: {env: {BUDGET: \"yes\"}}").await?;
    eventually("the drain to name the budget", async || {
        let ready = cluster.ready(node).await?.context("a condition Ready")?;
        ensure!(
            ready.message.contains("PodDisruptionBudget needed"),
            "{ready:?}"
        );
        Ok(Some(()))
    })
    .await?;
    ensure_eq!(cluster.calls("Reboot"), [0]);

    run("delete pdb needed").await?;
    cluster.all_have("BUDGET").await?;
    cluster.has_reason(node, CONVERGED).await?;
    ensure_eq!(cluster.calls("Reboot"), [1]);
    // An evicted pod of the DaemonSet would come back with another name.
    let left = run("get pods -l blocked -o name").await?;
    ensure_eq!(left, agent);
    ensure!(is_cordoned(node.name()).await?, "the cordon was removed");
    Ok(())
}

async fn is_cordoned(name: &str) -> Result<bool> {
    let nodes: Api<Node> = Api::all(ground().await?.plane.client().await?);
    let spec = nodes.get(name).await?.spec.unwrap_or_default();
    Ok(spec.unschedulable == Some(true))
}
