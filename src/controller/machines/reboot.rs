//! Reboots a machine that needs it for its new configuration. Each reconcile makes one step.

use super::apply::show_warnings;
use super::context::{Context, cluster_of, purpose};
use super::node::own_node;
use super::report::{report, with_trial};
use super::sources::Sources;
use crate::access::{AccessRefused, Machine, ReadError, drain_settings};
use crate::kit::{Key, Next, status};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::Parsed;
use ichor_core::configuration::Rendered;
use ichor_core::drain::Drain;
use ichor_core::machine::Answer;
use ichor_core::machines::{
    EndPlan, Facts, Obstacle, RebootPlan, end_reboot, reboot_answered, reboot_since,
    report_obstacle,
};
use ichor_crds::{MachineRole, TalosMachine};
use kube::ResourceExt;
use std::time::{Duration, Instant};

/// Maximum age of the reading of a machine when its reboot is recorded.
const MAX_AGE: Duration = Duration::from_mins(1);

/// Makes the next step: begins the drain, evicts pods, or requests the reboot.
pub async fn advance(
    context: &Context,
    facts: &Facts,
    plan: RebootPlan<Machine>,
) -> anyhow::Result<Next> {
    let read_at = clock::monotonic();
    let obstacle = if let Some(begins) = plan.begin(facts, &context.settings) {
        match Box::pin(may_begin(context, facts, &plan)).await? {
            None => return report(context, facts, begins).await,
            Some(obstacle) => obstacle,
        }
    } else {
        match Box::pin(drain(context, facts, &plan)).await? {
            Ok(lock) => return Box::pin(request(context, facts, plan, &lock, read_at)).await,
            // Its Node is needed now, and the reason may last.
            Err(Obstacle::Etcd(_)) => {
                let ended = end_reboot(facts, &context.settings);
                return Box::pin(end(context, facts, ended)).await;
            }
            Err(obstacle) => obstacle,
        }
    };
    let waits = report_obstacle(facts, obstacle, &context.settings);
    report(context, facts, waits).await
}

/// Acquires the disruption lock when the machine has its turn. Returns why the machine must wait. No machine is drained for nothing.
async fn may_begin(
    context: &Context,
    facts: &Facts,
    plan: &RebootPlan<Machine>,
) -> anyhow::Result<Option<Obstacle>> {
    let machine = &facts.machine;
    if let Err(waited) = context.begin(facts, plan.turn.clone()) {
        return Ok(Some(Obstacle::Turn(waited)));
    }
    let obstacle = if is_other_draining(context, machine) {
        Some(Obstacle::Turn(Duration::MAX))
    } else if let Some(why) = etcd_needs(context, facts, plan).await? {
        Some(Obstacle::Etcd(why))
    } else if let Err(obstacle) = lock(context, machine).await? {
        Some(obstacle)
    } else {
        // Without a Node, the machine cannot be drained.
        let node = own_node(context, facts, None).await.err();
        node.map(|refused| Obstacle::Kubernetes(refused.to_string()))
    };
    if obstacle.is_some() {
        // Meanwhile, others may change.
        context.rollout(machine, |it| it.withdraw(&machine.name_any()));
    }
    Ok(obstacle)
}

/// Evicts the pods of the machine. Returns the lock under which it may reboot, or why it must wait.
async fn drain(
    context: &Context,
    facts: &Facts,
    plan: &RebootPlan<Machine>,
) -> anyhow::Result<Result<Fence, Obstacle>> {
    let (machine, locks) = (&facts.machine, &context.services.locks);
    if let Err(waited) = context.begin(facts, plan.turn.clone()) {
        return Ok(Err(Obstacle::Turn(waited)));
    }
    let purpose = purpose(machine);
    let held = match locks.fence(cluster_of(machine), &purpose) {
        Some(held) => held,
        None => match lock(context, machine).await? {
            Ok(acquired) => acquired,
            Err(obstacle) => return Ok(Err(obstacle)),
        },
    };
    let obstacle = match evict(context, facts, held).await {
        Ok(Drain::Done) => match etcd_needs(context, facts, plan).await? {
            // Meanwhile, a shutdown of the cluster may have begun.
            None => return lock(context, machine).await,
            Some(why) => Obstacle::Etcd(why),
        },
        Ok(Drain::Waiting(text)) => return Ok(Err(Obstacle::Draining(text))),
        Ok(Drain::Blocked(text)) => Obstacle::DrainBlocked(text),
        Err(refused) => Obstacle::Kubernetes(refused.to_string()),
    };
    // This may take long, and others need the lock and the turn.
    locks.release(&purpose).await;
    context.leave(machine);
    Ok(Err(obstacle))
}

/// Acquires the disruption lock, or keeps it.
async fn lock(
    context: &Context,
    machine: &TalosMachine,
) -> anyhow::Result<Result<Fence, Obstacle>> {
    let (locks, purpose) = (&context.services.locks, purpose(machine));
    let lock = locks.acquire_disruptive_lock(cluster_of(machine), &purpose);
    match lock.await.map_err(ReadError::from) {
        Ok(lock) => Ok(Ok(lock)),
        Err(ReadError::Machine(failure)) => Ok(Err(Obstacle::Lock(failure))),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

/// Whether the reboot of another machine of the cluster has begun. A new process does not know whose turn it is.
fn is_other_draining(context: &Context, machine: &TalosMachine) -> bool {
    let cluster = cluster_of(machine).to_owned();
    let all = context.machines.find(&Key::Cluster(cluster));
    let mut others = all.iter().filter(|it| it.name_any() != machine.name_any());
    others.any(|it| reboot_since(it).is_some())
}

async fn evict(context: &Context, facts: &Facts, lock: Fence) -> Result<Drain, AccessRefused> {
    let (nodes, node) = own_node(context, facts, Some(lock)).await?;
    nodes.cordon(&node).await?;
    let settings = drain_settings(facts.cluster.as_ref().ok());
    nodes.drain_step(&node, &settings, facts.reboot_for).await
}

/// Asks the other control planes whether etcd keeps its quorum without this one. Returns why it does not.
async fn etcd_needs(
    context: &Context,
    facts: &Facts,
    plan: &RebootPlan<Machine>,
) -> anyhow::Result<Option<String>> {
    let (machines, machine) = (&context.services.machines, &facts.machine);
    if machine.spec.role != Some(MachineRole::ControlPlane) {
        return Ok(None);
    }
    let asked = async {
        let cluster = machines.managed(cluster_of(machine)).await?;
        let etcd = machines.etcd(&plan.connection, Some(&cluster), None, true);
        etcd.await
    };
    match Box::pin(asked).await {
        Ok(etcd) => Ok(etcd.forbids_reboot(machine.metadata.namespace.as_deref())),
        Err(ReadError::Machine(failure)) => Ok(Some(failure.message)),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

/// Writes the record of the reboot, then requests it at most once [at-most-once].
async fn request(
    context: &Context,
    facts: &Facts,
    plan: RebootPlan<Machine>,
    lock: &Fence,
    read_at: Instant,
) -> anyhow::Result<Next> {
    let soon = Next::After(context.settings.watch);
    if clock::monotonic().saturating_duration_since(read_at) > MAX_AGE {
        return Ok(soon);
    }
    // Only the process whose write succeeds may send it.
    let live = context.machines_live.get_opt(&plan.turn.machine).await?;
    let Some(live) = live.and_then(Parsed::into_complete) else {
        return Ok(Next::OnEvent);
    };
    let rendered = latest(context, &live, &plan.connection).await?;
    let changed = rendered.and_then(|rendered| plan.status(&live, &rendered));
    let Some(changed) = changed else {
        return Ok(soon);
    };
    let changed = with_trial(context, facts, changed);
    let recorded = status::put(&context.statuses, &live, changed).await?;
    let answer = match plan.recorded(&recorded) {
        Some(order) => {
            let applied = context.services.machines.reboot(order, lock).await;
            show_warnings(context, facts, applied).await
        }
        None => Answer::Unknown,
    };
    let answered =
        |latest: &TalosMachine| reboot_answered(latest, &recorded, &answer, clock::now());
    let written = Box::pin(status::amend(&context.statuses, &recorded, answered)).await;
    let latest = written.as_ref().unwrap_or(&recorded);
    status::publish(&context.events, &live, latest).await;
    // `ApplyFailed` has the interval of record 0060.
    let is_refused = matches!(answer, Answer::NotCarriedOut { .. });
    Ok(if is_refused {
        Next::After(context.settings.recheck)
    } else {
        soon
    })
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
    let uncordoned = match own_node(context, facts, None).await {
        Ok((nodes, node)) => nodes.uncordon(&node).await,
        // Somebody has deleted it.
        Err(AccessRefused::NoNode { .. }) => Ok(()),
        Err(refused) => Err(refused),
    };
    uncordoned.map_err(|refused| Obstacle::Kubernetes(refused.to_string()))
}
