//! Carries out the plan for a changed configuration: takes the turn, stores the record, sends the call, and writes its response.

use super::memory::Converged;
use super::process::{Process, cluster_of, uid};
use super::report::{report, with_trial};
use super::timers::tried_for;
use super::turns::{self, with_rollout};
use super::writer::{Response, Writer};
use crate::Next;
use crate::common::status::spec_changed;
use crate::machines::{
    ApplyPlan, Comparison, ConfirmPlan, Facts, record_answers, report_operation, report_refusal,
    report_turn, tries_api_server,
};
use crate::talos::calls::Answer;
use kube::ResourceExt as _;

/// Sends a changed configuration when the machine has its turn.
pub async fn apply<W: Writer>(
    process: &W,
    facts: &mut Facts,
    mut plan: ApplyPlan<W::Running>,
) -> anyhow::Result<Next> {
    let settings = process.settings();
    if let Some((turn, upkeep)) = plan.turn.clone().zip(facts.upkeep.as_ref())
        && let Err(waited) = turns::begin(process, &facts.machine, turn, &upkeep.state)
    {
        return report(process, facts, report_turn(facts, waited, settings)).await;
    }
    with_rollout(process, &facts.machine, |rollout| {
        plan.adapt(rollout, settings);
    });
    let before = facts.machine.status.clone();
    let sent = Box::pin(send(process, facts, &mut plan)).await;
    let answer = match &sent {
        Ok(Sent::Called(applied)) => Some(&applied.answer),
        Ok(Sent::Outdated | Sent::GaveWay(_)) | Err(_) => None,
    };
    with_rollout(process, &facts.machine, |rollout| {
        plan.note_answer(rollout, answer, process.instant());
    });
    // The time of a try counts from the answer.
    tried_for(process, &facts.machine);
    let unrecorded = || {
        let mut unrecorded = Box::new(facts.clone());
        unrecorded.machine.status = before;
        unrecorded
    };
    let sent = sent?;
    if !matches!(sent, Sent::Outdated) {
        turns::used(process, &facts.machine);
    }
    let applied = match sent {
        Sent::Outdated => return Ok(Next::After(settings.watch)),
        Sent::GaveWay(operation) => {
            let waits = report_operation(&unrecorded(), &operation, settings);
            return report(process, facts, waits).await;
        }
        Sent::Called(applied) => applied,
    };
    process
        .publish_warnings(&facts.machine, applied.warnings)
        .await;
    match applied.answer {
        Answer::Accepted => {
            remember_replaced(process, facts);
            report(process, facts, plan.report).await
        }
        // The next reading shows what the machine runs.
        Answer::Unknown => Ok(Next::After(settings.watch)),
        Answer::NotCarriedOut { why, .. } => {
            report(
                process,
                facts,
                report_refusal(&unrecorded(), &why, settings),
            )
            .await
        }
    }
}

/// What has become of a plan.
enum Sent {
    /// Its objects have changed.
    Outdated,
    /// Its record is stored, but the operation with this name has begun on another control plane.
    GaveWay(String),
    Called(Response),
}

/// Stores the record, and sends the configuration.
async fn send<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: &mut ApplyPlan<W::Running>,
) -> anyhow::Result<Sent> {
    if plan.checks_cluster && !is_cluster_current(process, facts).await? {
        return Ok(Sent::Outdated);
    }
    if let Some(mut status) = plan.announced.take() {
        record_answers(&mut status, facts);
        let changed = with_trial(process, facts, status);
        facts.machine = process.store_record(&facts.machine, changed).await?;
        with_rollout(process, &facts.machine, |rollout| {
            plan.note_record(rollout, &facts.machine);
        });
    }
    // The record of the change is stored, so an operation that begins after this read waits for it [one-control-plane-at-a-time].
    if plan.gives_way && !facts.others.control_planes.is_empty() {
        let beside =
            process.live_operation_on(cluster_of(&facts.machine), &facts.others.control_planes);
        if let Some(operation) = beside.await? {
            return Ok(Sent::GaveWay(operation));
        }
    }
    Ok(Sent::Called(process.send(plan).await))
}

/// Makes the running configuration permanent. This may be repeated, so the record stays until the machine has accepted it.
pub async fn confirm<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: ConfirmPlan<W::Running>,
) -> anyhow::Result<Next> {
    let name = facts.machine.name_any();
    let settings = process.settings();
    // The new API server must accept this process, and not only be ready [try-the-only-api-server].
    if tries_api_server(&facts.machine) {
        process.lease_renewed().await?;
    }
    match process.confirm(&plan.connection, &plan.hash).await {
        Answer::Accepted => {
            with_rollout(process, &facts.machine, |rollout| {
                rollout.mark_sent(&name, process.instant());
            });
            return report(process, facts, plan.report).await;
        }
        Answer::NotCarriedOut { why, .. } => {
            facts.moved_to = None;
            let refused = report_refusal(facts, &why, settings);
            report(process, facts, refused).await?;
        }
        Answer::Unknown => {}
    }
    Ok(Next::After(settings.watch))
}

/// Whether the API server has the objects on which the decision rests [read-live-before-acting]. The stores may have a new patch
/// before they have an earlier pause.
async fn is_cluster_current(process: &impl Writer, facts: &Facts) -> anyhow::Result<bool> {
    let name = cluster_of(&facts.machine);
    let live = process.live_cluster(name).await?;
    let clusters = facts.cluster.as_ref().ok().zip(live);
    let is_same = clusters.is_some_and(|(before, live)| !spec_changed(before, &*live));
    Ok(is_same
        && process.are_sources_current(name).await?
        // A stalled watch may have caught up since the render.
        && process.edits_end_in(name, process.instant()).is_none())
}

/// Remembers that the configuration for the next boot was replaced. It is not replaced again, even if Talos returns another text.
fn remember_replaced(process: &impl Process, facts: &Facts) {
    if let Some(upkeep) = &facts.upkeep
        && let Comparison::Update(update) = &upkeep.comparison
        && update.differences.is_empty()
    {
        let converged = Converged::new(&upkeep.state, update.rendered.hash());
        process
            .memory()
            .machines
            .note(uid(&facts.machine), |known| {
                known.converged = Some(converged);
            });
    }
}
