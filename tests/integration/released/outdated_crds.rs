//! The current controller with the CRDs of release 0.11.0, as after an update of only the image.

use super::data;
use super::finish::changes;
use super::stored::{Cluster, api, name};
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use flate2::read::GzDecoder;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Controller, Kubectl, World, ensure_eq, eventually, paths, promptly};
use serde_json::{Value, json};
use std::fs::File;
use std::io::read_to_string;

const CLUSTER: &str = "converged-0fd02474";

#[tokio::test]
async fn no_machine_changes_until_the_crds_are_applied() -> Result<()> {
    let (plane, options) = World::without_controller(ichor()).await?;
    let kubectl = plane.kubectl();
    let (outdated, current) = crds()?;
    apply(&kubectl, &outdated).await?;
    let recording = data("stored/0fd02474/converged.jsonl");
    let cluster = Box::pin(Cluster::restore(&plane, &recording)).await?;
    wait_until_format_is_pruned(&kubectl).await?;
    let controller = Controller::start(&plane, &options.with_watching("200ms", "1h")).await?;

    // Admission still works.
    let worker = cluster.site.node("worker")?;
    let object = |kind: &str, mut spec: Value| {
        spec["clusterRef"] = json!({"name": CLUSTER});
        json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind, "metadata": {"name": "waiting"}, "spec": spec})
    };
    let patch = json!({"patch": "machine: {sysctls: {vm.swappiness: '1'}}"});
    let reboot = json!({"kind": "reboot", "node": {"name": worker.name(), "noDrain": true}});
    let waiting = [
        object("TalosConfigPatch", patch),
        object("TalosOperation", reboot),
    ];
    for object in &waiting {
        eventually("admission", async || kubectl.put(object).await.map(Some)).await?;
    }

    eventually("an Event with the cause and the remedy", async || {
        let list =
            "get events --field-selector=reason=StatusRefused -o jsonpath={.items[*].message}";
        let notes = run(&kubectl, list).await?;
        let cause = "the CRD of TalosCluster lacks status.format";
        ensure!(
            notes.contains(cause) && notes.contains("Apply the CRDs"),
            "{notes}"
        );
        Ok(Some(()))
    })
    .await
    .map_err(|error| controller.explain(&error))?;
    // The alert about failing reconciles counts the refused writes.
    eventually("several refused writes", async || {
        let (_, metrics) = controller.get("/metrics").await?;
        let errors = "controller_runtime_reconcile_errors_total{controller=\"taloscluster\"} ";
        let count = metrics.lines().find_map(|line| line.strip_prefix(errors));
        Ok(count.filter(|count| !["0", "1"].contains(count)).map(drop))
    })
    .await?;
    cluster.check_calls()?;
    cluster.check_objects().await?;
    // The CRD of patches has not changed, so this shows that no reconciler has started.
    for object in &waiting {
        let stored = api(&cluster.client, object)?.get(name(object)).await?;
        ensure_eq!(stored.data.get("status"), None::<&Value>);
    }

    apply(&kubectl, &current).await?;
    let has_patch = || {
        worker
            .config()
            .is_some_and(|text| text.contains("vm.swappiness"))
    };
    let has_rebooted = || changes(&worker).iter().any(|call| call == "Reboot");
    promptly("the patch and the reboot", || has_patch() && has_rebooted())
        .await
        .map_err(|error| controller.explain(&error))?;
    let formats = "get talosclusters,talosmachines -o jsonpath={.items[*].status.format}";
    let formats = run(&kubectl, formats).await?;
    ensure_eq!(formats.trim(), "1 1 1");
    Ok(())
}

/// Returns the CRDs in the released chart, and the current ones, as YAML documents.
fn crds() -> Result<(Vec<String>, Vec<String>)> {
    let chart = GzDecoder::new(File::open(data("charts/ichor-0.11.0.tgz"))?);
    let mut chart = tar::Archive::new(chart);
    let (mut outdated, mut current) = (Vec::new(), Vec::new());
    for entry in chart.entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if path.starts_with("ichor/files/crds") {
            let file = path.file_name().context("no file name")?;
            let folder = paths::workspace().join("crds/yaml");
            current.push(std::fs::read_to_string(folder.join(file))?);
            outdated.push(read_to_string(entry)?);
        }
    }
    Ok((outdated, current))
}

async fn apply(kubectl: &Kubectl, crds: &[String]) -> Result<()> {
    let apply = ["apply", "--validate=false", "-f", "-"];
    let output = kubectl.pipe(&apply, &crds.join("\n---\n")).await?;
    ensure!(output.ok, "{output:?}");
    Ok(())
}

/// The API server uses a changed CRD only after a moment.
async fn wait_until_format_is_pruned(kubectl: &Kubectl) -> Result<()> {
    let change = json!({"status": {"format": 1}});
    let trial = format!(
        "patch taloscluster {CLUSTER} --subresource=status --dry-run=server --type=merge -p {change} -o jsonpath={{.status.format}} \
         --as=system:serviceaccount:{NAMESPACE}:ichor-controller --as-group=system:masters"
    );
    eventually("the API server to use the old CRDs", async || {
        Ok(run(kubectl, &trial).await?.trim().is_empty().then_some(()))
    })
    .await
}

async fn run(kubectl: &Kubectl, line: &str) -> Result<String> {
    let args: Vec<_> = line.split(' ').chain(["-n", NAMESPACE]).collect();
    kubectl.run(&args).await
}
