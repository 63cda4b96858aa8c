//! Tests for following a machine to a new address.

use crate::machines::twin::discover;
use crate::machines::{NewCluster, ground, machine, set_paused};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, IDENTITY_MISMATCH};
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{KubernetesNode, NodeHandle, Subnet};
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt as _};
use serde_json::json;
use std::net::{IpAddr, Ipv6Addr};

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
    // Until then it is only tried.
    cluster.patch_is_reported().await?;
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
    let worker = cluster.blank("moved-new", &old)?;
    let worker = cluster.fleet.add(worker).await?;
    worker.move_at_boot(new);
    // Without a Node, it cannot be found before the other machine has started.
    worker.register_as(KubernetesNode {
        skip: true,
        ..KubernetesNode::default()
    });
    let mut approved = machine(cluster.name, &worker);
    // Without an image, Talos does not reboot after the installation.
    approved["spec"]["install"]["image"] = json!("example.com/installer:v1.15.0");
    let approved = approved.to_string();
    ground().await?.plane.kubectl().apply(&approved).await?;
    eventually("the machine to start at its new address", async || {
        Ok((worker.address() == new && worker.serving()).then_some(()))
    })
    .await?;
    let stranger = cluster.blank("moved-stranger", &old)?;
    let stranger = cluster.fleet.add(stranger).await?;
    cluster.has_reason(&worker, IDENTITY_MISMATCH).await?;

    worker.register_as(KubernetesNode::default());
    cluster.has_reason(&worker, CONVERGED).await?;
    let status = cluster.stored(&worker).await?.status.unwrap_or_default();
    ensure_eq!(status.observed_endpoint, Some(new.to_string()));
    ensure_eq!(stranger.calls_of("ApplyConfiguration").len(), 0);
    Ok(())
}

/// [ipv6-everywhere]
pub(super) async fn discover_and_install_over_ipv6(cluster: &mut NewCluster) -> Result<()> {
    // Other suites use the only IPv6 loopback address as well.
    let address = Subnet::claim()?.address(1).to_string();
    let worker = cluster.blank("moved-six", &address)?;
    let worker = cluster.fleet.add(worker).await?;
    move_when_free(&worker, Ipv6Addr::LOCALHOST.into()).await?;
    discover(cluster, "::1").await?;
    let pending = cluster.stored(&worker).await?;
    ensure_eq!(pending.spec.endpoint.as_deref(), Some("::1"));
    let approved = machine(cluster.name, &worker).to_string();
    ground().await?.plane.kubectl().apply(&approved).await?;
    cluster.has_reason(&worker, CONVERGED).await?;
    ensure_eq!(worker.calls_of("ApplyConfiguration").len(), 1);

    // The controller must not dial the machines of those suites.
    cluster.set(&json!({"discovery": null})).await?;
    let (kubectl, name) = (ground().await?.plane.kubectl(), pending.name_any());
    let change = json!({"spec": {"endpoint": address}});
    worker.move_to(address.parse()?).await?;
    let merged = kubectl.merge("talosmachine", &name, &change, &[]).await?;
    ensure!(merged.ok, "{merged:?}");
    wait_for_node_address(&worker).await
}

/// Moves a machine to an address as soon as nothing else listens there.
pub(super) async fn move_when_free(node: &NodeHandle, address: IpAddr) -> Result<()> {
    if node.move_to(address).await.is_ok() {
        return Ok(());
    }
    eventually("the machine to listen at its new address", async || {
        node.drop_connections().await.map(Some)
    })
    .await
}
