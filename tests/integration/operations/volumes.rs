//! Tests operations in a cluster with Longhorn, Rook and a local volume. It has its own API server, so that other tests do not see them.

use super::storage::Storage;
use super::{Target, ground};
use crate::cli::terminal::{check_output, run};
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::HEALTH_CHECK_FAILED;
use ichor_crds::conditions::operation::DATA_LOSS_UNCONFIRMED;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ClusterSetup, ControlPlane, ensure_eq};
use serde_json::json;

const FIRST: &str = "stored-worker-1";
const SECOND: &str = "stored-worker-2";

#[tokio::test]
async fn a_rollout_waits_for_storage_and_a_wipe_for_its_claims() -> Result<()> {
    ground().await?;
    let kubernetes = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    let setup = ClusterSetup {
        access: "bundle",
        control_planes: 1,
        workers: 2,
        orphans: 0,
        ..ClusterSetup::new("stored")
    };
    let target = Target::start_in(&kubernetes, &setup).await?;
    let storage = Storage::install(kubernetes.kubectl()).await?;
    tokio::try_join!(
        storage.node(FIRST),
        storage.node(SECOND),
        storage.volume("healthy"),
        storage.replica(1, FIRST),
        storage.ceph(2020),
        storage.local_volume(FIRST),
    )?;
    Box::pin(roll(&target, &storage)).await?;
    Box::pin(wipe(&target, &storage)).await
}

/// The TalosCluster has no `spec.waitForStorage` [storage-no-worse].
async fn roll(target: &Target, storage: &Storage) -> Result<()> {
    let plan = run(
        target.cluster.kubectl(),
        &["cluster", "reboot", "stored", "--dry-run"],
        "",
    )
    .await?;
    check_output(&plan, 0, &["reports MON_DISK_LOW"])?;
    let accept = json!([{"setting": "lastReplica", "value": "shop/db"}]);
    let workers = json!({"kind": "reboot", "rollingReboot": {"target": {"role": "worker"}}, "accept": accept});
    target.request("stored", workers).await?;
    target
        .waits(
            "stored",
            HEALTH_CHECK_FAILED,
            "CephCluster default/rook was not checked since",
        )
        .await?;
    storage.volume("degraded").await?;
    storage.ceph(2999).await?;
    target
        .waits(
            "stored",
            HEALTH_CHECK_FAILED,
            "rollout: Volume default/pvc-1 is not healthy. To go on",
        )
        .await?;
    ensure_eq!(target.reboots(), [0, 1, 0]);
    storage.volume("healthy").await?;
    target.completed("stored").await?;
    ensure_eq!(target.reboots(), [0, 1, 1]);
    ensure_eq!(evicting(storage).await?, "");
    Ok(())
}

/// [name-lost-claims]
async fn wipe(target: &Target, storage: &Storage) -> Result<()> {
    let ichor = async |line: &str| {
        run(
            target.cluster.kubectl(),
            &line.split(' ').collect::<Vec<_>>(),
            "stored-reset\n",
        )
        .await
    };
    let plan = ichor("node reset stored-worker-1 --dry-run").await?;
    check_output(
        &plan,
        0,
        &[
            "LAST COPY: shop/files warning",
            "moves the replicas",
            "shop/db",
        ],
    )?;

    let reset = json!({"kind": "reset", "node": {"name": FIRST, "confirm": FIRST}});
    target.request("stored-reset", reset).await?;
    target
        .waits("stored-reset", DATA_LOSS_UNCONFIRMED, "shop/files")
        .await?;
    check_output(
        &ichor("operation follow stored-reset").await?,
        3,
        &["ichor operation confirm stored-reset"],
    )?;
    check_output(
        &ichor("operation resume stored-reset").await?,
        1,
        &["waits for a confirmation"],
    )?;
    check_output(
        &ichor("operation confirm stored-reset").await?,
        0,
        &["shop/files", "confirmed"],
    )?;

    let evicts = "--for=jsonpath={.spec.evictionRequested}=true";
    storage
        .0
        .run(&[
            "wait",
            "nodes.longhorn.io",
            FIRST,
            evicts,
            "-n",
            "default",
            "--timeout=90s",
        ])
        .await?;
    ensure_eq!(target.cluster.resets(), 0);
    storage.replica(1, SECOND).await?;
    let done = target.completed("stored-reset").await?;
    ensure_eq!(target.cluster.resets(), 1);
    let result = json!(done.status).to_string();
    ensure!(result.contains("lost their data: shop/files"), "{result}");
    ensure_eq!(evicting(storage).await?, "");
    Ok(())
}

/// Returns the nodes that Longhorn was asked to empty.
async fn evicting(storage: &Storage) -> Result<String> {
    let names = "jsonpath={.items[?(@.spec.evictionRequested==true)].metadata.name}";
    storage
        .0
        .run(&["get", "nodes.longhorn.io", "-n", "default", "-o", names])
        .await
}
