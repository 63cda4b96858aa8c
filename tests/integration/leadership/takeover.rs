//! Tests that only the leader acts, and that a new leader continues from the stored state.

use crate::leadership::{SHORT_LEASES, discover, replicas};
use anyhow::{Context, Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_ground::controller::{NAMESPACE, delete_leader_lease};
use ichor_ground::wait::within;
use ichor_ground::{ClusterSetup, Controller, Request, ensure_eq, eventually, promptly};
use ichor_simulator::{Action, Fault, NodeHandle, Stage, StartMode};
use serde_json::json;
use std::time::Duration;

/// [admission-on-every-replica]: one replica is the leader, and all answer admission requests. After the leader is killed, the other
/// replica admits the confirmation, becomes leader and completes the reclaim. Only the leader runs discovery.
#[tokio::test]
async fn another_replica_takes_over_after_the_leader_is_killed() -> Result<()> {
    let replicas = replicas(&SHORT_LEASES).await?;
    let alice = replicas.operator("alice").await?;
    let first = replicas.replica().await?;
    first.leads().await?;
    let second = replicas.replica().await?;
    let setup = ClusterSetup {
        orphans: 2,
        adjust: |node| {
            if node.name.ends_with("orphan-2") {
                node.mode = StartMode::Maintenance;
            }
        },
        ..ClusterSetup::new("killed")
    };
    let cluster = replicas.cluster(&setup).await?;
    discover(&cluster, &cluster.node("orphan-2")?).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "killed").await?;
    request.inspected().await?;
    let readyz = second.controller.get("/readyz").await?.0;
    ensure_eq!((readyz, second.controller.leads().await?), (200, false));
    ensure!(
        second.interceptor.steps().is_empty(),
        "the other replica wrote {:?}",
        second.interceptor.steps()
    );
    ensure!(has_probed(&first.controller).await?);
    ensure!(!has_probed(&second.controller).await?);

    replicas.kill(first).await?;
    eventually("the webhook of the second replica", async || {
        request.confirm(orphan.uuid()).await.map(Some)
    })
    .await?;
    request.reaches(ReclaimPhase::Done).await?;
    ensure!(second.controller.leads().await?);
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    eventually("the new leader to run discovery", async || {
        Ok(has_probed(&second.controller).await?.then_some(()))
    })
    .await
}

/// Whether the discovery of a replica has probed any address.
async fn has_probed(controller: &Controller) -> Result<bool> {
    let (_, metrics) = controller.get("/metrics").await?;
    let mut lines = metrics.lines();
    Ok(lines.any(|line| line.starts_with("ichor_discovery_probes_total") && !line.ends_with(" 0")))
}

/// A leader that receives SIGTERM releases its lease. The next one does not wait until the lease expires, which takes a minute here.
#[tokio::test]
async fn a_leader_that_stops_releases_its_lease() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let mut first = replicas.replica().await?;
    first.leads().await?;
    let second = replicas.replica().await?;
    let status = replicas.terminate(&mut first).await?;
    ensure!(status.success(), "{status}: {}", first.controller.log());
    within(
        Duration::from_secs(40),
        "the second replica to become leader",
        async || Ok(second.controller.leads().await?.then_some(())),
    )
    .await
}

/// "graceful shutdown that finishes or records what is in flight": the leader receives SIGTERM while a machine is restarting. It ends with
/// exit code 0, and the next leader completes the reclaim.
#[tokio::test]
async fn the_next_leader_completes_the_reclaims_of_a_stopped_one() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let alice = replicas.operator("alice").await?;
    let mut first = replicas.replica().await?;
    first.leads().await?;
    let second = replicas.replica().await?;
    let cluster = replicas.cluster(&ClusterSetup::new("away")).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "away").await?;
    request.inspected().await?;
    request.confirm(orphan.uuid()).await?;
    promptly("the machine to stop", || orphan.stage() != Stage::Running).await?;
    orphan.fault(Fault::always(Action::CloseConnections));
    request
        .until("the phase AwaitingMaintenance", |status| {
            status.phase == ReclaimPhase::AwaitingMaintenance
        })
        .await?;
    ensure!(
        first.controller.leads().await?,
        "the first replica is not the leader"
    );
    let status = replicas.terminate(&mut first).await?;
    ensure!(status.success(), "{status}: {}", first.controller.log());
    second.leads().await?;
    orphan.clear_faults();
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

/// [hold-lock-until-gone]: the disruption lock is held until the machine has left etcd, even if its request is deleted after the reset,
/// before or after a change of the leader. Another control plane is reset only after the first one had enough time to leave.
#[tokio::test]
async fn the_lock_is_held_after_its_request_is_deleted() -> Result<()> {
    const OVERDUE: Duration = Duration::from_secs(40);
    let flags = [&SHORT_LEASES[..], &[("--reclaim-overdue", "40s")]].concat();
    let replicas = replicas(&flags).await?;
    let alice = replicas.operator("alice").await?;
    let mut leader = replicas.replica().await?;
    leader.leads().await?;
    for name in ["deleted-then-killed", "ended-then-deleted"] {
        let setup = ClusterSetup {
            control_planes: 3,
            orphans: 0,
            orphan_control_planes: 2,
            ..ClusterSetup::new(name)
        };
        let cluster = replicas.cluster(&setup).await?;
        let (one, two) = (cluster.node("orphan-cp-1")?, cluster.node("orphan-cp-2")?);
        let first = Request::create(&alice, one.address(), name).await?;
        let second = Request::create(&alice, two.address(), name).await?;
        first.inspected().await?;
        second.inspected().await?;
        // The machine accepts the reset but does not process it.
        one.occupy_sequence();
        first.confirm(one.uuid()).await?;
        eventually("the stored response", async || {
            let record = first.status().await?.reset;
            let accepted = record.is_some_and(|record| record.accepted_at.is_some());
            Ok(accepted.then_some(()))
        })
        .await?;
        second.confirm(two.uuid()).await?;
        let kubectl = replicas.plane.kubectl();
        let delete = ["delete", "machinereclaim", &first.name, "-n", NAMESPACE];
        if name == "deleted-then-killed" {
            kubectl.run(&delete).await?;
            replicas.kill(leader).await?;
            delete_leader_lease(&replicas.plane).await?;
        } else {
            let status = replicas.terminate(&mut leader).await?;
            ensure!(status.success(), "{status}: {}", leader.controller.log());
            kubectl.run(&delete).await?;
        }
        leader = replicas.replica().await?;
        leader.leads().await?;
        second
            .until("the condition that a control plane is leaving", |status| {
                crate::leadership::has_reason(status, CLUSTER_TRANSITIONING)
            })
            .await?;
        second.reaches(ReclaimPhase::Done).await?;
        let reset = |node: &NodeHandle| Some(node.calls_of("Reset").first()?.time);
        let (before, after) = reset(&one).zip(reset(&two)).context("two resets")?;
        let waited = Duration::try_from(after.duration_since(before))?;
        ensure!(
            waited >= OVERDUE,
            "{name}: the second reset came after only {waited:?}"
        );
        ensure!(cluster.resets() == 2, "expected one reset per machine");
    }
    Ok(())
}

/// Only an operation from before the first leader may be one that Ichor 0.1.0 has stored without carrying it out.
#[tokio::test]
async fn an_upgrade_that_is_created_between_two_leaders_needs_no_resume() -> Result<()> {
    // The lease must expire. A new one would make the second leader look like the first.
    let replicas = replicas(&SHORT_LEASES).await?;
    let first = replicas.replica().await?;
    first.leads().await?;
    let _second = replicas.replica().await?;
    let cluster = replicas
        .cluster(&ClusterSetup::with_talos_1_14("between"))
        .await?;
    let kubectl = cluster.kubectl();
    let upgrade = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "between", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "between"}, "kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}},
    });
    replicas.kill(first).await?;
    eventually("the webhook of the second replica", async || {
        kubectl.apply(&upgrade.to_string()).await.map(Some)
    })
    .await?;
    let get = [
        "get",
        "talosoperation",
        "between",
        "-n",
        NAMESPACE,
        "-o",
        "jsonpath={.status}",
    ];
    let status = eventually("a status", async || {
        Ok(Some(kubectl.run(&get).await?).filter(|it| it.contains("phase")))
    })
    .await?;
    ensure!(!status.contains("failureReason"), "{status}");
    Ok(())
}
