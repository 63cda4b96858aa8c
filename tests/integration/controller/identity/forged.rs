//! Only the controller writes a status, but decisions do not rely on it where the facts can be read again [do-not-trust-status]. If an
//! administrator removes the policy and forges statuses, no machine is wiped and no Node is deleted without a confirmation.

use super::node_exists;
use crate::common;
use anyhow::{Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_ground::{ClusterSetup, Controller, GroundCluster, Request, World, eventually};
use ichor_simulator::{NodeHandle, StartMode};
use serde_json::{Value, json};

/// Writes a status as an administrator. Returns whether this was allowed.
async fn forge(cluster: &GroundCluster, request: &Request, status: &Value) -> Result<bool> {
    let change = json!({"status": status});
    let kubectl = cluster.kubectl();
    let output = kubectl
        .merge(
            "machinereclaim",
            &request.name,
            &change,
            &["--subresource=status"],
        )
        .await?;
    ensure!(
        output.ok || output.err.contains("only the controller (service account"),
        "{output:?}"
    );
    Ok(output.ok)
}

fn identity(node: &NodeHandle) -> Value {
    json!({"uuid": node.uuid(), "serial": node.serial(), "macs": node.macs()})
}

fn record(node: &NodeHandle) -> Value {
    json!({"recordedAt": "2026-01-01T00:00:00Z", "identity": identity(node), "bootID": node.boot_id(), "graceful": true})
}

#[tokio::test]
async fn a_forged_status_causes_no_wipe_and_no_node_deletion() -> Result<()> {
    let mut world = World::start(common::ichor()).await?;
    let alice = world.operator("alice").await?;
    let setup = ClusterSetup {
        orphans: 5,
        adjust: |node| {
            if node.name.ends_with("orphan-5") {
                node.mode = StartMode::Maintenance;
            }
        },
        ..ClusterSetup::new("forged")
    };
    let cluster = world.cluster(&setup).await?;
    let nodes: Vec<NodeHandle> = (1..=5)
        .map(|number| cluster.node(&format!("orphan-{number}")))
        .collect::<Result<_>>()?;
    let mut requests = Vec::new();
    for node in &nodes {
        requests.push(Request::create(&alice, node.address(), "forged").await?);
    }
    for request in &requests[..4] {
        request.inspected().await?;
    }
    requests[4].reaches(ReclaimPhase::Refused).await?;
    ensure!(
        !forge(&cluster, &requests[0], &json!({"phase": "Done"})).await?,
        "the policy allowed a forged status"
    );
    let kubectl = cluster.kubectl();
    for kind in [
        "validatingadmissionpolicybinding",
        "validatingadmissionpolicy",
    ] {
        kubectl
            .run(&["delete", kind, "ichor-status-writers"])
            .await?;
    }
    // A restarted controller has no cache and reads the stored statuses.
    world.controller.kill_with_lease(&world.plane).await?;
    let inspection = |node: &NodeHandle, hostname: &str| json!({"identity": identity(node), "hostname": hostname, "role": "worker", "managedCluster": "forged", "clusterID": "forged"});
    let forgeries = [
        // Forged: the reset was recorded. The controller only watches the machine.
        json!({"phase": "Resetting", "reset": record(&nodes[0])}),
        // Forged: the machine accepted the reset and stopped. The controller only watches it.
        json!({"phase": "AwaitingMaintenance", "reset": record(&nodes[1]), "progress": {"stoppedAt": "2026-01-01T00:00:01Z"}}),
        // Forged: the machine has another identity. Its UUID must not confirm the reset of this machine.
        json!({"phase": "AwaitingConfirmation", "inspection": inspection(&nodes[0], "forged-orphan-1")}),
        // Forged: the machine was wiped. The controller does nothing.
        json!({"phase": "Done", "result": "wiped", "completedAt": "2026-01-01T00:00:01Z"}),
        // Forged: this machine was reset, and the Node belongs to it. The machine is in maintenance mode on another boot, and the Node is
        // really its own.
        json!({"phase": "AwaitingMaintenance", "completedAt": null, "result": null, "conditions": [],
            "reset": {"recordedAt": "2026-01-01T00:00:00Z", "identity": identity(&nodes[4]), "bootID": "another", "graceful": true},
            "inspection": inspection(&nodes[4], "forged-orphan-5")}),
    ];
    kubectl
        .create_node("forged-orphan-5", nodes[4].uuid())
        .await?;
    for (request, status) in requests.iter().zip(&forgeries) {
        eventually("the policy to stop applying", async || {
            Ok(forge(&cluster, request, status).await?.then_some(()))
        })
        .await?;
    }
    world.options = world.options.with("--reclaim-observe-timeout", "3s");
    world.controller = Controller::start(&world.plane, &world.options).await?;

    requests[0].reaches(ReclaimPhase::Failed).await?;
    requests[1].reaches(ReclaimPhase::Failed).await?;
    // The machine is in maintenance mode and has the UUID of the Node, but no user confirmed the UUID.
    let done = requests[4].reaches(ReclaimPhase::Done).await?;
    let result = done.result.unwrap_or_default();
    ensure!(result.contains("nobody confirmed this machine"), "{result}");
    let typed = eventually("the webhook to respond again", async || {
        let patch = json!({"confirmUUID": nodes[0].uuid()});
        let output = requests[2].patch(patch).await?;
        Ok((!output.err.contains("failed calling webhook")).then_some(output))
    })
    .await?;
    // Admission accepts the UUID, because it matches the forged inspection. The controller compares it with the machine and refuses.
    ensure!(typed.ok, "{typed:?}");
    requests[2].reaches(ReclaimPhase::Refused).await?;
    ensure!(cluster.resets() == 0, "a machine was reset");
    for number in 1..=5 {
        let node = format!("orphan-{number}");
        let name = format!("forged-{node}");
        ensure!(node_exists(&cluster, &name).await?, "{name} was deleted");
    }
    Ok(())
}
