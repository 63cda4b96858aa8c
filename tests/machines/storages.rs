//! Tests that the status of a TalosStorage shows the volumes of machines.

use super::{NewCluster, ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::reclaim::UNREACHABLE;
use ichor_crds::conditions::{FAILED, READY};
use ichor_crds::{TalosStorage, TalosStorageStatus, VolumePhase};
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
    Ok(())
}
