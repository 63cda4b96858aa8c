//! Tests the wiring of the gate and of the order of a rollout [one-gate] [order-by-harm]. The simulation in `core` tests their rules.

use super::has;
use crate::machines::{NewCluster, ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, REBOOT_REQUIRED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use serde_json::json;

#[tokio::test]
async fn a_change_goes_in_the_order_of_harm_and_stays_on_the_machine_that_it_kills() -> Result<()> {
    let hosts = ["gate-cp-1", "gate-cp-2", "gate-worker"];
    let mut cluster = NewCluster::joined_with("gate", &hosts).await?;
    let holder = cluster.fleet.node(hosts[0])?;
    let other = cluster.fleet.node(hosts[1])?;
    let worker = cluster.fleet.node(hosts[2])?;
    cluster.settled().await?;
    let endpoint = format!("https://{}:6443", holder.address());
    let accept = json!([{"setting": "endpoint", "value": endpoint}]);
    cluster
        .set(&json!({"endpoint": endpoint, "accept": accept}))
        .await?;
    cluster.all_have(&endpoint).await?;
    cluster.settled().await?;

    worker.set_servers(true, false);
    other.set_servers(false, true);
    let servers = "{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: [ntp.invalid]}}";
    cluster
        .patch(&format!(
            "machine: {{sysctls: {{vm.order: \"1\"}}}}\n---\n{servers}"
        ))
        .await?;
    cluster.all_have("vm.order").await?;
    status_says(
        "talosmachine",
        &worker.uuid().to_lowercase(),
        "no time server",
    )
    .await?;
    status_says(
        "talosmachine",
        &other.uuid().to_lowercase(),
        "no name server",
    )
    .await?;
    worker.set_servers(true, true);
    other.set_servers(true, true);
    let with_servers = |patch: &str| format!("{patch}\n---\n{servers}");
    let times = [
        changed_at(&worker)?,
        changed_at(&other)?,
        changed_at(&holder)?,
    ];
    ensure!(times.is_sorted(), "{times:?}");

    cluster.settled().await?;
    cluster
        .patch(&with_servers("machine: {env: {KILLS: \"yes\"}}"))
        .await?;
    for node in cluster.fleet.nodes() {
        cluster.has_reason(node, REBOOT_REQUIRED).await?;
    }
    cluster.stop_in_reboot(&worker).await?;
    let failed = "has failed on machine gate-worker";
    cluster.wait_for_message(&other, failed).await?;
    status_says("talosconfigpatch", "gate", "Stalled").await?;
    metrics_have(r#"node="gate-worker",role="worker",state="ChangeFailed",reason="",patch="gate""#)
        .await?;
    let new = cluster.approve_another("gate-worker-2").await?;
    cluster.wait_for_message(&new, failed).await?;
    ensure_eq!(new.applies(), []);

    // The worker stays down.
    cluster
        .patch(&with_servers("machine: {sysctls: {vm.order: \"1\"}}"))
        .await?;
    eventually("the new machine", async || {
        Ok(has(&new, "vm.order")?.then_some(()))
    })
    .await?;
    cluster.has_reason(&other, CONVERGED).await?;
    ensure!(
        !has(&other, "KILLS")? && !has(&new, "KILLS")?,
        "the change has spread"
    );
    Ok(())
}

/// Waits until the metrics of the controller contain a text.
async fn metrics_have(text: &str) -> Result<()> {
    eventually(text, async || {
        let (_, metrics) = ground().await?.controller.get("/metrics").await?;
        Ok(metrics.contains(text).then_some(()))
    })
    .await
}

/// Returns the time of the last configuration that a machine got.
fn changed_at(node: &NodeHandle) -> Result<jiff::Timestamp> {
    let mut calls = node.calls().into_iter();
    let last = calls.rfind(|call| call.name() == "ApplyConfiguration");
    Ok(last.context("a configuration")?.time)
}

async fn status_says(kind: &str, name: &str, text: &str) -> Result<()> {
    let kubectl = ground().await?.plane.kubectl();
    eventually(text, async || {
        let status = kubectl
            .run(&[
                "get",
                kind,
                name,
                "-n",
                NAMESPACE,
                "-o=jsonpath={.status.conditions}",
            ])
            .await?;
        ensure!(status.contains(text), "{status}");
        Ok(Some(()))
    })
    .await
}
