//! A control plane was removed from etcd by another one. After its next boot, it stays at stage `booting`, and its own etcd does not answer
//! [talos-removed-member].

use crate::common::{alice, world};
use anyhow::{Context, Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_ground::{ClusterSetup, GroundCluster, Request, ensure_eq, eventually};
use ichor_simulator::{NodeHandle, Stage};
use serde_json::json;

/// Starts a cluster of three control planes. Returns it with the third one, which was removed from etcd and rebooted.
async fn removed_member(base: ClusterSetup) -> Result<(GroundCluster, NodeHandle)> {
    let setup = ClusterSetup {
        control_planes: 2,
        orphans: 0,
        orphan_control_planes: 1,
        ..base
    };
    let cluster = world().await?.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    orphan.await_etcd_in_boot();
    orphan.remove_from_etcd()?;
    orphan.power_off();
    orphan.power_on();
    eventually("the machine to stay at stage booting", async || {
        let hangs = orphan.stage() == Stage::Booting && orphan.runtime_ready();
        Ok(hangs.then_some(()))
    })
    .await?;
    Ok((cluster, orphan))
}

async fn create_request(orphan: &NodeHandle, cluster: &str, ungraceful: bool) -> Result<Request> {
    let spec = json!({
        "address": orphan.address().to_string(), "clusterRef": {"name": cluster},
        "clusterCredentials": true, "forceUngraceful": ungraceful,
    });
    Request::create_with_spec(&alice().await?, &spec).await
}

#[tokio::test]
async fn a_control_plane_removed_from_etcd_is_wiped_at_stage_booting() -> Result<()> {
    wipe_removed_member(ClusterSetup::with_talos_1_14("removed"), false).await
}

#[tokio::test]
async fn a_control_plane_removed_from_etcd_is_also_wiped_ungracefully() -> Result<()> {
    wipe_removed_member(ClusterSetup::with_talos_1_14("removed-too"), true).await
}

async fn wipe_removed_member(base: ClusterSetup, ungraceful: bool) -> Result<()> {
    let (cluster, orphan) = removed_member(base).await?;
    let name = &cluster.name;
    let request = create_request(&orphan, name, ungraceful).await?;
    let seen = request.inspected().await?;
    ensure!(
        seen.etcd_member_id.is_none() && seen.etcd_members.len() == 2,
        "{seen:?}"
    );
    let warned = |warning: &String| warning.contains("no member of etcd");
    ensure!(seen.warnings.iter().any(warned), "{seen:?}");
    ensure!(seen.graceful == Some(!ungraceful), "{seen:?}");
    request.confirm(orphan.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    let resets = orphan.calls_of("Reset");
    let graceful = resets.first().context("a reset")?.request.get("graceful");
    ensure!(graceful.is_some() != ungraceful, "{resets:?}");
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    ensure!(cluster.fleet.etcd_members(name)?.len() == 2);
    Ok(())
}

/// If no other control plane has a leader, nothing proves that the machine is not a member, so the cluster counts as unreachable.
#[tokio::test]
async fn without_an_etcd_leader_no_machine_counts_as_removed() -> Result<()> {
    let (cluster, orphan) = removed_member(ClusterSetup::new("leaderless")).await?;
    cluster.node("cp-2")?.power_off();
    let request = create_request(&orphan, "leaderless", false).await?;
    let status = request.reaches(ReclaimPhase::Refused).await?;
    let text = status.result.unwrap_or_default();
    ensure!(text.contains("--force-ungraceful"), "{text}");
    ensure!(cluster.resets() == 0);
    Ok(())
}
