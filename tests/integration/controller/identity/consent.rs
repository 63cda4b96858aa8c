//! The consent applies to what the inspection showed. If more would be destroyed, or if members of etcd have become unhealthy, the request
//! is refused. The same applies after 15 minutes without a reset [consent-to-what-was-shown] [consent-expires].

use super::has_reason;
use crate::common::{alice, ichor, world};
use anyhow::{Result, ensure};
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{MachineReclaimStatus, ReclaimPhase};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::world::operator;
use ichor_ground::{ClusterSetup, Controller, GroundCluster, Request, World, ensure_eq};
use serde_json::json;

/// Waits until the request is refused with this reason, with all of `words` in the result and without a reset.
async fn expect_refusal(
    cluster: &GroundCluster,
    request: &Request,
    words: &[&str],
) -> Result<MachineReclaimStatus> {
    let status = request.reaches(ReclaimPhase::Refused).await?;
    ensure!(
        has_reason(&status, reason::CHANGED_AFTER_CONSENT),
        "{status:?}"
    );
    let text = status.result.clone().unwrap_or_default();
    for word in words
        .iter()
        .chain(&["nothing was sent", "create a new one"])
    {
        ensure!(text.contains(word), "{word} is not in {text}");
    }
    ensure!(
        status.reset.is_none() && cluster.resets() == 0,
        "{status:?}"
    );
    Ok(status)
}

/// The machine is off when the UUID is confirmed, and returns with another hostname and 40 additional volumes.
#[tokio::test]
async fn a_machine_that_returns_with_more_volumes_is_refused() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("grown")).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "grown").await?;
    let shown = request.inspected().await?;
    orphan.power_off();
    request.confirm(orphan.uuid()).await?;
    request
        .until("the consent and an unreachable machine", |status| {
            status.consented_at.is_some() && has_reason(status, reason::UNREACHABLE)
        })
        .await?;
    orphan.rename("grown-other");
    orphan.set_user_directories((0..40).map(|number| format!("db{number}")).collect());
    orphan.power_on();
    let words = [
        "another host name (grown-orphan-1 when it was shown, grown-other now)",
        "40 more volumes than the 2 that were shown: u-db0",
        "and 32 more",
    ];
    let status = expect_refusal(&cluster, &request, &words).await?;
    // The status keeps the inspection that the consent was for.
    let kept = status.inspection.unwrap_or_default();
    ensure_eq!(
        (&kept.wiped, &kept.hostname),
        (&shown.wiped, &shown.hostname)
    );
    Ok(())
}

/// Quorum would not be lost, but a member that was healthy in the inspection is no longer healthy.
#[tokio::test]
async fn a_reset_is_refused_if_a_member_became_unhealthy_after_the_inspection() -> Result<()> {
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 0,
        orphan_control_planes: 1,
        ..ClusterSetup::new("weaker")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let orphan = cluster.node("orphan-cp-1")?;
    let request = Request::create(&alice().await?, orphan.address(), "weaker").await?;
    let seen = request.inspected().await?;
    let healthy = seen.etcd_members.iter().filter(|member| member.healthy);
    ensure!(healthy.count() == 4, "{seen:?}");
    cluster.node("cp-2")?.power_off();
    request.confirm(orphan.uuid()).await?;
    let words = [
        "members of etcd are no longer known to be healthy",
        "weaker-cp-2",
    ];
    expect_refusal(&cluster, &request, &words).await?;
    Ok(())
}

/// Neither an unreachable machine, nor a lock with another holder, nor a restart of the controller extends the consent.
#[tokio::test]
async fn an_expired_consent_is_refused() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--reclaim-consent", SHORT_DEADLINE);
    let mut controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 1,
        orphan_control_planes: 1,
        ..ClusterSetup::new("too-late")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    let (orphan, member) = (cluster.node("orphan-1")?, cluster.node("orphan-cp-1")?);
    let alice = operator(&plane, "alice").await?;
    let held = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": "ichor-disruption-too-late", "namespace": NAMESPACE},
        "spec": {"holderIdentity": "machinereclaim/other of-somebody", "leaseDurationSeconds": 3600,
            "acquireTime": "2026-01-01T00:00:00.000000Z", "renewTime": "2026-01-01T00:00:00.000000Z"},
    });
    plane.kubectl().apply(&held.to_string()).await?;
    let dark = Request::create(&alice, orphan.address(), "too-late").await?;
    let locked = Request::create(&alice, member.address(), "too-late").await?;
    dark.inspected().await?;
    locked.inspected().await?;
    orphan.power_off();
    dark.confirm(orphan.uuid()).await?;
    locked.confirm(member.uuid()).await?;
    let noted = dark
        .until("the condition that the machine is unreachable", |status| {
            status.consented_at.is_some() && has_reason(status, reason::UNREACHABLE)
        })
        .await?;
    locked
        .until("the condition that the lock is held", |status| {
            has_reason(status, reason::CLUSTER_LOCK_HELD)
        })
        .await?;
    controller.kill_with_lease(&plane).await?;
    let _controller = Controller::start(&plane, &options).await?;
    for (request, why) in [
        (&dark, "port 50000"),
        (&locked, "holds the disruption lock"),
    ] {
        let status = request.reaches(ReclaimPhase::Refused).await?;
        ensure!(has_reason(&status, reason::CONSENT_EXPIRED), "{status:?}");
        let text = status.result.unwrap_or_default();
        for word in [
            why,
            "could not be used",
            "nothing was sent",
            "create a new one",
        ] {
            ensure!(text.contains(word), "{word} is not in {text}");
        }
    }
    ensure!(dark.status().await?.consented_at == noted.consented_at);
    // The request stays refused when the machine returns. A new request succeeds.
    orphan.power_on();
    let anew = Request::create(&alice, orphan.address(), "too-late").await?;
    anew.confirm_and_finish(orphan.uuid()).await?;
    ensure_eq!((cluster.resets(), member.in_maintenance()), (1, false));
    Ok(())
}
