//! Tests an operation that begins while its machine is on trial with a change.

use super::reasons::{NAME, create, objects, start};
use super::{has, registered_in, set_spec};
use crate::common;
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{CHANGE_PENDING, CONVERGED, MAINTENANCE_CERTIFICATE_CHANGED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Controller, Kubectl, World, ensure_eq, eventually};
use serde_json::json;

/// With a settle time of an hour, the trial ends only when the next controller takes over.
/// [trial-before-stop]
#[tokio::test]
async fn a_reset_waits_for_the_trial_and_leaves_no_failed_change() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options.with_watching("500ms", "2m");
    let slow = options.clone().with("--machine-settle-time", "1h");
    let mut controller = Controller::start(&plane, &slow).await?;
    let hosts = ["trial-cp", "trial-worker"];
    let cluster = start(&plane, hosts.into_iter(), registered_in(&plane)?).await?;
    let worker = cluster.fleet.node(hosts[1])?;
    let kubectl = plane.kubectl();
    create(&kubectl, objects(&cluster)?, cluster.fleet.nodes()).await?;
    cluster.gets_reason(&worker, CONVERGED).await?;

    // The change is an endpoint that responds, which the drain needs anyway.
    let accept = json!([{"setting": "endpoint", "value": plane.url()}]);
    let spec = json!({"endpoint": plane.url(), "accept": accept});
    set_spec(&kubectl, "taloscluster", NAME, &spec).await?;
    eventually("the change to be on trial", async || {
        let status = cluster.stored(&worker).await?.status.unwrap_or_default();
        let is_on_trial = has(&worker, plane.url())? && status.trial.is_some();
        ensure!(is_on_trial, "{status:?}");
        Ok(Some(()))
    })
    .await?;
    let reset = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "trial", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": NAME}, "kind": "reset", "node": {"name": hosts[1], "confirm": hosts[1]}},
    });
    kubectl.create(&reset).await?;
    let reason = "{.status.conditions[?(@.type==\"Waiting\")].reason}";
    operation_shows(&kubectl, reason, CHANGE_PENDING).await?;
    ensure_eq!(cluster.calls("Reset"), [0, 0]);

    controller.kill_with_lease(&plane).await?;
    let controller = Controller::start(&plane, &options).await?;
    let completed = operation_shows(&kubectl, "{.status.phase}", "Completed").await;
    completed.map_err(|error| controller.explain(&error))?;
    cluster
        .gets_reason(&worker, MAINTENANCE_CERTIFICATE_CHANGED)
        .await?;
    let status = cluster.stored(&worker).await?.status.unwrap_or_default();
    ensure!(status.unproven_change.is_none(), "{status:?}");
    Ok(())
}

async fn operation_shows(kubectl: &Kubectl, path: &str, want: &str) -> Result<()> {
    let output = format!("-o=jsonpath={path}");
    let get = ["get", "talosoperation/trial", "-n", NAMESPACE, &output];
    eventually(want, async || {
        ensure_eq!(kubectl.run(&get).await?, want);
        Ok(Some(()))
    })
    .await
}
