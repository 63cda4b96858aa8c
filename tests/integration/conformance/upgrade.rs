//! An upgrade from a released chart, and a removal while the controller runs. Neither may change a machine.

use super::cluster::{Cluster, report_skipped_test};
use super::release::{Release, chart, flags_for_machines};
use super::removal::remaining;
use crate::released::{data, stored};
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{eventually, paths};
use serde_json::json;

/// [removal-changes-no-machine]
#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_chart_and_a_removal_change_no_machine() -> Result<()> {
    Box::pin(upgrade_and_remove("0.8.0", "bbba5e9c")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_seventh_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.7.0", "684ca9d4")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_sixth_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.6.0", "11d519a2")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_fifth_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.5.0", "cbb338c0")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_fourth_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.4.0", "542f3c37")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_third_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.3.0", "d0b98f3f")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_second_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.2.0", "904dacf5")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_the_first_chart_changes_no_machine() -> Result<()> {
    Box::pin(upgrade_and_discard("0.1.0", "b93670b1")).await
}

/// Upgrades on a control plane of its own, because the shared one would require a removal. That is the same after each upgrade.
async fn upgrade_and_discard(version: &str, release: &str) -> Result<()> {
    let _turn = Cluster::claim().await?;
    let cluster = Cluster::start().await?;
    Box::pin(upgrade(&cluster, version, release)).await?;
    Ok(())
}

/// An upgraded release and its machines. Both run until this is dropped.
struct Upgraded<'a> {
    machines: stored::Cluster,
    _ichor: Release<'a>,
}

/// Installs a released chart with its recorded objects, and upgrades it. Returns `None` if that is not possible on this cluster.
async fn upgrade<'a>(
    cluster: &'a Cluster,
    version: &str,
    release: &str,
) -> Result<Option<Upgraded<'a>>> {
    let Some(ground) = &cluster.ground else {
        report_skipped_test(
            &format!("the upgrade from {version}"),
            "its recorded machines have loopback addresses, which Pods cannot reach",
        );
        return Ok(None);
    };
    let released = data(&format!("charts/ichor-{version}.tgz"));
    let mut ichor = Release::without_pods(cluster, &released, &flags_for_machines(cluster)).await?;
    let recording = data(&format!("stored/{release}/converged.jsonl"));
    let machines = Box::pin(stored::Cluster::restore(&ground.plane, &recording)).await?;
    // With the first flag, the new chart gets none of its new values.
    for flag in ["--reuse-values", "--reset-then-reuse-values"] {
        ichor.helm("upgrade", &chart(), &[flag], &json!({})).await?;
        machines.check_objects().await?;
    }
    ichor.wait_until_settled().await?;
    ichor.wait_until_ready().await?;
    Box::pin(machines.finish()).await?;
    machines.check_calls()?;
    Ok(Some(Upgraded {
        machines,
        _ichor: ichor,
    }))
}

async fn upgrade_and_remove(version: &str, release: &str) -> Result<()> {
    let cluster = Cluster::claim().await?;
    let Some(upgraded) = Box::pin(upgrade(&cluster, version, release)).await? else {
        return Ok(());
    };

    // Kubernetes begins to delete the objects some seconds later. As if patches went first, the control plane would get a change at once, and
    // the worker one for its next boot.
    let change =
        json!({"spec": {"target": {"role": "worker"}, "patch": "machine: {env: {LEFT: 'yes'}}"}})
            .to_string();
    let kubectl = &cluster.kubectl;
    kubectl.run(&["get", "ichor", "-A"]).await?;
    kubectl
        .run(&["delete", "namespace", NAMESPACE, "--wait=false"])
        .await?;
    kubectl
        .run(&[
            "patch",
            "talosconfigpatch",
            &format!("converged-{release}"),
            "-n",
            NAMESPACE,
            "--type=merge",
            "-p",
            &change,
        ])
        .await?;
    kubectl
        .run(&[
            "wait",
            "namespace",
            NAMESPACE,
            "--for=delete",
            "--timeout=2m",
        ])
        .await?;
    let base = paths::workspace().join("manifests/base");
    kubectl
        .run(&[
            "delete",
            "--ignore-not-found",
            "-k",
            &base.to_string_lossy(),
        ])
        .await?;
    eventually("the deletion of everything", async || {
        let left = remaining(&cluster).await?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(Some(()))
    })
    .await?;
    upgraded.machines.check_calls()
}
