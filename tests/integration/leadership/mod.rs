//! Tests several replicas: only the leader acts, and all serve the webhook. The leader stops with its lease. In a steady state, nothing is
//! written. Broken watches and undecodable objects do not stop the controller. Of two objects that contradict each other, only one acts.
//!
//! [dead-task-ends-process] is tested in `src/runtime/supervisor.rs` and `src/kit/workers.rs`, because no external request ends a
//! task.

mod conflict;
mod lease;
mod steady;
mod takeover;
mod watches;

use crate::common;
use anyhow::{Result, ensure};
use ichor_ground::cluster::WITHOUT_WEBHOOK;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{GroundCluster, Kubectl, Replicas, eventually};
use ichor_simulator::NodeHandle;
use serde_json::{Value, json};

/// Leases for the tests that wait until one expires. A leader survives if a busy machine stops it for 12 s.
const SHORT_LEASES: [(&str, &str); 3] = [
    ("--lease-duration", "16s"),
    ("--lease-renew-deadline", "15s"),
    ("--lock-duration", "17s"),
];

/// Returns a control plane without replicas. `flags` override the default flags.
async fn replicas(flags: &[(&str, &str)]) -> Result<Replicas> {
    Replicas::exclusive(common::ichor(), flags).await
}

/// Excludes objects with the label [`WITHOUT_WEBHOOK`] from Ichor's webhooks, or ends this.
async fn exclude_from_webhooks(kubectl: &Kubectl, out: bool) -> Result<()> {
    let selector = if out {
        json!({"matchExpressions": [{"key": WITHOUT_WEBHOOK, "operator": "DoesNotExist"}]})
    } else {
        json!({})
    };
    for kind in [
        "validatingwebhookconfiguration",
        "mutatingwebhookconfiguration",
    ] {
        let text = kubectl.run(&["get", kind, "ichor", "-o", "json"]).await?;
        let all: Value = serde_json::from_str(&text)?;
        let webhooks = all["webhooks"].as_array().map_or(0, Vec::len);
        let selectors = (0..webhooks).map(|number| {
            json!({"op": "replace", "path": format!("/webhooks/{number}/objectSelector"), "value": selector})
        });
        let patch = selectors.collect::<Value>().to_string();
        let args = ["patch", kind, "ichor", "--type=json", "-p", &patch];
        kubectl.run(&args).await?;
    }
    Ok(())
}

/// Makes discovery probe a machine in maintenance mode at the shortest interval, and waits until the machine is registered.
async fn discover(cluster: &GroundCluster, node: &NodeHandle) -> Result<()> {
    let kubectl = cluster.kubectl();
    let change = json!({"spec": {"discovery": {"addresses": [node.address()], "interval": "30s"}}});
    let merged = kubectl.merge("taloscluster", &cluster.name, &change, &[]);
    let merged = merged.await?;
    ensure!(merged.ok, "{merged:?}");
    let name = node.uuid().to_lowercase();
    let get = ["get", "talosmachine", &name, "-n", NAMESPACE];
    eventually("the machine to be registered", async || {
        kubectl.run(&get).await.map(|_| Some(()))
    })
    .await
}

/// Returns whether a condition has this reason.
fn has_reason(status: &ichor_crds::MachineReclaimStatus, reason: &str) -> bool {
    status.conditions.iter().any(|one| one.reason == reason)
}
