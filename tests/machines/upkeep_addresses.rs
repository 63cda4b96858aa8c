//! Tests for following a machine to a new address.

use crate::{NewCluster, ground, machine, set_paused};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, IDENTITY_MISMATCH};
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{KubernetesNode, NodeHandle, NodeSpec, Subnet};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::json;

/// These addresses may move to another machine.
#[tokio::test]
async fn a_machine_is_not_followed_to_a_virtual_address_or_the_endpoint() -> Result<()> {
    let cluster = NewCluster::with_kubernetes("vip", &["vip-cp"]).await?;
    let node = cluster.fleet.node("vip-cp")?;
    let subnet = Subnet::claim()?;
    let [vip, endpoint, own] = [1, 2, 3].map(|number| subnet.address(number));
    let patch = format!("apiVersion: v1alpha1\nkind: Layer2VIPConfig\nname: {vip}\nlink: eth0\n");
    cluster.patch(&patch).await?;
    cluster.all_have("Layer2VIPConfig").await?;
    // With "self", the Node can be read although nothing answers at the endpoint.
    let url = format!("https://{endpoint}:6443");
    let spec = json!({"endpoint": url, "kubernetesAccess": "self", "paused": true});
    cluster.set(&spec).await?;
    for (address, is_followed) in [(vip, false), (endpoint, false), (own, true)] {
        node.move_to(address).await?;
        wait_for_node_address(&node).await?;
        let observed = observe_address(&cluster, &node).await?;
        ensure_eq!(observed, is_followed.then(|| address.to_string()));
    }
    Ok(())
}

/// Waits until the Kubernetes Node of a machine has its current address.
async fn wait_for_node_address(node: &NodeHandle) -> Result<()> {
    let nodes: Api<Node> = Api::all(ground().await?.plane.client().await?);
    let address = node.address().to_string();
    eventually("the new address of the Node", async || {
        let status = nodes.get(node.name()).await?.status.unwrap_or_default();
        let all = status.addresses.unwrap_or_default();
        ensure!(all.iter().any(|one| one.address == address), "{all:?}");
        Ok(Some(()))
    })
    .await
}

/// Changes the spec to trigger a full reconcile, then returns `status.observedEndpoint`.
async fn observe_address(cluster: &NewCluster, node: &NodeHandle) -> Result<Option<String>> {
    let paused = cluster.stored(node).await?.spec.paused;
    set_paused(node, paused != Some(true)).await?;
    eventually("the controller to see the new spec", async || {
        let stored = cluster.stored(node).await?;
        let status = stored.status.unwrap_or_default();
        ensure_eq!(status.observed_generation, stored.metadata.generation);
        Ok(Some(status.observed_endpoint))
    })
    .await
}

/// A new machine gets another address when it starts with its configuration, and an unknown machine gets the old one.
pub(super) async fn move_during_installation(cluster: &mut NewCluster) -> Result<()> {
    let subnet = Subnet::claim()?;
    let (old, new) = (subnet.address(1).to_string(), subnet.address(2));
    let worker = NodeSpec::maintenance("moved-new", &old)?;
    let worker = cluster.fleet.add(worker).await?;
    worker.move_at_boot(new);
    // Without a Node, it cannot be found before the other machine has started.
    worker.register_as(KubernetesNode {
        skip: true,
        ..KubernetesNode::default()
    });
    let approved = machine(cluster.name, &worker).to_string();
    ground().await?.plane.kubectl().apply(&approved).await?;
    eventually("the machine to start at its new address", async || {
        Ok((worker.address() == new && worker.serving()).then_some(()))
    })
    .await?;
    let stranger = NodeSpec::maintenance("moved-stranger", &old)?;
    let stranger = cluster.fleet.add(stranger).await?;
    cluster.has_reason(&worker, IDENTITY_MISMATCH).await?;

    worker.register_as(KubernetesNode::default());
    cluster.has_reason(&worker, CONVERGED).await?;
    let status = cluster.stored(&worker).await?.status.unwrap_or_default();
    ensure_eq!(status.observed_endpoint, Some(new.to_string()));
    ensure_eq!(stranger.calls_of("ApplyConfiguration").len(), 0);
    Ok(())
}
