//! Tests the printed advice after a power cut that comes before Talos has flushed its configuration.

use super::advice::run;
use super::has;
use crate::machines::NewCluster;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_crds::conditions::machine::{
    CHANGE_UNDONE, CONFIGURATION_LOST, CONVERGED, REBOOT_REQUIRED,
};
use ichor_ground::{ensure_eq, eventually};
use serde_json::{Value, json};

/// Waits until the status has a machine with this reason, and returns its steps.
async fn steps_for(cluster: &NewCluster, reason: &str) -> Result<Vec<Value>> {
    let line = format!("ichor status {} -o json", cluster.name);
    eventually(reason, async || {
        let status: Value = serde_json::from_str(&run(&line).await?.out)?;
        let items = status["items"].as_array().context("the items")?;
        let item = items.iter().find(|item| item["reason"] == reason);
        let steps = item.and_then(|item| item["next"].as_array());
        steps.cloned().context(status.to_string()).map(Some)
    })
    .await
}

fn commands(steps: &[Value]) -> Vec<&str> {
    let all = steps.iter().filter_map(|step| step["command"].as_str());
    all.collect()
}

#[tokio::test]
async fn the_only_control_plane_keeps_its_etcd_after_its_configuration_was_emptied() -> Result<()> {
    let cluster = NewCluster::start("emptied", &["emptied-cp"]).await?;
    let spec = json!({"bootstrap": true, "kubernetesVersion": "v1.37.2"});
    cluster.approve_in(&spec).await?;
    cluster.joined().await?;
    let node = cluster.fleet.node("emptied-cp")?;
    cluster.settled().await?;
    let member = node.etcd_member_id().context("a member of etcd")?;
    // After an upgrade by an operation, the TalosCluster still names the older version. The partition is only for new control planes.
    let edit =
        json!({"kubernetesVersion": "v1.37.1", "controlPlane": {"etcdPartitionSize": "10GiB"}});
    cluster.set(&edit).await?;

    node.power_off_before_flush();
    node.power_on();
    let steps = Value::from(steps_for(&cluster, "Unreachable").await?);
    ensure!(steps.to_string().contains("config not found"), "{steps}");

    node.lose_state();
    let steps = steps_for(&cluster, CONFIGURATION_LOST).await?;
    let [render, apply] = commands(&steps)[..] else {
        anyhow::bail!("{steps:?}");
    };
    let target = format!("talosctl apply-config --insecure -n {} ", node.address());
    ensure!(apply.starts_with(&target), "{apply}");
    let approve = format!(
        "ichor machine approve emptied-cp --fingerprint {}",
        node.fingerprint()
    );
    let refused = run(&approve).await?;
    ensure!(!refused.ok && refused.err.contains(apply), "{refused:?}");
    let name = node.name();
    let block =
        json!({"name": name, "confirm": name, "force": true, "confirmClusterName": "emptied"});
    let reset = cluster
        .request(json!({"kind": "reset", "node": block}))
        .await?;
    reset.says("the reset is refused").await?;
    reset.cancel().await?;

    let rendered = run(&render.replace("config.yaml", "-")).await?;
    ensure!(rendered.ok, "{}", rendered.err);
    let keeps_version = rendered.out.contains("/kube-apiserver:v1.37.2");
    ensure!(keeps_version, "the render would downgrade Kubernetes");
    ensure!(!rendered.out.contains("name: ETCD"), "it would hide etcd");
    ensure!(rendered.out.contains("installer"), "it lacks an image");
    node.edit_config(&rendered.out)?;
    cluster.gets_reason(&node, CONVERGED).await?;
    ensure_eq!(node.etcd_member_id(), Some(member));
    ensure_eq!(cluster.calls("Bootstrap"), [0]);
    Ok(())
}

/// [repair-by-hand-wins]
#[tokio::test]
async fn a_stage_that_a_power_cut_has_lost_is_sent_again_with_the_printed_command() -> Result<()> {
    let cluster = NewCluster::joined_with("unsaved", &["unsaved-cp"]).await?;
    let node = cluster.fleet.node("unsaved-cp")?;
    cluster.settled().await?;
    cluster.patch("machine: {env: {UNSAVED: a}}").await?;
    cluster.all_report(REBOOT_REQUIRED).await?;
    cluster.stage(&node, "UNSAVED").await?;

    node.power_off_before_save();
    node.power_on();
    cluster
        .condition_says(&node, CHANGE_FAILED, "a power cut")
        .await?;
    ensure!(!has(&node, "UNSAVED")?, "the stage has survived");
    let steps = steps_for(&cluster, CHANGE_UNDONE).await?;
    let again = commands(&steps).pop().context("a command")?;
    let accepted = run(&format!("{again} --yes")).await?;
    ensure!(accepted.ok, "{again}: {accepted:?}");

    cluster.gets_reason(&node, REBOOT_REQUIRED).await?;
    cluster.request_reboot(&node).await?.completes().await?;
    cluster.gets_reason(&node, CONVERGED).await?;
    ensure!(has(&node, "UNSAVED")?, "the change was not delivered");
    Ok(())
}
