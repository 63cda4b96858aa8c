//! Two control planes of a cluster are reclaimed at the same time. The lock makes the resets sequential, and etcd keeps its quorum
//! [one-disruption-at-a-time] [keep-quorum].

use crate::common::{alice, world};
use anyhow::{Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::machine::CLUSTER_SHUTTING_DOWN;
use ichor_crds::conditions::reclaim as reason;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, GroundCluster, Request, ensure_eq, eventually};
use ichor_simulator::{Action, Fault, NodeHandle};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Observations of etcd during the reclaims.
#[derive(Default)]
struct Seen {
    quorum_lost: bool,
    /// The second reset was sent while the first machine was still a member.
    overlapped: bool,
}

/// Observes etcd until `over`.
async fn observe(cluster: &GroundCluster, at_first: usize, over: &AtomicBool) -> Result<Seen> {
    let mut seen = Seen::default();
    while !over.load(Ordering::SeqCst) {
        let resets = cluster.resets();
        let members = cluster.fleet.etcd_members(&cluster.name)?;
        let voters = members.iter().filter(|member| !member.learner).count();
        let healthy = members
            .iter()
            .filter(|member| !member.learner && member.running)
            .count();
        seen.quorum_lost |= healthy * 2 <= voters;
        seen.overlapped |= resets == 2 && members.len() == at_first;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(seen)
}

/// Requests the reclaim of both orphaned control planes, confirms both at the same time, and returns their final phases.
async fn reclaim_both(cluster: &GroundCluster) -> Result<Vec<ReclaimPhase>> {
    let alice = alice().await?;
    let nodes = [cluster.node("orphan-cp-1")?, cluster.node("orphan-cp-2")?];
    let mut requests = Vec::new();
    for node in &nodes {
        let request = Request::create(&alice, node.address(), &cluster.name).await?;
        request.inspected().await?;
        requests.push(request);
    }
    let (one, two) = tokio::join!(
        requests[0].confirm(nodes[0].uuid()),
        requests[1].confirm(nodes[1].uuid())
    );
    one?;
    two?;
    let mut phases = Vec::new();
    for request in &requests {
        let ended = request.until("the end", |status| status.phase.is_final());
        phases.push(ended.await?.phase);
    }
    Ok(phases)
}

async fn reclaim_and_observe(
    cluster: &GroundCluster,
    at_first: usize,
) -> Result<(Vec<ReclaimPhase>, Seen)> {
    let over = Arc::new(AtomicBool::new(false));
    let act = async {
        let phases = reclaim_both(cluster).await;
        over.store(true, Ordering::SeqCst);
        phases
    };
    let (phases, seen) = tokio::join!(act, observe(cluster, at_first, &over));
    Ok((phases?, seen?))
}

/// Two of four members are removed one after the other. At the same time, they would break the quorum.
#[tokio::test]
async fn two_of_four_control_planes_are_reset_one_after_the_other() -> Result<()> {
    let setup = ClusterSetup {
        control_planes: 2,
        orphans: 0,
        orphan_control_planes: 2,
        ..ClusterSetup::new("two-of-four")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let (phases, seen) = reclaim_and_observe(&cluster, 4).await?;
    ensure!(
        phases == [ReclaimPhase::Done, ReclaimPhase::Done],
        "{phases:?}"
    );
    ensure!(!seen.quorum_lost, "the quorum was lost");
    ensure!(
        !seen.overlapped,
        "both resets were in progress at the same time"
    );
    ensure!(cluster.fleet.etcd_members("two-of-four")?.len() == 2);
    ensure!(cluster.resets() == 2);
    Ok(())
}

/// A control plane lists the members of etcd, but not which member it is, and another one is down. The request waits, because the effect on
/// the quorum is unknown, and no reset is sent.
#[tokio::test]
async fn a_request_waits_while_the_member_of_its_machine_is_unknown() -> Result<()> {
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::with_talos_1_14("nameless")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let request = Request::create(&alice().await?, orphan.address(), "nameless").await?;
    request.inspected().await?;
    let refusal = |code: i32, message: &str| Action::Refuse {
        code,
        message: message.to_owned(),
    };
    orphan.fault(Fault::on("EtcdStatus", refusal(14, "etcd is busy")));
    let gone = Fault::on("Get", refusal(5, "resource doesn't exist"));
    orphan.fault(gone.resource("EtcdMembers.etcd.talos.dev"));
    let down = cluster.node("cp-2")?;
    down.power_off();
    request.confirm(orphan.uuid()).await?;
    let status = request
        .until("the condition about the unknown member", |status| {
            let mut all = status.conditions.iter();
            all.any(|one| {
                one.reason == reason::NOT_READY && one.message.contains("which one it is")
            })
        })
        .await?;
    ensure!(
        status.reset.is_none() && cluster.resets() == 0,
        "{status:?}"
    );
    // All members that were healthy in the inspection must be healthy again.
    down.power_on();
    eventually("etcd on the machine that was down", async || {
        let members = cluster.fleet.etcd_members("nameless")?;
        let running = members.iter().filter(|member| member.running).count();
        Ok((running == 4).then_some(()))
    })
    .await?;
    orphan.clear_faults();
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((cluster.resets(), orphan.in_maintenance()), (1, true));
    Ok(())
}

/// Record 0067, decision 3: no control plane and no worker of a cluster is reset before its shutdown is completed. Deleting the operation
/// ends this. `spec.paused` of the cluster does not affect reclaims.
#[tokio::test]
async fn record_0067_no_machine_is_reset_during_a_shutdown() -> Result<()> {
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 1,
        orphan_control_planes: 1,
        ..ClusterSetup::new("stopping")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let orphans = [cluster.node("orphan-cp-1")?, cluster.node("orphan-1")?];
    let alice = alice().await?;
    let mut requests = Vec::new();
    for orphan in &orphans {
        let request = Request::create(&alice, orphan.address(), "stopping").await?;
        request.inspected().await?;
        requests.push(request);
    }
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "stop-it", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "stopping"}, "kind": "shutdown", "paused": true},
    });
    cluster.kubectl().apply(&operation.to_string()).await?;
    for (request, orphan) in requests.iter().zip(&orphans) {
        request.confirm(orphan.uuid()).await?;
        let status = request
            .until("the condition about the shutdown", |status| {
                let mut all = status.conditions.iter();
                all.any(|one| {
                    one.reason == CLUSTER_SHUTTING_DOWN
                        && one.message.contains("talosoperation/stop-it")
                })
            })
            .await?;
        ensure!(
            status.reset.is_none() && cluster.resets() == 0,
            "{status:?}"
        );
    }
    let kubectl = cluster.kubectl();
    let pause = json!({"spec": {"paused": true}});
    let edited = kubectl
        .merge("taloscluster", "stopping", &pause, &[])
        .await?;
    ensure!(edited.ok, "{edited:?}");
    kubectl
        .run(&["delete", "talosoperation", "stop-it", "-n", NAMESPACE])
        .await?;
    for request in &requests {
        request.reaches(ReclaimPhase::Done).await?;
    }
    let wiped = orphans.iter().all(NodeHandle::in_maintenance);
    ensure_eq!((cluster.resets(), wiped), (2, true));
    Ok(())
}
