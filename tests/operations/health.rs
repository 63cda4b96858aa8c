//! Tests that operations use the health check [one-health-check].

use super::{Target, condition, phase};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::SHUTDOWN;
use ichor_crds::{OperationPhase, TalosOperation};
use ichor_ground::wait::promptly;
use serde_json::json;

#[tokio::test]
async fn a_reboot_waits_for_health_and_a_shutdown_only_reports_it() -> Result<()> {
    let target = Target::start("health", 1, 1).await?;
    let (control_plane, worker) = (
        target.cluster.node("cp-1")?,
        target.cluster.node("worker-1")?,
    );
    control_plane.hold_api_server(true);
    let reboot = json!({"kind": "reboot", "node": {"name": control_plane.hostname()}});
    target.request("health-reboot", reboot).await?;
    let waits = |it: &TalosOperation| {
        let machines = it.status.iter().flat_map(|status| &status.machines);
        let mut messages = machines.filter_map(|machine| machine.message.as_deref());
        messages.any(|text| text.starts_with("the API server on the machine is not ready"))
    };
    target.seen("health-reboot", waits).await?;
    control_plane.hold_api_server(false);
    target.completed("health-reboot").await?;

    // The Nodes of all tests are in one API, and the first ones are named.
    let (kubectl, stranger) = (target.cluster.kubectl(), "0-stranger");
    kubectl
        .create_node(stranger, "5d0e8d7c-1111-4222-8333-0123456789ac")
        .await?;
    target
        .request("health-off", json!({"kind": "shutdown"}))
        .await?;
    let is_off = |it: &TalosOperation| phase(it) == OperationPhase::ShutDown;
    let text = message(&target.seen("health-off", is_off).await?)?;
    ensure!(text.contains("does not stop them: 0-stranger"), "{text}");
    ensure!(!text.contains(&worker.hostname()), "{text}");
    promptly("both to be off", || {
        !control_plane.is_on() && !worker.is_on()
    })
    .await?;
    worker.set_pod_network(false);
    control_plane.power_on();
    worker.power_on();
    let completed = target.completed("health-off").await?;
    let mut entries = completed.status.iter().flat_map(|status| &status.machines);
    ensure!(
        entries.any(|entry| entry.message.is_some()),
        "no entry names its problem"
    );
    let text = message(&completed)?;
    ensure!(
        text.starts_with("all machines are back. Not healthy yet: "),
        "{text}"
    );
    ensure!(text.contains(&worker.hostname()), "{text}");
    Ok(())
}

fn message(operation: &TalosOperation) -> Result<String> {
    Ok(condition(operation, SHUTDOWN)
        .context("a condition")?
        .message
        .clone())
}
