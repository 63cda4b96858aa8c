//! The objects that the tests apply, and the configuration that Ichor renders from them.

use anyhow::{Context as _, Result, ensure};
use ichor::runtime::clock;
use ichor_core::cluster::lease::holder;
use ichor_core::common::time::elapsed;
use ichor_core::config::configuration::Objects;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, eventually};
use ichor_machineconfig::Secrets;
use ichor_simulator::NodeHandle;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::time::Duration;

/// Returns the Secret with the secrets of a cluster.
pub fn secret(cluster: &str, bundle: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"name": format!("{cluster}-bundle"), "namespace": NAMESPACE},
        "stringData": {"bundle": bundle},
    })
}

/// Returns the TalosMachine of an approved control plane, with the current certificate of the node.
pub fn control_plane(cluster: &str, node: &NodeHandle) -> Value {
    let uuid = node.uuid().to_lowercase();
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": cluster}, "approval": "Approved", "role": "controlplane",
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()},
            "endpoint": node.address().to_string(), "hostname": node.name(), "install": {"disk": "/dev/sda"},
            "maintenanceFingerprint": node.fingerprint(),
        },
    })
}

/// Returns a TalosOperation.
pub fn operation(name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
    })
}

/// Applies an object. The replica that admits it may have just ended.
pub async fn apply(kubectl: &Kubectl, object: &Value) -> Result<()> {
    eventually("an object to be admitted", async || {
        kubectl.put(object).await.map(Some)
    })
    .await
}

/// Changes an object. The replica that admits it may have just ended.
pub async fn merge(kubectl: &Kubectl, kind: &str, name: &str, change: &Value) -> Result<()> {
    eventually("a change to be admitted", async || {
        let changed = kubectl.merge(kind, name, change, &[]).await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(Some(()))
    })
    .await
}

/// Waits until no machine has another configuration on its disk than it runs [send-with-reboot].
pub async fn wait_until_nothing_is_staged(nodes: &[NodeHandle]) -> Result<()> {
    eventually("the withdrawal of all stages", async || {
        let is_clean = |node: &NodeHandle| node.persistent_config() == node.config();
        Ok(nodes.iter().all(is_clean).then_some(()))
    })
    .await
}

/// Waits until nobody holds the disruption lock of a cluster. That of a process that was killed expires.
pub async fn wait_until_unlocked(leases: &Api<Lease>, cluster: &str) -> Result<()> {
    let name = format!("ichor-disruption-{cluster}");
    eventually("the end of the disruption lock", async || {
        let lease = leases.get_opt(&name).await?;
        let held = lease.filter(|lease| holder(lease).is_some());
        let Some(spec) = held.and_then(|lease| lease.spec) else {
            return Ok(Some(()));
        };
        let renewed = spec.renew_time.context("no time of the renewal")?;
        let seconds = u64::try_from(spec.lease_duration_seconds.unwrap_or_default())?;
        let has_expired = elapsed(renewed.0, clock::now()) > Duration::from_secs(seconds);
        Ok(has_expired.then_some(()))
    })
    .await
}

/// Gives a node that runs the configuration that Ichor renders from these objects.
pub fn configure(
    node: &NodeHandle,
    bundle: &str,
    cluster: &Value,
    machine: &Value,
    patch: Option<&Value>,
) -> Result<()> {
    let patch = patch.map(TalosConfigPatch::deserialize).transpose()?;
    let objects = Objects {
        machine: TalosMachine::deserialize(machine)?,
        cluster: TalosCluster::deserialize(cluster)?,
        patches: patch.into_iter().collect(),
        storages: Vec::new(),
    };
    let rendered = objects.render_first(&Secrets::parse(bundle)?)?;
    node.edit_config(rendered.text())
}
