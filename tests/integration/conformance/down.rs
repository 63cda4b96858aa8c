//! Tests admission while the webhook is down [rules-hold-without-webhook].

use crate::admission::rules::users::{CAROL, RECORDER, accepted, refused};
use crate::admission::rules::{Attempt, attempt, table};
use crate::conformance::release::Release;
use anyhow::Result;
use ichor_ground::kubectl::CommandOutput;
use serde_json::json;
use std::collections::BTreeSet;

/// Objects other than Ichor's, in other namespaces and in Ichor's.
const OTHERS: &str = r"
apiVersion: v1
kind: Secret
metadata: {name: conformance, namespace: default}
---
apiVersion: v1
kind: Secret
metadata: {name: conformance, namespace: ichor-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: conformance, namespace: ichor-system}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: conformance, namespace: default}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: conformance, namespace: ichor-system}
---
apiVersion: v1
kind: Node
metadata: {name: conformance}
---
apiVersion: v1
kind: Pod
metadata: {name: conformance, namespace: default}
spec: {containers: [{name: one, image: none, imagePullPolicy: Never}]}
";

/// Requests for Ichor's objects are refused. Other objects can be created, changed and deleted.
pub async fn check_other_objects(ichor: &Release<'_>) -> Result<()> {
    let kubectl = ichor.kubectl();
    every_kind_is_refused(ichor).await?;
    kubectl.apply(OTHERS).await?;
    kubectl
        .apply(&OTHERS.replace("name: conformance", "labels: {a: b}, name: conformance"))
        .await?;
    let delete = ["delete", "--wait=false", "-f", "-"];
    accepted(&kubectl.pipe(&delete, OTHERS).await?)
}

async fn every_kind_is_refused(ichor: &Release<'_>) -> Result<()> {
    let kinds: BTreeSet<_> = table::all().iter().map(|row| row.kind).collect();
    for kind in kinds {
        let example = Attempt::Create(json!({}));
        let output = attempt(ichor.kubectl(), kind, &example, &[]).await?;
        refused(&output, "failed calling webhook")?;
    }
    Ok(())
}

/// Without replicas, Ichor's objects are refused, and only the controller's account can write a status. After the replicas return, requests
/// are admitted again.
pub async fn refuse_and_recover(ichor: &mut Release<'_>) -> Result<()> {
    ichor.scale(0).await?;
    every_kind_is_refused(ichor).await?;
    let change = Attempt::Patch("running", json!({"spec": {"force": true}}));
    let output = attempt(ichor.kubectl(), "MachineReclaim", &change, CAROL).await?;
    refused(&output, "failed calling webhook")?;
    let output = forge_status(ichor, &["--as=editor"]).await?;
    refused(&output, "cannot write the status")?;
    accepted(&forge_status(ichor, RECORDER).await?)?;
    ichor.scale(2).await?;
    ichor.wait_until_ready().await
}

/// Tries to write a status in a dry run.
async fn forge_status(ichor: &Release<'_>, who: &[&str]) -> Result<CommandOutput> {
    let done = json!({"status": {"phase": "Done"}});
    let how = [&["--subresource=status", "--dry-run=server"], who].concat();
    ichor
        .kubectl()
        .merge("machinereclaim", "running", &done, &how)
        .await
}
