//! `make conformance` tests Ichor as the chart installs it, on the cluster of `CONFORMANCE_KUBECONFIG` or on a control plane of the tests
//! (docs/development.md). All objects, flags and roles are those of the chart, without the overlay of the other tests.
//!
//! An error names its step. Checks that are not possible on a cluster are printed. After a failure, the cluster is left unchanged for
//! inspection.

mod admission;
mod cluster;
mod crds;
mod down;
pub mod egress;
mod orphan;
mod pods;
mod policies;
mod reclaim;
mod release;
mod removal;
mod roles;
mod rotation;
mod serving;
mod upgrade;

use anyhow::{Context, Result};
use cluster::Cluster;
use release::Release;
use std::time::Instant;

/// Runs a step of the suite and prints its name and duration.
async fn step<T>(what: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let began = Instant::now();
    let shown = Box::pin(work).await;
    let shown = shown.with_context(|| format!("conformance: {what}"))?;
    println!("ok  {what} ({:.1} s)", began.elapsed().as_secs_f32());
    Ok(shown)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_is_installed_used_upgraded_and_uninstalled() -> Result<()> {
    let cluster = Cluster::claim().await?;
    let mut ichor = step("install from the chart", Release::install(&cluster)).await?;
    step("TLS and caBundle", serving::check_certificates(&ichor)).await?;
    step("every rule", admission::every_rule(&ichor)).await?;
    step("audit annotations", admission::audited(&ichor)).await?;
    step("upgrade the release", rotation::upgrade(&mut ichor)).await?;
    step("reclaim", reclaim::reclaim_orphan(&ichor)).await?;
    step("rotation", rotation::rotate(&ichor)).await?;
    step(
        "the webhook down and up again",
        down::refuse_and_recover(&mut ichor),
    )
    .await?;
    step("roles of the chart", roles::check(&ichor)).await?;
    step("uninstall", removal::uninstall(ichor)).await
}

/// [block-only-ichor-objects] (kubernetes#109964, cozystack#3125): while the webhook is down, only requests for Ichor's objects are
/// refused.
#[tokio::test(flavor = "multi_thread")]
async fn only_ichors_objects_are_refused_while_the_webhook_is_down() -> Result<()> {
    let cluster = Cluster::claim().await?;
    let mut ichor = Release::install(&cluster).await?;
    ichor.scale(0).await?;
    step(
        "other objects while the webhook is down",
        down::check_other_objects(&ichor),
    )
    .await?;
    removal::uninstall(ichor).await
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_and_crds_apply_without_the_webhook() -> Result<()> {
    let cluster = Cluster::claim().await?;
    let mut ichor = Release::install(&cluster).await?;
    // The controller is stopped, because it would write to the statuses that the test uses.
    ichor.scale(0).await?;
    step(
        "policies and CRDs without the webhook",
        policies::check_all(&ichor),
    )
    .await?;
    removal::uninstall(ichor).await
}

/// [apply-both-ways] (kubebuilder#3370, kubernetes#121162): the CRDs can be applied twice, client-side and server-side.
#[tokio::test(flavor = "multi_thread")]
async fn the_crds_can_be_applied_twice_and_are_described() -> Result<()> {
    let cluster = Cluster::claim().await?;
    step("CRDs apply twice", crds::apply_twice(&cluster)).await
}
