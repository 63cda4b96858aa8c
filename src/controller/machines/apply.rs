//! Carries out the plan for a changed configuration: takes the turn, stores the record, sends the call, and writes its response.

use super::context::{Context, cluster_of, uid};
use super::memory::Converged;
use super::report::{report, with_trial};
use super::turns;
use crate::access::{Applied, Machine};
use crate::kit::{Next, live, spec_changed, status};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::machines::{
    ApplyPlan, Comparison, ConfirmPlan, Facts, record_answers, report_operation, report_refusal,
    report_turn, tries_api_server,
};
use ichor_core::node::calls::Answer;
use ichor_core::operations::beside::operation_on;
use ichor_crds::conditions::machine::TALOS_WARNING;
use kube::{Resource as _, ResourceExt};

/// Sends a changed configuration when the machine has its turn.
pub async fn apply(
    context: &Context,
    facts: &mut Facts,
    mut plan: ApplyPlan<Machine>,
) -> anyhow::Result<Next> {
    let settings = &context.settings;
    if let Some((turn, upkeep)) = plan.turn.clone().zip(facts.upkeep.as_ref())
        && let Err(waited) = turns::begin(context, &facts.machine, turn, &upkeep.state)
    {
        return report(context, facts, report_turn(facts, waited, settings)).await;
    }
    context.rollout(&facts.machine, |rollout| plan.adapt(rollout, settings));
    let before = facts.machine.status.clone();
    let sent = Box::pin(send(context, facts, &mut plan)).await;
    let answer = match &sent {
        Ok(Sent::Called(applied)) => Some(&applied.answer),
        Ok(Sent::Outdated | Sent::GaveWay(_)) | Err(_) => None,
    };
    context.rollout(&facts.machine, |rollout| {
        plan.note_answer(rollout, answer, clock::monotonic());
    });
    // The time of a try counts from the answer.
    context.tried_for(&facts.machine);
    let unrecorded = || {
        let mut unrecorded = Box::new(facts.clone());
        unrecorded.machine.status = before;
        unrecorded
    };
    let sent = sent?;
    if !matches!(sent, Sent::Outdated) {
        turns::used(context, &facts.machine);
    }
    let applied = match sent {
        Sent::Outdated => return Ok(Next::After(settings.watch)),
        Sent::GaveWay(operation) => {
            let waits = report_operation(&unrecorded(), &operation, settings);
            return report(context, facts, waits).await;
        }
        Sent::Called(applied) => applied,
    };
    match show_warnings(context, facts, applied).await {
        Answer::Accepted => {
            remember_replaced(context, facts);
            report(context, facts, plan.report).await
        }
        // The next reading shows what the machine runs.
        Answer::Unknown => Ok(Next::After(settings.watch)),
        Answer::NotCarriedOut { why, .. } => {
            report(
                context,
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
    Called(Applied),
}

/// Stores the record, and sends the configuration.
async fn send(
    context: &Context,
    facts: &mut Facts,
    plan: &mut ApplyPlan<Machine>,
) -> anyhow::Result<Sent> {
    if plan.checks_cluster && !is_cluster_current(context, facts).await? {
        return Ok(Sent::Outdated);
    }
    if let Some(mut status) = plan.announced.take() {
        record_answers(&mut status, facts);
        let changed = with_trial(context, facts, status);
        facts.machine = status::put(&context.statuses, &facts.machine, changed).await?;
        context.rollout(&facts.machine, |rollout| {
            plan.note_record(rollout, &facts.machine);
        });
    }
    if plan.gives_way
        && let Some(operation) = operation_beside(context, facts).await?
    {
        return Ok(Sent::GaveWay(operation));
    }
    Ok(Sent::Called(match plan.timeout {
        Some(timeout) => plan.connection.try_out(&plan.configuration, timeout).await,
        None => {
            plan.connection
                .apply(&plan.configuration, plan.staged)
                .await
        }
    }))
}

/// Asks the API server for an operation on another control plane. The record of the change is stored, so a later operation waits for it
/// [one-control-plane-at-a-time].
async fn operation_beside(context: &Context, facts: &Facts) -> Result<Option<String>, kube::Error> {
    if facts.control_planes.is_empty() {
        return Ok(None);
    }
    let selector = format!("spec.clusterRef.name={}", cluster_of(&facts.machine));
    let found = live::list(&context.operations_live, Some(&selector), |operation| {
        operation_on(&facts.control_planes, [&*operation])
    });
    Ok(found.await?.into_iter().min())
}

/// Writes an Event for each warning of Talos about a configuration, and returns its answer.
pub async fn show_warnings(context: &Context, facts: &Facts, applied: Applied) -> Answer {
    for warning in applied.warnings {
        let notice = Notice {
            warning: true,
            reason: TALOS_WARNING.to_owned(),
            note: format!("Talos warns about the configuration: {warning}"),
        };
        let regarding = facts.machine.object_ref(&());
        Box::pin(context.events.publish(&regarding, &notice)).await;
    }
    applied.answer
}

/// Makes the running configuration permanent. This may be repeated, so the record stays until the machine has accepted it.
pub async fn confirm(
    context: &Context,
    facts: &mut Facts,
    plan: ConfirmPlan<Machine>,
) -> anyhow::Result<Next> {
    let (name, settings) = (facts.machine.name_any(), &context.settings);
    // The new API server must accept this process, and not only be ready [try-the-only-api-server].
    if tries_api_server(&facts.machine) {
        context.services.machines.lease_renewed().await?;
    }
    match plan.connection.confirm(&plan.hash).await {
        Answer::Accepted => {
            context.rollout(&facts.machine, |it| it.mark_sent(&name, clock::monotonic()));
            return report(context, facts, plan.report).await;
        }
        Answer::NotCarriedOut { why, .. } => {
            facts.moved_to = None;
            let refused = report_refusal(facts, &why, settings);
            report(context, facts, refused).await?;
        }
        Answer::Unknown => {}
    }
    Ok(Next::After(settings.watch))
}

/// Whether the API server has the objects on which the decision rests [read-live-before-acting]. The stores may have a new patch
/// before they have an earlier pause.
async fn is_cluster_current(context: &Context, facts: &Facts) -> anyhow::Result<bool> {
    let name = cluster_of(&facts.machine);
    let live = context.clusters_live.get_opt(name).await?;
    let clusters = facts.cluster.as_ref().ok().zip(live);
    let is_same = clusters.is_some_and(|(before, live)| !spec_changed(before, &*live));
    Ok(is_same
        && context.sources.are_current(name).await?
        && !context.sources.is_being_removed().await?
        // A stalled watch may have caught up since the render.
        && context.services.commits.wait(name, clock::monotonic()).is_none())
}

/// Remembers that the configuration for the next boot was replaced. It is not replaced again, even if Talos returns another text.
fn remember_replaced(context: &Context, facts: &Facts) {
    if let Some(upkeep) = &facts.upkeep
        && let Comparison::Update(update) = &upkeep.comparison
        && update.differences.is_empty()
    {
        let (memory, uid) = (&context.memory, uid(&facts.machine));
        let converged = Converged::new(&upkeep.state, update.rendered.hash());
        memory.note(uid, |it| it.converged = Some(converged));
    }
}
