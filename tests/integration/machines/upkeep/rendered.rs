//! Tests that the controller sends no configuration with a new problem, even if admission could not see it [check-the-render].

use super::sysctl;
use crate::machines::{NewCluster, ground, machine};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{CLUSTER_NOT_FOUND, CONVERGED, RENDER_FAILED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::ensure_eq;
use serde_json::json;
use std::fmt::Display;

fn link(name: &str, fields: &str) -> String {
    format!("apiVersion: v1alpha1\nkind: LinkConfig\nname: {name}\n{fields}\n")
}

fn address(address: impl Display) -> String {
    link("eth0", &format!("addresses: [{{address: {address}/24}}]"))
}

async fn all_report(cluster: &NewCluster, reason: &str, text: &str) -> Result<()> {
    for node in cluster.fleet.nodes() {
        cluster.has_reason(node, reason).await?;
        cluster.wait_for_message(node, text).await?;
    }
    Ok(())
}

#[tokio::test]
async fn only_new_problems_keep_a_configuration_from_machines() -> Result<()> {
    let cluster = NewCluster::start("checked", &["checked-cp", "checked-worker"]).await?;
    let kubectl = ground().await?.plane.kubectl();
    // The target is forgotten, and the machines come later.
    let free = cluster
        .endpoint
        .trim_start_matches("https://")
        .replace("200:6443", "40");
    cluster.patch(&address(&free)).await?;
    for node in cluster.fleet.nodes() {
        kubectl.apply(&machine("checked", node).to_string()).await?;
    }
    all_report(&cluster, CLUSTER_NOT_FOUND, "").await?;
    cluster.approve().await?;
    let control_plane = cluster.fleet.node("checked-cp")?;
    cluster.has_reason(&control_plane, RENDER_FAILED).await?;
    let both = format!("machines checked-cp and checked-worker both have address {free}");
    cluster.wait_for_message(&control_plane, &both).await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0, 0]);
    cluster.delete_patch().await?;
    all_report(&cluster, CONVERGED, "").await?;

    // Admission only warns about this, because another patch may add an address.
    let gateway = link(
        "eth1",
        "routes: [{destination: 192.0.2.0/24, gateway: 198.51.100.1}]",
    );
    cluster.patch(&gateway).await?;
    let unreachable =
        "TalosConfigPatch checked is rejected: link \"eth1\": no address or route reaches";
    all_report(&cluster, RENDER_FAILED, unreachable).await?;

    // An earlier release would have sent it.
    for node in cluster.fleet.nodes() {
        let config = node.config().context("a configuration")?;
        node.edit_config(&format!("{config}---\n{gateway}"))?;
    }
    all_report(&cluster, CONVERGED, "").await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [1, 1]);
    cluster
        .patch(&format!("{gateway}---\n{}", sysctl("vm.checked")))
        .await?;
    cluster.all_have("vm.checked").await?;
    all_report(&cluster, CONVERGED, "").await?;
    label_selects_the_address_of_another_machine(&cluster).await?;
    only_a_restored_patch_may_be_incomplete().await
}

/// A backup has the annotations of admission.
async fn only_a_restored_patch_may_be_incomplete() -> Result<()> {
    let text = "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: db, mount: {secure: true}}";
    let mut patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": "checked-volume", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "checked"}, "target": {"role": "controlplane"}, "patch": text},
    });
    let kubectl = ground().await?.plane.kubectl();
    let refused = kubectl.apply(&patch.to_string()).await.err();
    let refused = format!("{:#}", refused.context("a refusal")?);
    ensure!(refused.contains("requires minSize"), "{refused}");
    patch["metadata"]["annotations"] = json!({ichor_crds::REQUESTED_BY: "somebody"});
    kubectl.apply(&patch.to_string()).await.map(drop)
}

/// Admission does not judge the patches that a new label selects.
async fn label_selects_the_address_of_another_machine(cluster: &NewCluster) -> Result<()> {
    let (other, worker) = (
        cluster.fleet.node("checked-cp")?,
        cluster.fleet.node("checked-worker")?,
    );
    let before = cluster.calls("ApplyConfiguration");
    let labels = json!({"checked": "yes"});
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": "checked-address", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "checked"}, "target": {"selector": {"matchLabels": labels}}, "patch": address(other.address())},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&patch.to_string()).await?;
    let (name, change) = (
        worker.uuid().to_lowercase(),
        json!({"metadata": {"labels": labels}}),
    );
    let merged = kubectl.merge("talosmachine", &name, &change, &[]).await?;
    ensure!(merged.ok, "{merged:?}");
    cluster.has_reason(&worker, RENDER_FAILED).await?;
    cluster
        .wait_for_message(&worker, "machines checked-worker and checked-cp both have")
        .await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), before);
    Ok(())
}
