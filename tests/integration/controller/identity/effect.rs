//! A successful response does not prove that a reset had an effect, and a missing response does not prove that it had none [at-most-once]
//! [verify-the-effect] [keep-uncertain-records].

use super::addresses::unused_address;
use super::has_reason;
use crate::common::{ichor, world};
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::{OVERDUE, reclaim as reason};
use ichor_crds::{MachineReclaim, ReclaimPhase};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::request::has_condition;
use ichor_ground::world::operator;
use ichor_ground::{
    ClusterSetup, ControlPlane, Controller, GroundCluster, Request, World, ensure_eq, eventually,
    oracle, promptly,
};
use ichor_simulator::{Action, Fault, NodeHandle, Role, Stage};
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};

/// Starts a cluster with an orphan and creates a request, which is inspected.
async fn inspected_request(name: &str) -> Result<(GroundCluster, NodeHandle, Request)> {
    inspected_request_in(&world().await?.plane, &ClusterSetup::new(name)).await
}

async fn inspected_request_in(
    plane: &ControlPlane,
    setup: &ClusterSetup,
) -> Result<(GroundCluster, NodeHandle, Request)> {
    let alice = operator(plane, "alice").await?;
    let cluster = GroundCluster::start(plane, plane, setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), &setup.name).await?;
    request.inspected().await?;
    Ok((cluster, orphan, request))
}

/// After the wipe, a machine gets a configuration from its platform and is a member again before it was seen in maintenance mode. The
/// result must not recommend another request, which would wipe it again.
#[tokio::test]
async fn a_wiped_machine_with_a_new_configuration_is_recognised() -> Result<()> {
    let (cluster, orphan, request) = inspected_request("itself").await?;
    let (old, unseen) = (orphan.address(), unused_address(&orphan, 100));
    orphan.hold_restart(true);
    request.confirm(orphan.uuid()).await?;
    promptly("the machine to be off", || !orphan.is_on()).await?;
    orphan.move_to(unseen).await?;
    orphan.hold_restart(false);
    eventually("maintenance mode", async || {
        Ok((orphan.in_maintenance() && orphan.serving()).then_some(()))
    })
    .await?;
    let config = cluster
        .fleet
        .machine_config("itself", "itself-orphan-1", Role::Worker)?;
    oracle::apply(unseen, &config).await?;
    eventually("the machine to run", async || {
        Ok((orphan.stage() == Stage::Running).then_some(()))
    })
    .await?;
    orphan.move_to(old).await?;
    let status = request.reaches(ReclaimPhase::Failed).await?;
    ensure!(
        has_reason(&status, reason::RETURNED_CONFIGURED),
        "{status:?}"
    );
    let text = status.result.unwrap_or_default();
    ensure!(
        text.contains("was wiped") && text.contains("talos.config"),
        "{text}"
    );
    ensure!(
        !text.contains("reate a new request") && cluster.resets() == 1,
        "{text}"
    );
    Ok(())
}

/// [keep-uncertain-records]: the reset has an effect, but the connection breaks before the response.
#[tokio::test]
async fn a_reset_with_a_lost_response_is_sent_only_once() -> Result<()> {
    reclaim_without_a_response("broken-after", Action::DropAfter).await
}

/// [keep-uncertain-records]: the reset has an effect, but the machine never responds.
#[tokio::test]
async fn a_reset_that_is_never_answered_is_sent_only_once() -> Result<()> {
    reclaim_without_a_response("lost-answer", Action::LoseAnswer).await
}

/// Checks that the machine is watched until it returns, and that no second reset is sent.
async fn reclaim_without_a_response(name: &str, action: Action) -> Result<()> {
    let (cluster, orphan, request) = inspected_request(name).await?;
    orphan.fault(Fault::on("Reset", action));
    request.confirm(orphan.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

/// [at-most-once]: without a response and an effect, the result is "recorded, not observed; ask again", and no second reset is sent. A new
/// request succeeds.
#[tokio::test]
async fn a_reset_that_was_recorded_but_not_observed_is_not_repeated() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--reclaim-observe-timeout", SHORT_DEADLINE);
    let _controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup::new("broken-before");
    let (cluster, orphan, request) = inspected_request_in(&plane, &setup).await?;
    orphan.fault(Fault::on("Reset", Action::DropBefore));
    request.confirm(orphan.uuid()).await?;
    let status = request.reaches(ReclaimPhase::Failed).await?;
    ensure!(
        has_reason(&status, reason::RECORDED_NOT_OBSERVED),
        "{status:?}"
    );
    let text = status.result.unwrap_or_default();
    ensure!(text.contains("recorded, not observed; ask again"), "{text}");
    ensure_eq!((cluster.resets(), orphan.in_maintenance()), (1, false));
    orphan.clear_faults();
    let alice = operator(&plane, "alice").await?;
    Request::create(&alice, orphan.address(), "broken-before")
        .await?
        .confirm_and_finish(orphan.uuid())
        .await?;
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 2));
    Ok(())
}

/// [keep-uncertain-records]: a busy machine has not processed the reset either, so it is sent again later.
#[tokio::test]
async fn a_reset_that_a_busy_machine_rejected_is_repeated() -> Result<()> {
    let (_cluster, orphan, request) = inspected_request("busy").await?;
    orphan.fault(refusal(9, "another sequence is in progress").times(1));
    let status = request
        .confirm_until(orphan.uuid(), "the refusal", |status| {
            has_reason(status, reason::RESET_REFUSED)
        })
        .await?;
    ensure!(
        status.reset.is_none() && !status.phase.is_final(),
        "{status:?}"
    );
    request.reaches(ReclaimPhase::Done).await?;
    let carried_out = orphan.calls_of("Reset").into_iter();
    let carried_out = carried_out.filter(|call| call.code.as_deref() == Some("Ok"));
    ensure!(carried_out.count() == 1);
    Ok(())
}

/// A user changes a label of the request between the record and the response of Talos. The response is still stored, so that the result is
/// complete.
#[tokio::test]
async fn the_response_is_stored_if_the_request_was_changed() -> Result<()> {
    let (cluster, orphan, request) = inspected_request("labelled").await?;
    orphan.fault(Fault::on("Reset", Action::Hold));
    let requests: Api<MachineReclaim> = Api::namespaced(cluster.kubernetes().clone(), NAMESPACE);
    request.confirm(orphan.uuid()).await?;
    promptly("the reset to be sent", || cluster.resets() == 1).await?;
    let label = Patch::Merge(json!({"metadata": {"labels": {"seen": "yes"}}}));
    requests
        .patch(&request.name, &PatchParams::default(), &label)
        .await?;
    orphan.clear_faults();
    let done = request.reaches(ReclaimPhase::Done).await?;
    let record = done.reset.context("a record")?;
    ensure!(record.accepted_at.is_some(), "{record:?}");
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

/// [every-wait-ends]: if a machine does not return in time, a condition describes the reset and its time, and the controller continues to
/// look for the machine. If it returns later, the request is done.
#[tokio::test]
async fn an_overdue_machine_is_reported_and_can_still_return() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let options = options.with("--reclaim-overdue", "8s");
    let _controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup::new("overdue");
    let (cluster, orphan, request) = inspected_request_in(&plane, &setup).await?;
    orphan.hold_restart(true);
    request.confirm(orphan.uuid()).await?;
    let status = request
        .until("the condition Overdue", |status| {
            has_condition(status, OVERDUE, reason::OVERDUE)
        })
        .await?;
    let record = status.reset.clone().context("a record")?;
    let at = record.recorded_at.context("a time")?.0.to_string();
    let mut output = status.conditions.iter();
    let output = output.find(|one| one.type_ == OVERDUE).context("Overdue")?;
    for part in [
        "Ichor requested a graceful reset at",
        &at,
        "Ichor keeps looking",
    ] {
        ensure!(output.message.contains(part), "{part}: {}", output.message);
    }
    ensure!(!status.phase.is_final(), "{status:?}");
    orphan.hold_restart(false);
    let done = request.reaches(ReclaimPhase::Done).await?;
    ensure!(!has_condition(&done, OVERDUE, reason::OVERDUE), "{done:?}");
    ensure_eq!((orphan.in_maintenance(), cluster.resets()), (true, 1));
    Ok(())
}

fn refusal(code: i32, message: &str) -> Fault {
    Fault::on(
        "Reset",
        Action::Refuse {
            code,
            message: message.to_owned(),
        },
    )
}

/// [deletion-recalls-nothing]: if a request is deleted after its reset, an Event reports that the reset cannot be recalled.
#[tokio::test]
async fn the_deletion_of_a_request_after_its_reset_is_reported() -> Result<()> {
    let (cluster, orphan, request) = inspected_request("deleted").await?;
    orphan.fault(Fault::on("Reset", Action::Hold));
    let requests: Api<MachineReclaim> = Api::namespaced(cluster.kubernetes().clone(), NAMESPACE);
    request.confirm(orphan.uuid()).await?;
    promptly("the reset to be sent", || cluster.resets() == 1).await?;
    requests
        .delete(&request.name, &DeleteParams::default())
        .await?;
    orphan.clear_faults();
    let kubectl = cluster.kubectl();
    let of_request = format!("--field-selector=involvedObject.name={}", request.name);
    eventually("the Event", async || {
        let text = kubectl
            .run(&["get", "events", "-n", NAMESPACE, &of_request, "-o", "json"])
            .await?;
        let events: Value = serde_json::from_str(&text)?;
        let events = events["items"].as_array().cloned().unwrap_or_default();
        let is_wanted = |event: &Value| {
            let note = event["message"].as_str().unwrap_or_default();
            note.contains("deleting the request does not stop it") && note.contains(orphan.uuid())
        };
        Ok(events.iter().any(is_wanted).then_some(()))
    })
    .await?;
    ensure!(cluster.resets() == 1);
    Ok(())
}
