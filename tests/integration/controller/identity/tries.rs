//! [three-tries]: a reset that a machine definitely rejects is sent three times with a pause of 30 s, and each attempt is recorded. Then
//! the request fails.

use super::has_reason;
use crate::common::{alice, ichor, world};
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::{FAILED, reclaim as reason};
use ichor_crds::{MachineReclaimStatus, ReclaimPhase};
use ichor_ground::request::has_condition;
use ichor_ground::world::operator;
use ichor_ground::{ClusterSetup, Controller, GroundCluster, Request, World, eventually};
use ichor_simulator::{Action, Fault, NodeHandle};
use serde_json::json;
use std::cell::Cell;
use std::time::Duration;

/// gRPC codes of rejections.
const UNKNOWN: i32 = 2;
const NOT_FOUND: i32 = 5;
const PERMISSION_DENIED: i32 = 7;
const FAILED_PRECONDITION: i32 = 9;

fn rejection(code: i32) -> Fault {
    let message = "the node does not want to".to_owned();
    Fault::on("Reset", Action::Refuse { code, message })
}

/// Checks that the machine received exactly `count` resets, with at least `apart` between them.
fn check_resets(node: &NodeHandle, count: usize, apart: Duration) -> Result<()> {
    let times: Vec<_> = node
        .calls_of("Reset")
        .iter()
        .map(|call| call.time)
        .collect();
    ensure!(times.len() == count, "{times:?}");
    for pair in times.windows(2) {
        let between = Duration::try_from(pair[1].duration_since(pair[0]))?;
        ensure!(between >= apart, "{between:?} between {times:?}");
    }
    Ok(())
}

fn count(status: &MachineReclaimStatus) -> i32 {
    status.tries.as_ref().map_or(0, |tries| tries.count)
}

/// Wakes the reconciler with an unrelated change.
async fn wake(cluster: &GroundCluster, request: &Request, number: usize) -> Result<()> {
    let kubectl = cluster.kubectl();
    let labels = json!({"metadata": {"labels": {"woken": number.to_string()}}});
    let output = kubectl
        .merge("machinereclaim", &request.name, &labels, &[])
        .await?;
    ensure!(output.ok, "{output:?}");
    // A change of a cluster wakes its requests.
    let spec = json!({"spec": {"certSANs": [format!("woken-{number}.example")]}});
    let output = kubectl
        .merge("taloscluster", &cluster.name, &spec, &[])
        .await?;
    ensure!(output.ok, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn a_request_fails_after_three_rejected_resets() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let mut machines = Vec::new();
    for (name, code) in [("unwilling", FAILED_PRECONDITION), ("lost", NOT_FOUND)] {
        let cluster = world.cluster(&ClusterSetup::new(name)).await?;
        let orphan = cluster.node("orphan-1")?;
        orphan.fault(rejection(code));
        let request = Request::create(&alice, orphan.address(), name).await?;
        request.inspected().await?;
        let waits = request
            .confirm_until(
                orphan.uuid(),
                "the condition about the first rejection",
                |status| has_reason(status, reason::RESET_REFUSED),
            )
            .await?;
        ensure!(waits.reset.is_none() || count(&waits) > 1, "{waits:?}");
        let woken = Cell::new(0);
        let failed = eventually("the request to end", async || {
            wake(&cluster, &request, woken.replace(woken.get() + 1)).await?;
            let status = request.status().await?;
            Ok(status.phase.is_final().then_some(status))
        })
        .await?;
        ensure!(
            failed.phase == ReclaimPhase::Failed && has_reason(&failed, reason::RESET_REFUSED),
            "{failed:?}"
        );
        let text = failed.result.clone().unwrap_or_default();
        for word in ["3 times", "(Reset)", "does not want", "create a new one"] {
            ensure!(text.contains(word), "{word} is not in {text}");
        }
        let tries = failed.tries.context("tries")?;
        ensure!(tries.count == 3 && tries.refusal.is_some(), "{tries:?}");
        wake(&cluster, &request, woken.get()).await?;
        machines.push((cluster, orphan));
    }
    // The second request took long enough for the first machine to receive a fourth reset.
    for (_cluster, orphan) in &machines {
        check_resets(orphan, 3, Duration::from_secs(1))?;
    }
    Ok(())
}

/// Talos uses no specific code for its own checks of a reset. Only the message contains the volume.
#[tokio::test]
async fn the_condition_names_a_volume_that_is_not_located() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("unlocated")).await?;
    let orphan = cluster.node("orphan-1")?;
    let message = "failed to reset: volume \"EPHEMERAL\" is not located".to_owned();
    let refuse = Action::Refuse {
        code: UNKNOWN,
        message,
    };
    orphan.fault(Fault::on("Reset", refuse).times(2));
    let request = Request::create(&alice, orphan.address(), "unlocated").await?;
    request.inspected().await?;
    request
        .confirm_until(
            orphan.uuid(),
            "the condition with the name of the volume",
            |status| {
                let mut conditions = status.conditions.iter();
                conditions.any(|one| {
                    one.reason == reason::RESET_REFUSED && one.message.contains("EPHEMERAL")
                })
            },
        )
        .await?;
    request.reaches(ReclaimPhase::Done).await?;
    check_resets(&orphan, 3, Duration::from_secs(1))
}

#[tokio::test]
async fn a_reset_that_is_accepted_at_the_third_attempt_succeeds() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("reluctant")).await?;
    let orphan = cluster.node("orphan-1")?;
    orphan.fault(rejection(FAILED_PRECONDITION).times(2));
    let request = Request::create(&alice, orphan.address(), "reluctant").await?;
    let done = request.confirm_and_finish(orphan.uuid()).await?;
    ensure!(count(&done) == 3 && orphan.in_maintenance(), "{done:?}");
    check_resets(&orphan, 3, Duration::from_secs(1))
}

/// [keep-uncertain-records]: a definite rejection removes the record. If a retry cannot succeed, the request ends.
#[tokio::test]
async fn a_permanent_rejection_ends_the_request_at_once() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("forbidding")).await?;
    let orphan = cluster.node("orphan-1")?;
    orphan.fault(rejection(PERMISSION_DENIED));
    let request = Request::create(&alice, orphan.address(), "forbidding").await?;
    request.inspected().await?;
    request.confirm(orphan.uuid()).await?;
    let refused = request.reaches(ReclaimPhase::Refused).await?;
    ensure!(
        has_condition(&refused, FAILED, reason::TALOS_CONNECT_FAILED) && refused.reset.is_none(),
        "{refused:?}"
    );
    check_resets(&orphan, 1, Duration::ZERO)
}

/// The number of attempts is stored in the status. If the controller is killed between two attempts, the next one neither starts again nor
/// sends too early.
#[tokio::test]
async fn a_controller_restart_does_not_reset_the_number_of_attempts() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--recheck-interval", "15s");
    let mut controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup::new("restarted");
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    let orphan = cluster.node("orphan-1")?;
    orphan.fault(rejection(FAILED_PRECONDITION));
    let alice = operator(&plane, "alice").await?;
    let request = Request::create(&alice, orphan.address(), "restarted").await?;
    request.inspected().await?;
    request.confirm(orphan.uuid()).await?;
    for number in 1..=2 {
        request
            .until("the stored rejection", |status| {
                count(status) == number && status.reset.is_none()
            })
            .await?;
        controller.kill_with_lease(&plane).await?;
        controller = Controller::start(&plane, &options).await?;
    }
    request.reaches(ReclaimPhase::Failed).await?;
    check_resets(&orphan, 3, Duration::from_secs(15))
}
