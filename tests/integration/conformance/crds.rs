//! Tests the committed CRDs.

use crate::conformance::cluster::Cluster;
use crate::conformance::removal::delete_crds;
use anyhow::{Context, Result, ensure};
use ichor_ground::eventually;

/// Applies the CRDs twice, client-side and server-side, and checks the output of `kubectl explain`.
pub async fn apply_twice(cluster: &Cluster) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let folder = ichor_ground::paths::workspace().join("crds/yaml");
    let folder = folder.to_str().context("a path that is UTF-8")?;
    for flags in [
        &["--server-side=false"][..],
        &["--server-side=false"],
        &["--server-side", "--force-conflicts"],
        &["--server-side"],
    ] {
        kubectl
            .run(&[&["apply", "-k", folder], flags].concat())
            .await?;
    }
    for (path, wanted) in [
        ("machinereclaim.spec.confirmUUID", "typed by a person"),
        (
            "talosmachine.spec.approval",
            "Pending, Approved or Rejected",
        ),
        ("taloscluster.spec.kubernetesAccess", "self"),
    ] {
        let output = eventually("kubectl explain", async || {
            let output = kubectl.try_run(&["explain", path]).await?;
            Ok(output.ok.then_some(output.out))
        })
        .await?;
        ensure!(output.contains(wanted), "{path}: {output}");
    }
    delete_crds(cluster).await
}
