//! [fenced-by-lease] (cilium#42920, kyverno#14984): if the leader cannot renew its lease, it sends no call to a node after the deadline,
//! and the process ends.

use crate::leadership::{SHORT_LEASES, replicas};
use anyhow::{Context, Result, ensure};
use ichor::runtime::clock;
use ichor_crds::ReclaimPhase;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{
    ClusterSetup, GroundCluster, Replica, Replicas, Request, ensure_eq, eventually, promptly,
};
use ichor_simulator::{Action, Fault, NodeHandle, Stage};
use jiff::SignedDuration;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;

/// Time after its last renewal for which a leader acts, as in `SHORT_LEASES`.
const DEADLINE: SignedDuration = SignedDuration::from_secs(15);
/// Maximum time between the sending of a call and its arrival.
const ARRIVAL: SignedDuration = SignedDuration::from_millis(500);

struct ConfirmedReclaim {
    leader: Replica,
    cluster: GroundCluster,
    orphan: NodeHandle,
    request: Request,
    replicas: Replicas,
}

/// Starts a leader and a confirmed reclaim of a worker.
async fn confirmed(name: &str, fault: Option<Fault>) -> Result<ConfirmedReclaim> {
    let replicas = replicas(&SHORT_LEASES).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let cluster = replicas.cluster(&ClusterSetup::new(name)).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), name).await?;
    request.inspected().await?;
    if let Some(fault) = fault {
        orphan.fault(fault);
    }
    request.confirm(orphan.uuid()).await?;
    Ok(ConfirmedReclaim {
        leader,
        cluster,
        orphan,
        request,
        replicas,
    })
}

impl ConfirmedReclaim {
    /// Holds all renewals, waits for the end of the process, and checks the time of the last call.
    async fn stop_renewals(&mut self) -> Result<()> {
        self.leader.interceptor.stall_leases();
        let status = self.leader.controller.wait_for_exit().await?;
        ensure!(
            !status.success(),
            "the process ended with exit code 0 after it lost its lease"
        );
        let log = self.leader.controller.log();
        ensure!(log.contains("could not be renewed in time"), "{log}");
        let nodes = self.cluster.fleet.nodes().iter();
        let last = nodes.flat_map(NodeHandle::calls).map(|call| call.time);
        let last = last.max().context("no call at all")?;
        let leases: Api<Lease> = Api::namespaced(self.replicas.plane.client().await?, NAMESPACE);
        let lease = leases.get("ichor-controller").await?;
        let renewed = lease.spec.and_then(|spec| spec.renew_time);
        let renewed = renewed.context("a renewal")?.0;
        ensure!(
            last <= renewed + DEADLINE + ARRIVAL,
            "a call came {} after the last renewal",
            last - renewed
        );
        Ok(())
    }
}

/// The reset was sent, but not answered.
#[tokio::test]
async fn no_call_is_sent_after_the_deadline_of_the_lease_during_a_reset() -> Result<()> {
    let mut reclaim = confirmed("stalled", Some(Fault::on("Reset", Action::Hang))).await?;
    eventually("the reset to arrive", async || {
        Ok((reclaim.cluster.resets() == 1).then_some(()))
    })
    .await?;
    reclaim.stop_renewals().await?;
    reclaim.orphan.clear_faults();
    reclaim.replicas.options = reclaim
        .replicas
        .options
        .with("--reclaim-observe-timeout", "3s");
    let next = reclaim.replicas.replica().await?;
    reclaim.request.reaches(ReclaimPhase::Failed).await?;
    ensure_eq!(
        (reclaim.cluster.resets(), next.controller.leads().await?),
        (1, true)
    );
    Ok(())
}

/// The machine is returning, and the controller reads it repeatedly.
#[tokio::test]
async fn no_call_is_sent_after_the_deadline_of_the_lease_while_watching_a_machine() -> Result<()> {
    let mut reclaim = confirmed("watched", None).await?;
    promptly("the machine to stop", || {
        reclaim.orphan.stage() != Stage::Running
    })
    .await?;
    // The machine never reports its own identity, so it is read repeatedly.
    let answer = Action::AnswerAs {
        uuid: Some("11111111-2222-4333-8444-555555555555".to_owned()),
        serial: None,
        macs: None,
    };
    reclaim.orphan.fault(Fault::always(answer));
    eventually("the machine to be in maintenance mode", async || {
        Ok(reclaim.orphan.in_maintenance().then_some(()))
    })
    .await?;
    reclaim.stop_renewals().await?;
    let seen = reclaim.orphan.calls().len();
    reclaim.orphan.clear_faults();
    let _next = reclaim.replicas.replica().await?;
    reclaim.request.reaches(ReclaimPhase::Done).await?;
    let calls = reclaim.orphan.calls().len();
    ensure!(calls > seen, "no calls after the takeover: still {calls}");
    ensure_eq!(reclaim.cluster.resets(), 1);
    Ok(())
}

/// [fenced-by-lease]: the disruption lock cannot be renewed between the last reading and the reset. No reset is sent until the lock is held
/// again.
#[tokio::test]
async fn no_reset_is_sent_after_the_lock_is_lost() -> Result<()> {
    // A holder may act for two thirds of the lock's duration. That must end before the held call times out, which takes 10 s. The leader's
    // lease must be shorter than the lock.
    let flags = [
        ("--lease-duration", "14s"),
        ("--lease-renew-deadline", "13s"),
        ("--lease-retry", "500ms"),
        ("--lock-duration", "15s"),
    ];
    let replicas = replicas(&flags).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let setup = ClusterSetup {
        control_planes: 2,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("lost-lock")
    };
    let cluster = replicas.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let request = Request::create(&alice, orphan.address(), "lost-lock").await?;
    request.inspected().await?;
    orphan.fault(Fault::on("EtcdMemberList", Action::Hold).times(1));
    leader.interceptor.stall_locks();
    request.confirm(orphan.uuid()).await?;
    eventually("the held reading after the lock was taken", async || {
        let held = orphan.faults().iter().all(|fault| fault.times == Some(0));
        Ok(held.then_some(()))
    })
    .await?;
    let leases: Api<Lease> = Api::namespaced(replicas.plane.client().await?, NAMESPACE);
    eventually("the lock to expire", async || {
        let lease = leases.get("ichor-disruption-lost-lock").await?;
        let spec = lease.spec.context("a spec")?;
        let renewed = spec.renew_time.context("a renewal")?.0;
        let lasts = i64::from(spec.lease_duration_seconds.unwrap_or_default());
        let over = renewed + SignedDuration::from_secs(lasts) < clock::now();
        Ok(over.then_some(()))
    })
    .await?;
    orphan.clear_faults();
    ensure!(cluster.resets() == 0, "a reset was sent without the lock");
    ensure!(
        leader.controller.leads().await?,
        "the controller lost the leader's lease as well"
    );
    leader.interceptor.release();
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((cluster.resets(), orphan.in_maintenance()), (1, true));
    Ok(())
}
