//! Changes the configuration of a machine that runs, and its Kubernetes Node.

use super::context::{Context, cluster_of, uid};
use super::memory::{Converged, Look};
use super::node::own_node;
use super::report::{report, with_trial};
use crate::access::{AccessRefused, Applied, Machine};
use crate::kit::digest::digest;
use crate::kit::{Next, spec_changed, status};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::machines::{
    ApplyPlan, Comparison, ConfirmPlan, Facts, Reading, Report, may_uncordon, node_settings,
    record_answers, report_refusal, report_turn, report_wait, tries_api_server,
};
use ichor_core::node::calls::Answer;
use ichor_core::node::halt::Wait;
use ichor_core::node::settings::NodeSettings;
use ichor_core::operations::holds_configurations;
use ichor_crds::conditions::machine::TALOS_WARNING;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_crds::{MachineRole, TalosMachineStatus, TalosOperation, UnprovenChange};
use kube::{Resource as _, ResourceExt};

/// Sends a changed configuration when the machine has its turn.
pub async fn apply(
    context: &Context,
    facts: &mut Facts,
    plan: ApplyPlan<Machine>,
) -> anyhow::Result<Next> {
    let settings = &context.settings;
    let (name, has_turn) = (facts.machine.name_any(), plan.turn.is_some());
    // An upgrade may have begun since the machine was read, and this configuration would undo its step.
    let is_upgrade = |it: &TalosOperation| {
        it.spec.cluster_ref.name == cluster_of(&facts.machine) && holds_configurations(it)
    };
    let is_upgrading = context.operations.all().iter().any(|it| is_upgrade(it));
    if is_upgrading || (!has_turn && !Box::pin(is_cluster_current(context, facts)).await?) {
        return Ok(Next::After(settings.watch));
    }
    if let Some(turn) = plan.turn
        && let Err(waited) = context.begin(facts, turn)
    {
        let waits = report_turn(facts, waited, settings);
        return report(context, facts, waits).await;
    }
    if has_turn && context.rollout(&facts.machine, |it| it.is_alone(&name)) {
        let is_current = Box::pin(is_cluster_current(context, facts)).await;
        if !matches!(is_current, Ok(true)) {
            context.rollout(&facts.machine, |it| it.withdraw(&name));
            return is_current.map(|_| Next::After(settings.watch));
        }
    }
    let before = facts.machine.status.as_ref();
    let last_try = before.and_then(|it| it.network_try.clone());
    let last_change = before.and_then(|it| it.unproven_change.clone());
    let recorded = Box::pin(record(
        context,
        facts,
        plan.staged,
        plan.unanswered,
        plan.announced,
    ))
    .await;
    let (to, configuration) = (&plan.connection, &plan.configuration);
    let applied = match (recorded, plan.timeout) {
        (Ok(()), Some(timeout)) => {
            context.rollout(&facts.machine, |it| it.expect_try(&facts.machine));
            Ok(to.try_out(configuration, timeout).await)
        }
        (Ok(()), None) => Ok(to.apply(configuration, plan.staged).await),
        (Err(error), _) => Err(error),
    };
    // The time of a try counts from the answer.
    context.tried_for(&facts.machine);
    if has_turn {
        context.rollout(&facts.machine, |it| {
            match applied.as_ref().map(|it| &it.answer) {
                Ok(Answer::Accepted | Answer::Unknown) => it.mark_sent(&name, clock::monotonic()),
                Ok(Answer::NotCarriedOut { .. }) | Err(_) => it.withdraw(&name),
            }
        });
    }
    match show_warnings(context, facts, applied?).await {
        Answer::Accepted => {
            remember_replaced(context, facts);
            let next = report(context, facts, plan.report).await?;
            let is_follower = context.rollout(&facts.machine, |it| it.is_follower(&name));
            if is_follower && plan.timeout.is_none() {
                return Ok(Next::After(settings.probe));
            }
            Ok(next)
        }
        // The next reading shows what the machine runs.
        Answer::Unknown => Ok(Next::After(settings.watch)),
        Answer::NotCarriedOut { why, .. } => {
            let mut refused = report_refusal(facts, &why, settings);
            refused.status.network_try = last_try;
            refused.status.unproven_change = last_change;
            report(context, facts, refused).await
        }
    }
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

/// Makes a tried configuration permanent. This may be repeated, so the record stays until the machine has accepted it.
pub async fn confirm(
    context: &Context,
    facts: &mut Facts,
    plan: ConfirmPlan<Machine>,
) -> anyhow::Result<Next> {
    let (name, settings) = (facts.machine.name_any(), &context.settings);
    // The new API server must accept this process, and not only be ready [try-the-only-api-server].
    if tries_api_server(&facts.machine) {
        if let Some(why) = plan.connection.unused_api_server_settings().await {
            return report(context, facts, report_refusal(facts, &why, settings)).await;
        }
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

/// Whether the API server has the spec of the cluster on which the decision rests [read-live-before-acting]. The stores may have a new patch
/// before they have an earlier pause. Of the changes that take effect at once, only those of a machine that changes alone ask, because
/// the others follow it later.
async fn is_cluster_current(context: &Context, facts: &Facts) -> anyhow::Result<bool> {
    let name = cluster_of(&facts.machine);
    let live = context.clusters_live.get_opt(name).await?;
    let clusters = facts.cluster.as_ref().ok().zip(live);
    let is_same = clusters.is_some_and(|(before, live)| !spec_changed(before, &*live));
    Ok(is_same && !context.sources.is_being_removed().await?)
}

/// Stores the record of a machine that changes alone, and the `announced` status. The change may stop this process, and its successor
/// must neither roll the change out to other machines, nor send it again after a repair.
async fn record(
    context: &Context,
    facts: &mut Facts,
    staged: bool,
    unanswered: Option<Box<UnprovenChange>>,
    announced: Option<TalosMachineStatus>,
) -> Result<(), kube::Error> {
    let name = facts.machine.name_any();
    let is_alone = !staged && context.rollout(&facts.machine, |it| it.is_alone(&name));
    let stored = is_alone.then(|| TalosMachineStatus {
        unproven_change: unanswered,
        ..facts.machine.status.clone().unwrap_or_default()
    });
    if let Some(mut status) = announced.or(stored) {
        record_answers(&mut status, facts);
        let changed = with_trial(context, facts, status);
        facts.machine = status::put(&context.statuses, &facts.machine, changed).await?;
    }
    Ok(())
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

/// Sets the labels and taints of the Node of a machine that runs. Returns what to write.
pub async fn settle(context: &Context, facts: &Facts, plan: Report) -> Report {
    let Err(refused) = set_node(context, facts).await else {
        return plan;
    };
    let mut failed = plan;
    // A change that awaits acceptance stays visible: it may be what repairs the Kubernetes API.
    if failed.status.awaiting_acceptance.is_empty() {
        let matched_at = failed.status.matched_at;
        let why = Wait::new(KUBERNETES_UNAVAILABLE, refused.to_string());
        failed = report_wait(facts, why, &context.settings);
        failed.status.matched_at = matched_at;
    }
    // The spec is not processed yet.
    let status = facts.machine.status.as_ref();
    failed.status.observed_generation = status.and_then(|status| status.observed_generation);
    failed
}

/// Reads the Node after a change of the machine, and otherwise rarely.
async fn set_node(context: &Context, facts: &Facts) -> Result<(), AccessRefused> {
    let (wanted, now) = (node_settings(facts), clock::monotonic());
    if wanted.is_none() && !may_uncordon(facts) {
        return Ok(());
    }
    let uid = uid(&facts.machine);
    let boot = match &facts.reading {
        Reading::Running(seen) => seen.boot_id.as_deref(),
        _ => None,
    };
    let state = digest((facts.machine.metadata.generation, boot));
    let last = context.memory.known(uid, |it| it.node).flatten();
    if last.is_some_and(|last| !last.is_due(state, wanted.is_some(), now)) {
        return Ok(());
    }
    let is_clean = match own_node(context, facts).await {
        Err(refused) if wanted.is_some() => return Err(refused),
        Err(_) => false,
        Ok((nodes, node)) => {
            // The last label or taint may have been removed while the machine was paused or did not answer.
            let is_worker = facts.machine.spec.role == Some(MachineRole::Worker);
            if let Some(wanted) = wanted.or_else(|| is_worker.then(NodeSettings::default)) {
                nodes.set(&node, &wanted).await?;
            }
            // Its operation may have failed, or have been deleted.
            let is_clean = may_uncordon(facts);
            if is_clean {
                nodes.uncordon(&node).await?;
            }
            is_clean
        }
    };
    let look = Look {
        state,
        at: now,
        is_clean,
    };
    context.memory.note(uid, |it| it.node = Some(look));
    Ok(())
}
