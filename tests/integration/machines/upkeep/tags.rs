//! Tests the wiring of a Kubernetes image whose tag comes from a patch [unproven-tags-go-back]. The tables in `core` test its rules.

use super::has;
use super::mistakes::sent;
use crate::machines::NewCluster;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::CONVERGED;
use ichor_ground::{ensure_eq, eventually};

const MISSING: &str = "kubelet:v1.37.99";
const RUNNING: &str = "kubelet:v1.37.2";

#[tokio::test]
async fn a_missing_tag_is_blamed_on_its_patch_and_its_revert_heals_the_machine() -> Result<()> {
    let cluster = NewCluster::joined_with("tag", &["tag-cp", "tag-worker"]).await?;
    let control_plane = cluster.fleet.node("tag-cp")?;
    let worker = cluster.fleet.node("tag-worker")?;
    cluster.settled().await?;

    let patch = format!(
        "{{apiVersion: v1alpha1, kind: KubeletConfig, image: 'ghcr.io/siderolabs/{MISSING}'}}"
    );
    cluster.patch(&patch).await?;
    let blame = "a change of KubeletConfig: image in patch tag has failed on machine tag-worker";
    cluster.wait_for_message(&control_plane, blame).await?;
    ensure!(has(&worker, MISSING)?, "the worker lacks the tag");
    let status = cluster.stored(&worker).await?.status.unwrap_or_default();
    ensure_eq!(status.kubernetes_version.as_deref(), Some("v1.37.2"));

    cluster.delete_patch().await?;
    eventually("the previous tag", async || {
        Ok(has(&worker, RUNNING)?.then_some(()))
    })
    .await?;
    cluster.all_report(CONVERGED).await?;
    ensure!(has(&worker, RUNNING)?, "the tag has returned");
    ensure_eq!(sent(&control_plane), []);
    Ok(())
}

#[tokio::test]
async fn a_missing_image_of_the_api_server_is_named_and_its_revert_heals_the_machine() -> Result<()>
{
    let cluster = NewCluster::joined_with("pull", &["pull-cp-1", "pull-cp-2"]).await?;
    cluster.settled().await?;
    let patch = "{apiVersion: v1alpha1, kind: KubeAPIServerConfig, image: 'registry.k8s.io/kube-apiserver:v1.37.99'}";
    cluster.patch_role("controlplane", patch).await?;
    let mut nodes = cluster.fleet.nodes().iter();
    let first = eventually("the first machine to get the tag", async || {
        Ok(nodes
            .clone()
            .position(|node| has(node, "v1.37.99").unwrap_or_default()))
    })
    .await?;
    let first = nodes.nth(first).context("a machine")?;
    let cause = "the image of the API server cannot be pulled";
    cluster.wait_for_message(first, cause).await?;

    cluster.delete_patch().await?;
    cluster.all_report(CONVERGED).await?;
    ensure!(first.runs_api_server());
    Ok(())
}
