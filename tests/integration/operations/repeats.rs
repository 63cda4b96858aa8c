//! Tests that kubectl's files repeat no wipe [git-repeats-nothing].

use crate::cli::terminal::check_output;
use crate::operations::Target;
use anyhow::{Result, ensure};
use ichor_crds::{RETRY, is_copied};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::ensure_eq;
use ichor_ground::kubectl::retry_if_late;
use kube::api::DeleteParams;
use serde_json::{Value, json};

const CLIENT_SIDE: &[&str] = &["apply", "-f", "-"];
const SERVER_SIDE: &[&str] = &["apply", "--server-side", "-f", "-"];
const COPY: &[&str] = &["Remove its file. To start it instead: kubectl annotate"];

#[tokio::test]
async fn an_applied_file_repeats_no_wipe() -> Result<()> {
    let target = Target::start("applied", 1, 1).await?;
    let (kubectl, worker) = (target.cluster.kubectl(), target.cluster.node("worker-1")?);
    let host = worker.hostname();
    let reset = |name: &str| {
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": "applied"}, "kind": "reset", "node": {"name": host, "confirm": host}},
        })
    };
    let send = async |command: &[&str], file: &Value| {
        let text = file.to_string();
        retry_if_late(|| kubectl.pipe(command, &text)).await
    };
    let is_copy = async |name: &str| anyhow::Ok(is_copied(&target.operations.get(name).await?));
    let delete = async |name: &str| {
        let deleted = target
            .operations
            .delete(name, &DeleteParams::default())
            .await;
        deleted.map(drop)
    };

    // The cluster has just been applied, as in a new installation.
    let early = reset("applied-early");
    check_output(&send(CLIENT_SIDE, &early).await?, 0, COPY)?;
    target.says("applied-early", "Remove its file").await?;
    target.skip_first_hour().await?;
    for command in [CLIENT_SIDE, SERVER_SIDE] {
        check_output(&send(command, &early).await?, 0, &[])?;
        ensure!(is_copy("applied-early").await?, "{command:?} starts it");
    }
    delete("applied-early").await?;
    check_output(&send(SERVER_SIDE, &early).await?, 0, COPY)?;

    // The pause keeps the wipe from running before it is cancelled.
    let mut cancelled = reset("applied-cancelled");
    cancelled["spec"]["paused"] = json!(true);
    check_output(&send(CLIENT_SIDE, &cancelled).await?, 0, &[])?;
    target
        .says("applied-cancelled", "a pause was requested")
        .await?;
    let mut retried = cancelled.clone();
    retried["metadata"]["annotations"] = json!({RETRY: "true"});
    let refusal = ["may not be set in an applied file"];
    check_output(&send(CLIENT_SIDE, &retried).await?, 1, &refusal)?;
    check_output(&send(SERVER_SIDE, &retried).await?, 1, &refusal)?;
    target.retry("applied-cancelled").await?;
    delete("applied-cancelled").await?;
    check_output(
        &send(CLIENT_SIDE, &reset("applied-cancelled")).await?,
        0,
        COPY,
    )?;
    target.says("applied-cancelled", "Remove its file").await?;

    delete("applied-cancelled").await?;
    kubectl.create(&cancelled).await?;
    ensure!(!is_copy("applied-cancelled").await?);
    delete("applied-cancelled").await?;
    ensure_eq!(worker.calls_of("Reset").len(), 0);
    Ok(())
}
