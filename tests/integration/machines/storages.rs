//! Tests that statuses show the volumes of machines.

use super::{NewCluster, ground, metric};
use crate::cli::terminal::{check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::reclaim::UNREACHABLE;
use ichor_crds::conditions::{FAILED, READY, VOLUME_FAILED};
use ichor_crds::{EXTERNAL_BACKUP, TalosStorage, TalosStorageStatus, VolumePhase};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually, oracle};
use ichor_simulator::DiskSpec;
use kube::Api;
use serde_json::json;

/// Waits until the condition `Ready` of the storage has this reason.
async fn status_with(reason: &str) -> Result<TalosStorageStatus> {
    let ground = ground().await?;
    let storages: Api<TalosStorage> = Api::namespaced(ground.plane.client().await?, NAMESPACE);
    let status = eventually(reason, async || {
        let status = storages.get("storage").await?.status.unwrap_or_default();
        let mut conditions = status.conditions.iter();
        let has_reason = conditions.any(|one| one.type_ == READY && one.reason == reason);
        ensure!(has_reason, "{status:?}");
        Ok(Some(status))
    });
    status
        .await
        .map_err(|error| ground.controller.explain(&error))
}

/// The cluster has contract v1.13, so that Talos's validator can check what its machines receive [let-talos-judge].
#[tokio::test]
async fn volumes_are_shown_as_machines_report_them() -> Result<()> {
    let cluster = NewCluster::start("storage", &["storage-cp", "storage-worker"]).await?;
    let older =
        json!({"bootstrap": true, "versionContract": "v1.13", "kubernetesVersion": "v1.36.1"});
    cluster.approve_in(&older).await?;
    cluster.joined().await?;
    for node in cluster.fleet.nodes() {
        oracle::validate(&node.config().context("a configuration")?).await?;
    }
    let storage = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosStorage",
        "metadata": {"name": "storage", "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "storage"}, "target": {"role": "worker"},
            "volumes": [{"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"}],
        },
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&storage.to_string()).await?;
    let status = status_with(FAILED).await?;
    ensure_eq!((status.provisioned, status.failed), (Some(0), Some(1)));

    let worker = cluster.fleet.node("storage-worker")?;
    let changed = eventually("the volume in the configuration", async || {
        Ok(worker.config().filter(|it| it.contains("UserVolumeConfig")))
    })
    .await?;
    oracle::validate(&changed).await?;
    worker.attach_disk(DiskSpec::virtio("vdb", "DATA"));
    let status = status_with(READY).await?;
    ensure_eq!((status.provisioned, status.waiting), (Some(1), Some(0)));
    ensure_eq!(status.machines[0].name, worker.uuid().to_lowercase());

    worker.power_off();
    let status = status_with(UNREACHABLE).await?;
    let volume = &status.machines[0].volumes[0];
    ensure_eq!(volume.phase, VolumePhase::Provisioned);
    ensure!(volume.message.is_some(), "{volume:?}");

    worker.power_on();
    status_with(READY).await?;
    worker.detach_disk("vdb");
    let status = status_with(FAILED).await?;
    let volume = &status.machines[0].volumes[0];
    let message = volume.message.as_deref().unwrap_or_default();
    ensure!(message.contains("is gone"), "{volume:?}");
    Ok(())
}

#[tokio::test]
async fn a_lost_disk_shows_in_the_status_until_it_returns() -> Result<()> {
    let cluster = NewCluster::start("lost-disk", &["lost-disk-cp"]).await?;
    let node = cluster.fleet.node("lost-disk-cp")?;
    let disk = DiskSpec::virtio("vdb", "DATA");
    let volume = "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data, provisioning: {diskSelector: {match: 'disk.serial == \"DATA\"'}, minSize: 1GiB}}";
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "lost-disk", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "lost-disk"}, "patch": volume},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&patch.to_string()).await?;
    node.attach_disk(disk.clone());
    cluster
        .approve_in(&json!({"bootstrap": true, "talosVersion": node.talos_version()}))
        .await?;
    let backed_up = json!({"metadata": {"annotations": {EXTERNAL_BACKUP: "true"}}});
    kubectl
        .merge("taloscluster", "lost-disk", &backed_up, &[])
        .await?;
    let status_says = async |code, texts: &[&str]| {
        eventually("the status", async || {
            let output = run(&kubectl, &["status", "--cluster=lost-disk"], "").await?;
            check_output(&output, code, texts).map(Some)
        })
        .await
    };
    let name = node.uuid().to_lowercase();
    cluster.joined().await?;

    node.power_off();
    node.power_on();
    let was_warned = eventually("the machine to return", async || {
        let status = cluster
            .machines
            .get(&name)
            .await?
            .status
            .unwrap_or_default();
        let has = |kind| {
            status
                .conditions
                .iter()
                .any(|one| one.type_ == kind && one.status == "True")
        };
        let is_back = has(READY) && status.boot_id == Some(node.boot_id());
        Ok((is_back || has(VOLUME_FAILED)).then(|| has(VOLUME_FAILED)))
    });
    ensure!(!was_warned.await?);

    node.detach_disk("vdb");
    status_says(
        3,
        &[
            "degraded, volume failed",
            "lost-disk-cp: the disk of volume data is gone",
        ],
    )
    .await?;
    metric("ichor_machines_with_failed_volumes{reason=\"VolumeFailed\"}").await?;
    node.power_off();
    node.power_on();
    status_says(
        3,
        &["lost-disk-cp: volume data has failed (no disk matches"],
    )
    .await?;
    node.attach_disk(disk);
    status_says(0, &["healthy, up to date"]).await
}
