//! Tests timestamps of a wrong clock, and missing timestamps [consent-expires] [keep-ended-requests].

use super::has_reason;
use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::reclaim as reason;
use ichor_ground::controller::free_address;
use ichor_ground::world::operator;
use ichor_ground::{
    ClusterSetup, Controller, ControllerOptions, GroundCluster, MovedClock, Request, World,
    ensure_eq, eventually,
};
use std::time::Duration;

/// The UUID is confirmed while no controller runs. When one starts, the consent has expired, and the machine is not wiped.
#[tokio::test]
async fn a_consent_that_expired_without_a_controller_is_refused() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let webhook = ControllerOptions {
        role: "webhook",
        flags: vec![
            "--allow-local-addresses".to_owned(),
            "--log-format=text".to_owned(),
        ],
        name: "webhook".to_owned(),
        ..options.clone()
    };
    let _webhook = Controller::start(&plane, &webhook).await?;
    let options = ControllerOptions {
        webhook: free_address()?,
        ..options.with("--reclaim-consent", "5s")
    };
    let mut controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("unseen")).await?;
    let orphan = cluster.node("orphan-1")?;
    let alice = operator(&plane, "alice").await?;
    let request = Request::create(&alice, orphan.address(), "unseen").await?;
    request.inspected().await?;
    controller.kill_with_lease(&plane).await?;
    request.confirm(orphan.uuid()).await?;
    // The consent expires during this time.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let _controller = Controller::start(&plane, &options).await?;
    let status = request.reaches(ReclaimPhase::Refused).await?;
    ensure!(has_reason(&status, reason::CONSENT_EXPIRED), "{status:?}");
    ensure_eq!((cluster.resets(), orphan.in_maintenance()), (0, false));
    Ok(())
}

/// The clock of the leader is ahead by more than the history. Ended requests are kept, because the clock of the API server is used.
#[tokio::test]
async fn a_clock_that_is_ahead_does_not_prune_ended_requests() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let clock = MovedClock::new(plane.folder())?;
    let options = ControllerOptions {
        env: clock.environment(),
        ..options.with("--reclaim-history", "1h")
    };
    let mut controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        workers: 1,
        orphans: 0,
        ..ClusterSetup::new("ahead")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    let alice = operator(&plane, "alice").await?;
    let request = Request::create(&alice, cluster.node("worker-1")?.address(), "ahead").await?;
    request.reaches(ReclaimPhase::Refused).await?;
    controller.terminate().await?;
    clock.set(2 * 3600)?;
    let controller = Controller::start(&plane, &options).await?;
    eventually("the controller to keep the request", async || {
        request.get().await?;
        let told = controller
            .log()
            .contains("is old only by the clock of this controller");
        Ok(told.then_some(()))
    })
    .await?;
    request.get().await.map(drop)
}
