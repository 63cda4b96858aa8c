//! Carries out plans: writes statuses, and sends the first configuration or the Bootstrap after its record was stored. What follows from the
//! answers is decided in core.

use super::context::{Context, cluster_of};
use super::report::{remove_retry, report};
use super::{apply, node};
use crate::access::{Machine, Maintenance};
use crate::kit::{Next, spec_changed, status};
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_core::machines::change::gate;
use ichor_core::machines::{
    BootstrapPlan, ConfigurationPlan, Facts, Plan, bootstrapped, configured,
};
use ichor_core::node::calls::Answer;
use ichor_core::operations::holds_configurations;
use ichor_crds::{TalosCluster, TalosMachine};
use kube::ResourceExt;

/// Carries out a plan. Returns when the machine is reconciled again.
pub async fn carry_out(
    context: &Context,
    facts: &mut Facts,
    plan: Plan<Maintenance, Machine>,
) -> anyhow::Result<Next> {
    if matches!(plan, Plan::Apply(_) | Plan::Configure(_)) && is_outdated(context, facts) {
        return Ok(Next::After(context.settings.watch));
    }
    match plan {
        Plan::Report(plan) if plan.is_settled => {
            let settled = Box::pin(node::settle(context, facts, *plan)).await;
            report(context, facts, settled).await
        }
        Plan::Report(plan) => report(context, facts, *plan).await,
        Plan::Configure(plan) => Box::pin(configure(context, facts, *plan)).await,
        Plan::Bootstrap(plan) => Box::pin(bootstrap(context, facts, *plan)).await,
        Plan::Apply(_) if is_upgrading(context, facts) => Ok(Next::After(context.settings.watch)),
        Plan::Apply(plan) => Box::pin(apply::apply(context, facts, *plan)).await,
        Plan::Confirm(plan) => Box::pin(apply::confirm(context, facts, *plan)).await,
    }
}

/// Whether the machine or its cluster was edited or deleted while the machine was read. For example, a person may have paused it. So is
/// the decision if its change has failed elsewhere meanwhile.
fn is_outdated(context: &Context, facts: &mut Facts) -> bool {
    facts.unsettled = context.unsettled(&facts.machine);
    let machine = context.machines.get(&facts.machine.name_any());
    let cluster = context.services.clusters.named(cluster_of(&facts.machine));
    let clusters = facts.cluster.as_ref().ok().zip(cluster);
    machine.is_none_or(|now| spec_changed(&facts.machine, &**now))
        || clusters.is_none_or(|(before, now)| spec_changed(before, &**now))
        || gate::is_held(facts, &context.settings)
}

/// Whether an upgrade has begun since the machine was read. The configuration would undo its step.
fn is_upgrading(context: &Context, facts: &Facts) -> bool {
    let cluster = cluster_of(&facts.machine);
    let all = context.operations.all();
    all.iter().any(|operation| {
        operation.spec.cluster_ref.name == cluster && holds_configurations(operation)
    })
}

/// Writes the record of the first configuration, then sends it at most once [at-most-once].
async fn configure(
    context: &Context,
    facts: &Facts,
    plan: ConfigurationPlan<Maintenance>,
) -> anyhow::Result<Next> {
    let settings = &context.settings;
    let name = facts.machine.name_any();
    let live = context.machines_live.get_opt(&name).await?;
    let Some(live) = live.and_then(Parsed::into_complete) else {
        return Ok(Next::OnEvent);
    };
    let sources = context.sources.latest(&live).await?;
    let rendered = match sources.filter(|sources| !sources.is_paused()) {
        Some(sources) => Box::pin(sources.first(&live, facts)).await,
        None => None,
    };
    let rendered = rendered.and_then(Result::ok);
    let changed = rendered.and_then(|rendered| plan.status(&live, &rendered));
    let Some(changed) = changed else {
        return Ok(Next::After(settings.watch));
    };
    let send = |order| async {
        apply::show_warnings(context, facts, Maintenance::install(order).await).await
    };
    let answered = |latest: &TalosMachine, recorded: &TalosMachine, answer: &Answer| {
        configured(latest, recorded, live.status.as_ref(), answer, clock::now())
    };
    let prove = |written: &_| plan.recorded(written);
    let called =
        status::at_most_once(&context.statuses, &live, changed, prove, send, answered).await?;
    status::publish(&context.events, &live, called.latest()).await;
    let again = if called.answered.is_some() {
        settings.recheck
    } else {
        settings.watch
    };
    Ok(Next::After(again))
}

/// Writes the record of the Bootstrap, then sends it at most once, as [`configure`] does.
async fn bootstrap(
    context: &Context,
    facts: &Facts,
    plan: BootstrapPlan<Machine>,
) -> anyhow::Result<Next> {
    let next = Next::After(context.settings.watch);
    let name = facts.machine.name_any();
    let machine = context.machines_live.get_opt(&name).await?;
    let machine = machine.and_then(Parsed::into_complete);
    if machine.is_none_or(|machine| !plan.is_for(&machine)) {
        return Ok(next);
    }
    let live = context.clusters_live.get_opt(&plan.cluster()).await?;
    let live = live.and_then(Parsed::into_complete);
    let changed = live.and_then(|live| Some((plan.status(&live)?, live)));
    let Some((changed, mut live)) = changed else {
        return Ok(next);
    };
    if plan.is_requested() {
        live = remove_retry(context, &live).await?;
    }
    let send = |order| context.services.machines.bootstrap(order);
    let answered = |latest: &TalosCluster, recorded: &TalosCluster, answer: &Answer| {
        bootstrapped(latest, recorded, live.status.as_ref(), answer, clock::now())
    };
    let prove = |written: &_| plan.recorded(written);
    let call = status::at_most_once(&context.clusters, &live, changed, prove, send, answered);
    Box::pin(call).await?;
    Ok(next)
}
