//! Tests that a change which was undone is not sent again [try-the-only-api-server] [repair-by-hand-wins].

use super::has;
use super::mistakes::sent;
use super::reasons::wait_for_readings;
use crate::machines::{NewCluster, own_ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::machine::{
    CHANGE_UNDONE, CONVERGED, REBOOT_REQUIRED, TRYING_API_SERVER, TRYING_KUBELET, UNHEALTHY,
};
use ichor_crds::conditions::{CHANGE_FAILED, READY};
use ichor_ground::controller::SHORT_DEADLINE;
use ichor_ground::ensure_eq;
use ichor_ground::wait::TIMEOUT;
use ichor_simulator::{Mode, NodeHandle};
use kube::runtime::wait::await_condition;
use serde_json::json;

fn flag(name: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: KubeAPIServerConfig, extraArgs: {{{name}: \"2\"}}}}")
}

/// Patches the control plane, and waits until its condition `Ready` has this reason. The watch begins first, because a try ends by itself.
async fn patch_until(
    cluster: &NewCluster,
    node: &NodeHandle,
    patch: &str,
    reason: &str,
) -> Result<()> {
    let name = node.uuid().to_lowercase();
    let watching = tokio::sync::Notify::new();
    let has_reason = |machine: Option<&TalosMachine>| {
        watching.notify_one();
        let status = machine.and_then(|machine| machine.status.as_ref());
        let mut conditions = status.into_iter().flat_map(|status| &status.conditions);
        conditions.any(|condition| condition.type_ == READY && condition.reason == reason)
    };
    let seen = Box::pin(async {
        let watch = Box::pin(await_condition(cluster.machines.clone(), &name, has_reason));
        let ended = tokio::time::timeout(TIMEOUT, watch).await;
        ended.with_context(|| format!("waited {TIMEOUT:?} for: {reason}"))??;
        anyhow::Ok(())
    });
    let patched = Box::pin(async {
        watching.notified().await;
        cluster.patch_role("controlplane", patch).await
    });
    tokio::try_join!(seen, patched)?;
    Ok(())
}

#[tokio::test]
async fn a_bad_flag_of_the_only_api_server_is_reverted_and_a_good_one_stays() -> Result<()> {
    let _ground = own_ground("--machine-api-try-timeout", SHORT_DEADLINE).await?;
    let cluster = NewCluster::with_kubernetes("lone", &["lone-cp"]).await?;
    let node = cluster.fleet.node("lone-cp")?;
    cluster.set(&json!({"kubernetesAccess": "self"})).await?;
    cluster.settled().await?;
    patch_until(&cluster, &node, &flag("no-such-flag"), TRYING_API_SERVER).await?;
    cluster.has_reason(&node, CHANGE_UNDONE).await?;
    wait_for_readings(&[&node], 2).await?;
    // Any other call after the try would have cancelled the rollback.
    ensure_eq!(node.applies().pop(), Some((Mode::Try, false)));
    ensure_eq!(sent(&node), [Mode::Try]);
    ensure!(!has(&node, "no-such-flag")?, "the flag has stayed");

    // The old Pod keeps working with this one.
    cluster
        .patch_role("controlplane", &flag("etcd-servers"))
        .await?;
    let controller = "k8s.ControlPlaneAPIServerFinalController";
    cluster
        .condition_says(&node, CHANGE_FAILED, controller)
        .await?;
    cluster.has_reason(&node, CHANGE_UNDONE).await?;
    ensure_eq!(sent(&node), [Mode::Try; 2]);

    node.forget_calls();
    cluster
        .patch_role("controlplane", &flag("goaway-chance"))
        .await?;
    cluster.is_saved(&node, "goaway-chance").await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure_eq!(sent(&node), [Mode::Try, Mode::NoReboot]);

    node.forget_calls();
    let kubelet = |name| {
        format!(
            "{}\n---\n{}",
            flag("goaway-chance"),
            flag(name).replace("KubeAPIServer", "Kubelet")
        )
    };
    patch_until(&cluster, &node, &kubelet("no-such-flag"), TRYING_KUBELET).await?;
    cluster.has_reason(&node, CHANGE_UNDONE).await?;
    cluster
        .patch_role("controlplane", &kubelet("max-pods"))
        .await?;
    cluster.is_saved(&node, "max-pods").await?;
    ensure_eq!(sent(&node), [Mode::Try, Mode::Try, Mode::NoReboot]);
    Ok(())
}

#[tokio::test]
async fn a_staged_change_that_is_repaired_by_hand_waits_for_an_acceptance() -> Result<()> {
    let cluster = NewCluster::joined_with("mended", &["mended-cp", "mended-worker"]).await?;
    let node = cluster.fleet.node("mended-worker")?;
    cluster.settled().await?;
    let before = node.config().context("a configuration")?;
    cluster
        .patch_role("worker", "machine: {env: {BREAKS: \"yes\"}}")
        .await?;
    cluster.has_reason(&node, REBOOT_REQUIRED).await?;
    cluster.stop_in_reboot(&node).await?;
    node.set_pod_network(false);
    node.hold_restart(false);
    cluster.has_reason(&node, UNHEALTHY).await?;

    node.forget_calls();
    node.edit_config(&before)?;
    node.set_pod_network(true);
    cluster.has_reason(&node, CHANGE_UNDONE).await?;
    cluster.wait_for_message(&node, "machine.env").await?;
    wait_for_readings(&[&node], 2).await?;
    ensure_eq!(node.applies(), []);

    let accepted = cluster.accept(&["--only", "tryAgain", "--yes"], "").await?;
    ensure!(accepted.ok, "{accepted:?}");
    cluster.has_reason(&node, REBOOT_REQUIRED).await?;
    cluster.request_reboot(&node).await?.completes().await?;
    ensure!(has(&node, "BREAKS")?, "the change was not sent again");
    Ok(())
}
