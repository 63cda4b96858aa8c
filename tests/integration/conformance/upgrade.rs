//! An upgrade from a released chart, and a removal while the controller runs. Neither may change a machine.

use super::cluster::{Cluster, report_skipped_test};
use super::release::{Release, chart, flags_for_machines};
use super::removal::remaining;
use crate::released::versions::{Version, test_each_version};
use crate::released::{data, stored};
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{eventually, paths};
use serde_json::json;

test_each_version!(no_machine_changes);

/// Upgrades the chart of a version. After the newest one, also removes Ichor
/// [removal-changes-no-machine].
async fn no_machine_changes(version: &Version) -> Result<()> {
    let commit = version.commits.last().context("no commit")?;
    if version.is_newest() {
        Box::pin(upgrade_and_remove(version.number, commit)).await
    } else {
        Box::pin(upgrade_and_discard(version.number, commit)).await
    }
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
    let flags = ["--reset-then-reuse-values"];
    ichor.helm("upgrade", &chart(), &flags, &json!({})).await?;
    machines.check_objects().await?;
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

    // Kubernetes begins to delete the objects some seconds later. As if patches went first, both machines would get a change at once.
    let change =
        json!({"spec": {"target": {"role": "worker"}, "patch": "machine: {sysctls: {vm.left: '1'}}"}})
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
