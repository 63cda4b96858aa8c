//! Reboots a machine that needs it for its new configuration. The runner takes it down, and `status.reboot` keeps the progress.

use super::apply::show_warnings;
use super::context::{Context, cluster_of, purpose};
use super::node::own_node;
use super::report::{report, with_trial};
use super::sources::Sources;
use crate::access::{AccessRefused, Fresh, Machine, ReadError};
use crate::controller::runner::Runner;
use crate::kit::{Key, Next, status};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::Parsed;
use ichor_core::cluster::disruption::Transition as _;
use ichor_core::config::configuration::Rendered;
use ichor_core::machines::{
    EndPlan, Facts, Obstacle, RebootPlan, end_reboot, reboot_answered, reboot_since,
    report_obstacle,
};
use ichor_core::node::calls::{Answer, Order};
use ichor_core::operations::steps::{Action, Progress, State, window};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use kube::ResourceExt;
use std::time::Duration;

/// Makes the next step: begins the drain, evicts pods, or requests the reboot.
pub async fn advance(
    context: &Context,
    facts: &Facts,
    plan: RebootPlan<Machine>,
) -> anyhow::Result<Next> {
    let (machine, settings) = (&facts.machine, &context.settings);
    let runner = Runner::new(&context.services, cluster_of(machine), purpose(machine));
    let obstacle = if let Err(waited) = context.begin(facts, plan.turn.clone()) {
        Obstacle::Turn(waited)
    } else if let Some(begins) = plan.begin(facts, settings) {
        let Some(obstacle) = Box::pin(hindrance(context, facts, &runner, &plan)).await? else {
            return report(context, facts, begins).await;
        };
        // Meanwhile, others may change.
        context.rollout(machine, |it| it.withdraw(&machine.name_any()));
        obstacle
    } else {
        match Box::pin(take_down(context, facts, &runner, &plan)).await? {
            Ok(next) => return Ok(next),
            // Its Node is needed now, and the reason may last.
            Err(Obstacle::Etcd(_)) => {
                return Box::pin(end(context, facts, end_reboot(facts, settings))).await;
            }
            Err(obstacle @ Obstacle::Draining(_)) => obstacle,
            Err(obstacle) => {
                // This may take long, and others need the lock and the turn.
                context.services.locks.release(&purpose(machine)).await;
                context.leave(machine);
                obstacle
            }
        }
    };
    report(context, facts, report_obstacle(facts, obstacle, settings)).await
}

/// Returns why the drain may not begin. No machine is drained for nothing.
async fn hindrance(
    context: &Context,
    facts: &Facts,
    runner: &Runner<'_>,
    plan: &RebootPlan<Machine>,
) -> anyhow::Result<Option<Obstacle>> {
    if is_other_draining(context, &facts.machine) {
        return Ok(Some(Obstacle::Turn(Duration::MAX)));
    }
    if let Some(wait) = runner.gate(facts.cluster.as_ref().ok()).await {
        return Ok(Some(Obstacle::Gate(wait)));
    }
    let lock = match runner.try_lock().await? {
        Ok(lock) => lock,
        Err(failure) => return Ok(Some(Obstacle::Lock(failure))),
    };
    let mut job = plan.job(facts, &context.settings);
    if let Action::None(progress) = runner.decide(&mut job, Some(&lock)).await?
        && let State::Halted(halt) = progress.state
    {
        return Ok(Some(halt.into()));
    }
    if context.is_being_removed().await? {
        return Ok(Some(Obstacle::Kubernetes(
            "Ichor's namespace is being deleted".to_owned(),
        )));
    }
    // Without a Node, the machine cannot be drained.
    let node = own_node(context, facts).await.err();
    Ok(node.map(|refused| Obstacle::Kubernetes(refused.to_string())))
}

/// Evicts the pods of the machine, and reboots it when none is left.
async fn take_down(
    context: &Context,
    facts: &Facts,
    runner: &Runner<'_>,
    plan: &RebootPlan<Machine>,
) -> anyhow::Result<Result<Next, Obstacle>> {
    let soon = Next::After(context.settings.watch);
    // A drain that was blocked may go on days later. It is no longer in progress then.
    let mut windows = facts.cluster.iter().map(|it| &it.spec.maintenance_windows);
    let is_closed = windows.any(|it| window::closed(it, facts.now).is_some());
    if is_closed
        && !context
            .services
            .locks
            .holds(cluster_of(&facts.machine), &purpose(&facts.machine))
    {
        return Ok(Ok(Box::pin(end(
            context,
            facts,
            end_reboot(facts, &context.settings),
        ))
        .await?));
    }
    let (mut job, mut record) = (plan.job(facts, &context.settings), None);
    loop {
        // Meanwhile, a shutdown of the cluster may have begun.
        let lock = match runner.try_lock().await? {
            Ok(lock) => lock,
            Err(failure) => return Ok(Err(Obstacle::Lock(failure))),
        };
        let Progress { entry, state } = runner.step(&mut job, Some(&lock)).await?;
        match (state, record) {
            (State::Advanced, _) => job.entry = entry,
            (State::Requests(order), Some(record)) => {
                return Ok(Ok(
                    request(context, facts, plan, record, order, &lock).await?
                ));
            }
            (State::Halted(halt), _) => return Ok(Err(halt.into())),
            _ => return Ok(Err(Obstacle::Draining(entry.message.unwrap_or_default()))),
        }
        record = Box::pin(planned(context, facts, plan)).await?;
        if record.is_none() {
            return Ok(Ok(soon));
        }
    }
}

/// Whether the reboot of another machine of the cluster has begun. A new process does not know whose turn it is.
fn is_other_draining(context: &Context, machine: &TalosMachine) -> bool {
    let cluster = cluster_of(machine).to_owned();
    let all = context.machines.find(&Key::Cluster(cluster));
    let mut others = all.iter().filter(|it| it.name_any() != machine.name_any());
    others.any(|it| reboot_since(it).is_some())
}

/// Returns the machine as the API server has it, and its status with the record of the reboot; `None` if something has changed since the decision.
async fn planned(
    context: &Context,
    facts: &Facts,
    plan: &RebootPlan<Machine>,
) -> anyhow::Result<Option<(TalosMachine, TalosMachineStatus)>> {
    let live = context.machines_live.get_opt(&plan.turn.machine).await?;
    let Some(live) = live.and_then(Parsed::into_complete) else {
        return Ok(None);
    };
    let rendered = latest(context, &live, &plan.connection).await?;
    let changed = rendered.and_then(|rendered| plan.status(&live, &rendered));
    Ok(changed.map(|changed| (live, with_trial(context, facts, changed))))
}

/// Writes the record, sends the configuration for the next boot, and requests the reboot at most once [at-most-once].
async fn request(
    context: &Context,
    facts: &Facts,
    plan: &RebootPlan<Machine>,
    (live, record): (TalosMachine, TalosMachineStatus),
    order: Order<Fresh>,
    lock: &Fence,
) -> anyhow::Result<Next> {
    let prove = |written: &_| plan.recorded(written, order);
    let send = |order| async {
        let staged = plan.connection.apply(&plan.configuration, true).await;
        match show_warnings(context, facts, staged).await {
            Answer::Accepted => context.services.machines.send(order, Some(lock)).await,
            Answer::Unknown => Answer::not_sent("it did not answer to its new configuration"),
            refused @ Answer::NotCarriedOut { .. } => refused,
        }
    };
    let answered = |latest: &_, recorded: &_, answer: &_| {
        reboot_answered(latest, recorded, answer, clock::now())
    };
    let called =
        status::at_most_once(&context.statuses, &live, record, prove, send, answered).await?;
    status::publish(&context.events, &live, called.latest()).await;
    // `ApplyFailed` has the interval of record 0060.
    let is_refused = called.latest().cluster().is_none();
    let settings = &context.settings;
    Ok(Next::After(if is_refused {
        settings.recheck
    } else {
        settings.watch
    }))
}

/// Renders the configuration again from objects that are read from the API server [read-live-before-acting].
async fn latest(
    context: &Context,
    machine: &TalosMachine,
    connection: &Machine,
) -> anyhow::Result<Option<Rendered>> {
    let Some(sources) = Sources::latest(context, machine).await? else {
        return Ok(None);
    };
    let current = match connection.current_configuration().await {
        Ok(current) => current,
        Err(ReadError::Machine(_)) => None,
        Err(ReadError::Transient(error)) => return Err(error),
    };
    let Some((_, current)) = current else {
        return Ok(None);
    };
    let update = Box::pin(sources.update(machine, &current)).await;
    Ok(update.ok().map(|(update, _)| update.rendered))
}

/// Uncordons the Node of a machine whose reboot has ended, and lets the next one change.
pub async fn end(context: &Context, facts: &Facts, plan: EndPlan) -> anyhow::Result<Next> {
    if plan.uncordon
        && let Err(obstacle) = uncordon(context, facts).await
    {
        let waits = report_obstacle(facts, obstacle, &context.settings);
        return report(context, facts, waits).await;
    }
    let name = facts.machine.name_any();
    context.rollout(&facts.machine, |it| it.finish(&name));
    report(context, facts, plan.report).await
}

async fn uncordon(context: &Context, facts: &Facts) -> Result<(), Obstacle> {
    let uncordoned = match own_node(context, facts).await {
        Ok((nodes, node)) => nodes.uncordon(&node).await,
        // Somebody has deleted it.
        Err(AccessRefused::NoNode { .. }) => Ok(()),
        Err(refused) => Err(refused),
    };
    uncordoned.map_err(|refused| Obstacle::Kubernetes(refused.to_string()))
}
