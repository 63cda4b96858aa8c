//! Control planes of an unmanaged cluster are also reset one after the other. Otherwise, each decision would count members that are about
//! to leave [one-disruption-at-a-time] [keep-quorum].

use super::has_reason;
use crate::common::{alice, world};
use anyhow::{Result, ensure};
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{ReclaimPhase, TALOSCONFIG_SECRET_TYPE};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, GroundCluster, Request};
use ichor_simulator::Timings;
use serde_json::json;

/// Starts a cluster without a TalosCluster. Its three control planes leave etcd some time after they accept a reset.
async fn unmanaged(name: &str) -> Result<GroundCluster> {
    let timings = Timings {
        reset_begin: 4000,
        ..Timings::default()
    };
    let setup = ClusterSetup {
        control_planes: 0,
        orphans: 1,
        orphan_control_planes: 3,
        timings,
        ..ClusterSetup::new(name)
    };
    let cluster = world().await?.cluster(&setup).await?;
    let dark = cluster.node("orphan-1")?;
    dark.power_off();
    let watcher = Request::create(&alice().await?, dark.address(), name).await?;
    watcher
        .until("the condition that the machine is unreachable", |status| {
            has_reason(status, reason::UNREACHABLE)
        })
        .await?;
    let kubectl = cluster.kubectl();
    kubectl
        .run(&["delete", "taloscluster", name, "-n", NAMESPACE])
        .await?;
    watcher
        .until("the controller to see the deletion", |status| {
            has_reason(status, reason::CLUSTER_NOT_FOUND)
        })
        .await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": TALOSCONFIG_SECRET_TYPE,
        "metadata": {"name": format!("opens-{name}"), "namespace": NAMESPACE},
        "stringData": {"talosconfig": cluster.fleet.admin_talosconfig(name)?},
    });
    kubectl.apply(&secret.to_string()).await?;
    Ok(cluster)
}

#[tokio::test]
async fn three_parallel_reclaims_do_not_destroy_an_unmanaged_cluster() -> Result<()> {
    let name = "foreign";
    let cluster = unmanaged(name).await?;
    let mut requests = Vec::new();
    for number in 1..=3 {
        let node = cluster.node(&format!("orphan-cp-{number}"))?;
        let spec = json!({
            "address": node.address().to_string(),
            "credentialSecretRef": {"name": format!("opens-{name}")},
        });
        let request = Request::create_with_spec(cluster.kubectl(), &spec).await?;
        let seen = request.inspected().await?;
        ensure!(seen.managed_cluster.is_none(), "{seen:?}");
        requests.push((request, node));
    }
    for (request, node) in &requests {
        request.confirm(node.uuid()).await?;
    }
    let mut done = 0;
    for (request, _) in &requests {
        let status = request.until("the end", |status| status.phase.is_final());
        let status = status.await?;
        match status.phase {
            ReclaimPhase::Done => done += 1,
            _ => ensure!(
                has_reason(&status, reason::CHANGED_AFTER_CONSENT),
                "{status:?}"
            ),
        }
    }
    let members = cluster.fleet.etcd_members(name)?;
    ensure!(
        done == 1 && cluster.resets() == 1,
        "{done} of {}",
        cluster.resets()
    );
    ensure!(
        members.iter().filter(|member| member.running).count() == 2,
        "{members:?}"
    );
    Ok(())
}
