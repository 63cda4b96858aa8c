//! Makes one step for each machine on which an operation works.

use super::context::{Context, purpose};
use super::execute::{request, write_machine};
use super::{look, preflight};
use crate::access::Fresh;
use crate::controller::runner::send;
use crate::controller::taints;
use crate::kit::Key;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::StreamExt as _;
use futures::future::{join_all, try_join_all};
use futures::stream::FuturesUnordered;
use ichor_core::Parsed;
use ichor_core::cluster::disruption::Transition as _;
use ichor_core::operations::beside::{awaited_change, contender};
use ichor_core::operations::preflight::needs_preflight;
use ichor_core::operations::queue::older_rollout;
use ichor_core::operations::steps::{Lock, Progress, State, StepError, Task, Wait, pull};
use ichor_core::operations::{
    Halt, Kind, OperationFacts, Plan, Report, Request, Start, Turn, conclude, halted, may_act_on,
    moved, next, without_removal, worked_on,
};
use ichor_crds::{MachineOperationPhase, TalosOperation};
use kube::ResourceExt as _;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Time for which a request waits for the other machines of its batch. Its reading would be too old if it waited for one that hangs.
const PATIENCE: Duration = Duration::from_secs(2);

/// Reads the machines, decides, and carries out what was decided.
pub async fn step(context: &Context, facts: &mut OperationFacts) -> anyhow::Result<Report> {
    let settings = &context.settings;
    let tasks = match next(facts, settings) {
        Turn::Report(report) => return Ok(*report),
        Turn::Continue(tasks) => {
            let (mut new, mut begun): (Vec<_>, Vec<_>) =
                tasks.into_iter().partition(needs_preflight);
            match Box::pin(preflight::check(context, facts, &new)).await {
                Some(report) if begun.is_empty() || new.is_empty() => return Ok(report),
                // The other machines of the batch are finished first.
                Some(_) => {}
                None => begun.append(&mut new),
            }
            begun
        }
        Turn::Start(tasks) if installs_cilium(facts) => tasks,
        Turn::Start(tasks) => match Box::pin(before_batch(context, facts, &tasks)).await? {
            Some(report) => return Ok(report),
            None => tasks,
        },
    };
    if let Some(wait) = change_beside(context, facts, &tasks).await? {
        return Ok(halted(facts, Halt::Wait(wait), settings));
    }
    let lock = match lock(context, &facts.operation, &tasks).await {
        Ok(lock) => Ok(lock),
        Err(error) => Err(error.into_halt()?),
    };
    taints::await_first_attempt(&context.services, facts, &tasks).await;
    let progress = steps(context, &facts.operation, tasks, &lock).await?;
    facts.now = clock::now();
    let plan = match conclude(facts, progress, settings) {
        Plan::Report(report) => return Ok(*report),
        Plan::Request(plan) => plan,
    };
    if let Some(pause) = look::late_pause(context, facts).await? {
        return Ok(halted(facts, pause, settings));
    }
    let lock = lock.as_ref().ok().and_then(Option::as_ref);
    let one = |(name, order): (String, _)| async move {
        let answer = Box::pin(send(&context.services, &name, order, lock)).await;
        (name, answer)
    };
    let send = |orders: Vec<_>| join_all(orders.into_iter().map(one));
    let (record, prove) = (plan.status().clone(), |written: &_| plan.recorded(written));
    Box::pin(request(context, facts, record, prove, send)).await
}

/// Returns what a rollout does instead of starting these tasks. Its end waits only for storage.
async fn before_batch(
    context: &Context,
    facts: &OperationFacts,
    tasks: &[Task],
) -> Result<Option<Report>, kube::Error> {
    let preflight = || Box::pin(preflight::check(context, facts, tasks));
    // A finding stays in sight when the maintenance window closes.
    if !facts.status().findings.is_empty()
        && let Some(report) = preflight().await
    {
        return Ok(Some(report));
    }
    if !tasks.is_empty()
        && Kind::of(&facts.operation.spec).start != Start::AtOnce
        && let Some(wait) = gate(context, facts, tasks).await
    {
        return Ok(Some(halted(facts, Halt::Wait(wait), &context.settings)));
    }
    // The other checks follow when the pull has worked. A snapshot for each attempt would push the older ones out of the store.
    if !tasks.is_empty() && tasks.iter().all(|task| pull::is_repeated(&task.entry)) {
        return Ok(None);
    }
    if let Some(report) = super::storage::await_storage(context, facts, tasks).await {
        return Ok(Some(report));
    }
    if let Some(report) = preflight().await {
        return Ok(Some(report));
    }
    super::backup::snapshot_first(context, facts).await
}

/// Returns what a rollout waits for before these tasks: the gates of its cluster, or an older rollout.
async fn gate(context: &Context, facts: &OperationFacts, tasks: &[Task]) -> Option<Wait> {
    let runner = context.runner(&facts.operation);
    runner.gate_for(facts, tasks).await.or_else(|| {
        let all = context.store.all();
        let complete = all.iter().filter(|it| it.is_complete());
        older_rollout(facts, complete.map(|it| &***it))
    })
}

/// Returns the change of another control plane for whose verdict these tasks wait [one-control-plane-at-a-time].
async fn change_beside(
    context: &Context,
    facts: &OperationFacts,
    tasks: &[Task],
) -> Result<Option<Wait>, kube::Error> {
    let Some(task) = contender(&facts.operation, tasks) else {
        return Ok(None);
    };
    let cluster = facts.operation.spec.cluster_ref.name.clone();
    let mut others = context.machines.find(&Key::ControlPlane(cluster));
    others.retain(|other| other.metadata.name != task.machine.metadata.name);
    let names: Vec<String> = others.iter().map(|other| other.name_any()).collect();
    let reads = names.iter().map(|name| context.machines_live.get_opt(name));
    let live = try_join_all(reads).await?;
    Ok(awaited_change(
        task,
        live.iter().flatten().map(|other| &**other),
    ))
}

/// Whether an operation installs Cilium. A cluster without a pod network cannot wait for a window, a health check or a snapshot.
fn installs_cilium(facts: &OperationFacts) -> bool {
    let status = facts.cluster.as_ref().and_then(|it| it.status.as_ref());
    matches!(
        Request::of(&facts.operation.spec),
        Request::CiliumUpgrade(_)
    ) && status.is_some_and(|it| it.cilium_version.is_none())
}

/// The disruption lock if a task requires it, or what these tasks wait for.
type Acquired = Result<Option<Fence>, Halt>;

async fn lock(
    context: &Context,
    operation: &TalosOperation,
    tasks: &[Task],
) -> Result<Option<Fence>, StepError> {
    let runner = context.runner(operation);
    let any_is = |lock: Lock| tasks.iter().any(|task| task.lock() == lock);
    if !any_is(Lock::Required) {
        if any_is(Lock::Kept) {
            runner.keep_lock().await;
        }
        return Ok(None);
    }
    if let Some(machine) = Kind::of(&operation.spec)
        .node()
        .and_then(|it| it.machine.as_ref())
    {
        context
            .services
            .locks
            .take_over(machine, &purpose(operation))
            .await;
    }
    Ok(Some(runner.lock().await?))
}

/// Makes the steps at the same time. A step that has not ended when the requests of others are due is made again later.
async fn steps(
    context: &Context,
    operation: &TalosOperation,
    tasks: Vec<Task>,
    lock: &Acquired,
) -> anyhow::Result<Vec<Progress<Fresh>>> {
    let step = |mut task: Task| async move {
        let lock = match lock {
            Err(halt) if task.lock() == Lock::Required => return Ok(task.halted(halt.clone())),
            lock => lock.as_ref().ok().and_then(Option::as_ref),
        };
        let result = Box::pin(context.runner(operation).step(&mut task, lock)).await;
        let progress = task.settle(result)?;
        if let State::Moved(address) = progress.state {
            write_machine(context, &task.machine, moved(&task.machine, address)).await;
        }
        anyhow::Ok(progress)
    };
    let mut running: FuturesUnordered<_> = tasks.into_iter().map(step).collect();
    let (mut all, mut due) = (Vec::new(), None);
    loop {
        let ended = match due {
            Some(due) => timeout_at(due, running.next()).await.ok().flatten(),
            None => running.next().await,
        };
        let Some(progress) = ended.transpose()? else {
            return Ok(all);
        };
        if matches!(progress.state, State::Requests(..)) {
            due.get_or_insert_with(|| Instant::now() + PATIENCE);
        }
        all.push(progress);
    }
}

/// Cleans up after a deleted operation: removes the condition `Removal`, and takes back the cordons of machines that are not away.
pub async fn forget(context: &Context, operation: &TalosOperation) {
    for name in worked_on(operation).unwrap_or_default() {
        // Nothing repeats this, so an older version of the machine is better than a cordon that stays.
        let found = context.machines_live.get_opt(&name).await;
        let found = found.unwrap_or_else(|_| Some(Parsed::clone(&*context.machines.get(&name)?)));
        let Some(machine) = found.and_then(Parsed::into_complete) else {
            continue;
        };
        let mut entries = operation.status.iter().flat_map(|it| &it.machines);
        let entry =
            entries.find(|it| it.name == name && it.phase == MachineOperationPhase::InProgress);
        let stays =
            entry.is_some_and(|it| it.recorded_at.is_none() || operation.cluster().is_none());
        if stays
            && !context
                .store
                .all()
                .iter()
                .any(|other| may_act_on(other, &name))
        {
            let runner = context.runner(operation);
            if let Some(entry) = entry {
                runner.end_evacuation(&machine, entry).await;
            }
            let change = Box::pin(runner.uncordon(&machine)).await;
            tracing::debug!(
                machine = name,
                ?change,
                "took back the cordon of a deleted operation"
            );
        }
        if let Some(changed) = without_removal(&machine, operation) {
            write_machine(context, &machine, changed).await;
        }
    }
}
