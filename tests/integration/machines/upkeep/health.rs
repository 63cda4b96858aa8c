//! Tests that `Ready` follows the API server and the Node of a machine [one-health-check].

use super::{has, sysctl};
use crate::cli::terminal::{check_output, run};
use crate::machines::{NewCluster, ground};
use anyhow::{Result, ensure};
use ichor_core::machines::NO_POD_NETWORK;
use ichor_core::talos::health::API_SERVER_UNSEEN;
use ichor_crds::conditions::machine::{
    CLUSTER_TRANSITIONING, CONVERGED, JOINING, NOT_RUNNING, UNHEALTHY,
};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually, promptly};
use ichor_simulator::{Action, Fault, KubernetesNode, NodeHandle};
use serde_json::json;
use std::time::Duration;

#[tokio::test]
async fn a_machine_is_ready_when_kubernetes_works_on_it() -> Result<()> {
    let cluster = NewCluster::with_kubernetes("well", &["well-cp", "well-worker"]).await?;
    let control_plane = cluster.fleet.node("well-cp")?;
    let worker = cluster.fleet.node("well-worker")?;

    // The old API server keeps running. Kubernetes reports its start in whole seconds.
    control_plane.hold_api_server(true);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let patch = "{apiVersion: v1alpha1, kind: KubeAPIServerConfig, extraArgs: {v: \"2\"}}";
    cluster.patch_role("controlplane", patch).await?;
    cluster.has_reason(&control_plane, NOT_RUNNING).await?;
    let outdated = "has yet to restart with its new settings";
    cluster.wait_for_message(&control_plane, outdated).await?;
    control_plane.hold_api_server(false);
    cluster.has_reason(&control_plane, CONVERGED).await?;

    reboot_lets_a_repair_through(&cluster, &worker).await?;

    // Talos still sees the Node that was ready before the power failed.
    worker.register_as(KubernetesNode {
        skip: true,
        ..KubernetesNode::default()
    });
    worker.power_off();
    worker.power_on();
    cluster.has_reason(&worker, UNHEALTHY).await?;
    worker.set_pod_network(false);
    worker.register_as(KubernetesNode::default());
    let why = "Node is not ready: container runtime network not ready";
    cluster.wait_for_message(&worker, why).await?;

    // The change may be the repair.
    cluster.patch_role("worker", &sysctl("vm.well")).await?;
    eventually("the change", async || {
        Ok(has(&worker, "vm.well")?.then_some(()))
    })
    .await?;
    worker.set_pod_network(true);
    cluster.joined().await
}

/// [ask-the-api-server]: Talos reports an API server that listens only on `localhost` as ready.
#[tokio::test]
async fn a_patch_that_closes_the_port_of_the_api_server_stops_at_one_control_plane() -> Result<()> {
    let hosts = ["deaf-cp-1", "deaf-cp-2", "deaf-cp-3"];
    let cluster = NewCluster::with_kubernetes("deaf", &hosts).await?;
    let nodes = cluster.fleet.nodes();
    let patch =
        "{apiVersion: v1alpha1, kind: KubeAPIServerConfig, extraArgs: {bind-address: 127.0.0.1}}";
    cluster.patch_role("controlplane", patch).await?;
    let first = eventually("the change", async || {
        let is_changed = |node: &&NodeHandle| has(node, "bind-address").is_ok_and(|it| it);
        Ok(nodes.iter().find(is_changed))
    });
    let first = first.await?;
    // The offer comes after three times the settle time, when the next machine would have followed.
    let closed = ":6443 does not respond: the connection was refused";
    cluster.wait_for_message(first, closed).await?;
    cluster.wait_for_message(first, "cluster accept").await?;
    for other in nodes.iter().filter(|it| it.name() != first.name()) {
        cluster.has_reason(other, CLUSTER_TRANSITIONING).await?;
        ensure!(!has(other, "bind-address")?, "{} followed", other.name());
    }

    cluster.delete_patch().await?;
    cluster.all_agree("bind-address", false).await?;
    cluster.joined().await
}

async fn reboot_lets_a_repair_through(cluster: &NewCluster, worker: &NodeHandle) -> Result<()> {
    let boot = worker.boot_id();
    worker.fault(Fault::on("Reboot", Action::Stall { serving: false }).times(1));
    let reboot = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "well", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "well"}, "kind": "reboot", "node": {"name": worker.hostname()}},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&reboot.to_string()).await?;
    promptly("the reboot", || !worker.serving()).await?;
    worker.set_pod_network(false);
    worker.power_off();
    worker.power_on();
    ensure!(worker.boot_id() != boot, "it has not rebooted");
    cluster.patch_role("worker", &sysctl("vm.repair")).await?;
    eventually("the repair", async || {
        Ok(has(worker, "vm.repair")?.then_some(()))
    })
    .await?;
    worker.set_pod_network(true);
    let wait = [
        "wait",
        "talosoperation/well",
        "--for=condition=Complete",
        "--timeout=2m",
        "-n",
        NAMESPACE,
    ];
    kubectl.run(&wait).await?;
    cluster.joined().await
}

async fn reboot_without_drain(node: &NodeHandle) -> Result<()> {
    let (kubectl, boot) = (ground().await?.plane.kubectl(), node.boot_id());
    let reboot = [
        "node",
        "reboot",
        node.name(),
        "--no-drain",
        "--yes",
        "--watch",
    ];
    check_output(&run(&kubectl, &reboot, "").await?, 0, &[])?;
    ensure!(node.boot_id() != boot, "it has not rebooted");
    Ok(())
}

#[tokio::test]
async fn a_cluster_without_a_cni_comes_up_and_a_stuck_machine_is_repaired() -> Result<()> {
    let cluster = NewCluster::start("bare", &["bare-cp", "bare-worker"]).await?;
    let control_plane = cluster.fleet.node("bare-cp")?;
    let worker = cluster.fleet.node("bare-worker")?;
    let no_cni = "{apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, $patch: delete}";
    cluster.patch(no_cni).await?;
    control_plane.set_pod_network(false);
    worker.set_pod_network(false);
    control_plane.hold_api_server(true);
    cluster.approve().await?;
    cluster
        .wait_for_message(&control_plane, "API server")
        .await?;
    let patch = format!("{no_cni}\n---\n{}", sysctl("vm.bare"));
    cluster.patch(&patch).await?;
    eventually("the change", async || {
        Ok(has(&control_plane, "vm.bare")?.then_some(()))
    })
    .await?;
    ensure!(worker.in_maintenance(), "the worker has not waited");
    control_plane.hold_api_server(false);
    cluster.joined().await?;
    cluster.wait_for_message(&worker, NO_POD_NETWORK).await?;
    reboot_without_drain(&worker).await?;
    cluster.joined().await?;

    // The CNI is installed, and fails on the worker.
    control_plane.set_pod_network(true);
    cluster.has_reason(&worker, UNHEALTHY).await
}

#[tokio::test]
async fn a_first_control_plane_whose_api_server_never_starts_does_not_run_until_a_patch_repairs_it()
-> Result<()> {
    let cluster = NewCluster::start("flag", &["flag-cp", "flag-worker"]).await?;
    let control_plane = cluster.fleet.node("flag-cp")?;
    let worker = cluster.fleet.node("flag-worker")?;
    let patch = |flag: &str| {
        format!("{{apiVersion: v1alpha1, kind: KubeAPIServerConfig, extraArgs: {{{flag}: \"2\"}}}}")
    };
    cluster
        .patch_role("controlplane", &patch("no-such-flag"))
        .await?;
    cluster.approve().await?;
    let starting = "the API server on the machine is not ready";
    cluster.wait_for_message(&control_plane, starting).await?;
    promptly("etcd", || control_plane.etcd_running()).await?;
    control_plane.age_api_server(300);
    cluster
        .wait_for_message(&control_plane, API_SERVER_UNSEEN)
        .await?;
    cluster.has_reason(&control_plane, JOINING).await?;
    ensure!(worker.in_maintenance(), "the worker has not waited");
    reboot_without_drain(&control_plane).await?;

    cluster
        .wait_for_message(&control_plane, "service kubelet restart")
        .await?;
    cluster.patch_role("controlplane", &patch("v")).await?;
    eventually("the repair", async || {
        Ok((!has(&control_plane, "no-such-flag")?).then_some(()))
    })
    .await?;
    control_plane.restart_kubelet();
    cluster.joined().await
}

/// Ichor never reaches these API servers, as behind a firewall.
#[tokio::test]
async fn three_control_planes_with_closed_ports_come_up() -> Result<()> {
    let hosts = ["shut-cp-1", "shut-cp-2", "shut-cp-3", "shut-worker"];
    let cluster = NewCluster::start("shut", &hosts).await?;
    let patch =
        "{apiVersion: v1alpha1, kind: KubeAPIServerConfig, extraArgs: {bind-address: 127.0.0.1}}";
    cluster.patch_role("controlplane", patch).await?;
    cluster.approve().await?;
    cluster.joined().await?;
    ensure_eq!(cluster.fleet.etcd_members("shut")?.len(), 3);
    let control_plane = cluster.fleet.node("shut-cp-3")?;
    cluster
        .wait_for_message(&control_plane, "Not checked")
        .await
}
