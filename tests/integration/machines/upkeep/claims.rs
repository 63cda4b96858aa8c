//! Tests the wiring of the rule that one machine tests a change at a time [one-test-at-a-time]. With
//! a settle time of an hour, no test gets a verdict. The simulation in `core` tests the rule itself.

use super::has;
use super::mistakes::sent;
use crate::machines::{NewCluster, own_ground, set_status};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::REBOOT_REQUIRED;
use ichor_ground::{ensure_eq, eventually};
use serde_json::json;

#[tokio::test]
async fn no_installation_and_no_reboot_gets_a_change_that_another_machine_tests() -> Result<()> {
    let _ground = own_ground("--machine-settle-time", "1h").await?;
    Box::pin(a_new_worker_waits_for_the_revert_of_a_bad_patch()).await?;
    Box::pin(a_rolling_reboot_asks_again_before_its_call()).await
}

async fn a_new_worker_waits_for_the_revert_of_a_bad_patch() -> Result<()> {
    const MISSING: &str = "kubelet:v1.37.99";
    let mut cluster = NewCluster::joined_with("tested", &["tested-cp", "tested-worker"]).await?;
    let worker = cluster.fleet.node("tested-worker")?;
    cluster.settled().await?;
    let patch = format!(
        "{{apiVersion: v1alpha1, kind: KubeletConfig, image: 'ghcr.io/siderolabs/{MISSING}'}}"
    );
    cluster.patch_role("worker", &patch).await?;
    eventually("the worker to get the patch", async || {
        Ok(has(&worker, MISSING)?.then_some(()))
    })
    .await?;

    let new = cluster.approve_another("tested-worker-2").await?;
    let wait = "machine tested-worker must first stay healthy with the same change";
    cluster.wait_for_message(&new, wait).await?;
    ensure_eq!(new.applies(), []);

    cluster.delete_patch().await?;
    cluster.joined().await?;
    ensure!(!has(&new, MISSING)?, "the patch has spread");
    ensure_eq!(new.applies().len(), 1);
    Ok(())
}

async fn a_rolling_reboot_asks_again_before_its_call() -> Result<()> {
    let hosts = ["booted-cp", "booted-worker-1", "booted-worker-2"];
    let cluster = NewCluster::joined_with("booted", &hosts).await?;
    let first = cluster.fleet.node(hosts[1])?;
    let second = cluster.fleet.node(hosts[2])?;
    cluster.settled().await?;
    cluster
        .patch_role("worker", "machine: {env: {A: b}}")
        .await?;
    for worker in [&first, &second] {
        cluster.has_reason(worker, REBOOT_REQUIRED).await?;
    }
    cluster.request_reboot(&first).await?.completes().await?;
    let claim = "machine booted-worker-1 must first stay healthy with the same change";
    let early = cluster.request_reboot(&second).await?;
    early
        .says(&format!("the reboot waits, because {claim}"))
        .await?;
    early.cancel().await?;

    // The operation is past its checks and its drain, as if the boot had come after them.
    let paused = json!({"kind": "reboot", "rollingReboot": {}, "paused": true});
    let late = cluster.request(paused).await?;
    late.says("a pause was requested").await?;
    let name = second.uuid().to_lowercase();
    let entry = json!({"name": name, "phase": "InProgress", "step": "rebooting", "batch": 1});
    set_status("talosoperation", &late.name, &json!({"machines": [entry]})).await?;
    late.set_paused(false).await?;
    late.says("deliveryRequest").await?;
    late.says(claim).await?;
    ensure_eq!(sent(&second), []);
    ensure_eq!(cluster.calls("Reboot"), [0, 1, 0]);
    Ok(())
}
