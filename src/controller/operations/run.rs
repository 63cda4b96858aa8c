//! Advances an operation by one step for each machine that it is working on.
//!
//! Most decisions are pure functions in `ichor_core::operations`. A few are made here, because they
//! determine which read comes next, or depend on how long a read takes.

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
use ichor_core::cluster::disruption::Transition as _;
use ichor_core::operations::beside::{awaited_change, pending_control_plane_task};
use ichor_core::operations::preflight::needs_preflight;
use ichor_core::operations::queue::older_rollout;
use ichor_core::operations::steps::{Lock, Progress, State, StepError, Task, Wait, pull};
use ichor_core::operations::{
    Halt, Kind, OperationFacts, Plan, Report, Request, Start, Turn, conclude, halted, may_act_on,
    next, with_new_address, without_removal_condition, worked_on,
};
use ichor_core::{OperationExt as _, Parsed};
use ichor_crds::{MachineOperationPhase, TalosOperation};
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a step that is ready to send its call waits for the other steps of the batch. A call is
/// only sent if its machine was read a few seconds ago. Without this limit, one step that hangs
/// would make all those readings too old.
const SLOW_STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the machines, decides their next steps, and carries out those steps. Returns the report
/// for the operation's status.
pub async fn step(context: &Context, facts: &mut OperationFacts) -> anyhow::Result<Report> {
    let settings = &context.settings;
    let tasks = match next(facts, settings) {
        Turn::Report(report) => return Ok(*report),
        Turn::Continue(tasks) => {
            let (mut new, mut begun): (Vec<_>, Vec<_>) =
                tasks.into_iter().partition(needs_preflight);
            match Box::pin(preflight::check(context, facts, &new)).await {
                Some(report) if begun.is_empty() || new.is_empty() => return Ok(report),
                // The preflight blocks the new machines, so finish those that have begun first.
                Some(_) => {}
                None => begun.append(&mut new),
            }
            begun
        }
        Turn::Start(tasks) if installs_cilium(facts) => tasks,
        Turn::Start(tasks) => match Box::pin(check_before_batch(context, facts, &tasks)).await? {
            Some(report) => return Ok(report),
            None => tasks,
        },
    };
    if let Some(wait) = wait_for_other_control_plane(context, facts, &tasks).await? {
        return Ok(halted(facts, Halt::Wait(wait), settings));
    }
    let lock = match acquire_lock(context, &facts.operation, &tasks).await {
        Ok(lock) => Ok(lock),
        Err(error) => Err(error.into_halt()?),
    };
    taints::await_first_attempt(&context.services, facts, &tasks).await;
    let waits = Box::pin(preflight::waits_before_reboot(context, facts, &tasks)).await?;
    let progress = run_steps(context, &facts.operation, tasks, &waits, &lock).await?;
    facts.now = clock::now();
    let plan = match conclude(facts, progress, settings) {
        Plan::Report(report) => return Ok(*report),
        Plan::Request(plan) => plan,
    };
    if let Some(pause) = look::late_pause(context, facts).await? {
        return Ok(halted(facts, pause, settings));
    }
    let lock = lock.as_ref().ok().and_then(Option::as_ref);
    let send_one = |(name, order): (String, _)| async move {
        let answer = Box::pin(send(&context.services, &name, order, lock)).await;
        (name, answer)
    };
    let send_all = |orders: Vec<_>| join_all(orders.into_iter().map(send_one));
    // Write the planned calls to the operation's status first, and only then send them.
    let record = plan.status().clone();
    let into_orders = |written: &_| plan.recorded(written);
    Box::pin(request(context, facts, record, into_orders, send_all)).await
}

/// Runs the checks before a batch in order: the gates, the storage, the preflight and the snapshot.
/// Returns the report of the first check that stops the batch, or `None` if the tasks may start.
///
/// After the last batch, `tasks` is empty, and the rollout waits only for storage.
async fn check_before_batch(
    context: &Context,
    facts: &OperationFacts,
    tasks: &[Task],
) -> Result<Option<Report>, kube::Error> {
    let preflight = || Box::pin(preflight::check(context, facts, tasks));
    // If the status has findings, run the preflight before the gates. Otherwise a closed
    // maintenance window would hide the findings.
    if !facts.status().findings.is_empty()
        && let Some(report) = preflight().await
    {
        return Ok(Some(report));
    }
    if !tasks.is_empty()
        && Kind::of(&facts.operation.spec).start != Start::AtOnce
        && let Some(wait) = rollout_wait(context, facts, tasks).await
    {
        return Ok(Some(halted(facts, Halt::Wait(wait), &context.settings)));
    }
    // A repeated image pull skips the remaining checks, which run once the pull has succeeded.
    // Taking a snapshot for each attempt would push the older snapshots out of the store.
    if !tasks.is_empty() && tasks.iter().all(|task| pull::awaits_retry(&task.entry)) {
        return Ok(None);
    }
    if let Some(report) = super::storage::await_storage(context, facts, tasks).await {
        return Ok(Some(report));
    }
    if let Some(report) = preflight().await {
        return Ok(Some(report));
    }
    super::backup::await_snapshot(context, facts).await
}

/// Returns what a rollout must wait for before it starts these tasks: a maintenance window, a
/// health check, an API server, or an older rollout.
async fn rollout_wait(context: &Context, facts: &OperationFacts, tasks: &[Task]) -> Option<Wait> {
    let runner = context.runner(&facts.operation);
    runner.gate_for(facts, tasks).await.or_else(|| {
        let operations = context.store.all();
        let complete = operations
            .iter()
            .filter(|operation| operation.is_complete())
            .map(|operation| operation.object());
        older_rollout(facts, complete)
    })
}

/// Returns a wait if these tasks would disrupt a control plane while another control plane must
/// still prove healthy with a configuration change [one-control-plane-at-a-time].
async fn wait_for_other_control_plane(
    context: &Context,
    facts: &OperationFacts,
    tasks: &[Task],
) -> Result<Option<Wait>, kube::Error> {
    let Some(task) = pending_control_plane_task(&facts.operation, tasks) else {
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
        live.iter().flatten().map(Parsed::object),
    ))
}

/// Whether the operation installs Cilium for the first time. It then skips the checks before a
/// batch, because a cluster without a pod network cannot wait for a maintenance window, a health
/// check or a snapshot.
fn installs_cilium(facts: &OperationFacts) -> bool {
    let status = facts
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.status.as_ref());
    matches!(
        Request::of(&facts.operation.spec),
        Request::CiliumUpgrade(_)
    ) && status.is_some_and(|status| status.cilium_version.is_none())
}

/// The result of acquiring the disruption lock: the lock, `None` if no task requires it, or the
/// reason why the tasks that require it cannot run.
type LockResult = Result<Option<Fence>, Halt>;

/// Acquires the disruption lock if a task requires it. An operation on a single machine first takes
/// over the lock from a deleted reboot of that machine.
async fn acquire_lock(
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
        .and_then(|node| node.machine.as_ref())
    {
        context
            .services
            .locks
            .take_over(machine, &purpose(operation))
            .await;
    }
    Ok(Some(runner.lock().await?))
}

/// Runs the steps of all tasks concurrently. Once a step is ready to send a call, the other steps
/// have [`SLOW_STEP_TIMEOUT`] to finish. A step that takes longer is dropped, and runs again in a
/// later reconcile. A task with an entry in `waits` only reports that wait.
async fn run_steps(
    context: &Context,
    operation: &TalosOperation,
    tasks: Vec<Task>,
    waits: &BTreeMap<String, Wait>,
    lock: &LockResult,
) -> anyhow::Result<Vec<Progress<Fresh>>> {
    let step = |mut task: Task| async move {
        if let Some(wait) = waits.get(&task.entry.name) {
            return Ok(task.halted(Halt::Wait(wait.clone())));
        }
        let lock = match lock {
            Err(halt) if task.lock() == Lock::Required => return Ok(task.halted(halt.clone())),
            lock => lock.as_ref().ok().and_then(Option::as_ref),
        };
        let result = Box::pin(context.runner(operation).step(&mut task, lock)).await;
        let progress = task.progress_from_result(result)?;
        if let State::Moved(address) = progress.state {
            write_machine(
                context,
                &task.machine,
                with_new_address(&task.machine, address),
            )
            .await;
        }
        anyhow::Ok(progress)
    };
    let mut running: FuturesUnordered<_> = tasks.into_iter().map(step).collect();
    let mut finished = Vec::new();
    let mut deadline = None;
    loop {
        let ended = match deadline {
            Some(deadline) => timeout_at(deadline, running.next()).await.ok().flatten(),
            None => running.next().await,
        };
        let Some(progress) = ended.transpose()? else {
            return Ok(finished);
        };
        if matches!(progress.state, State::Requests(..)) {
            deadline.get_or_insert_with(|| Instant::now() + SLOW_STEP_TIMEOUT);
        }
        finished.push(progress);
    }
}

/// Cleans up after a deleted operation. Removes the condition `Removal` from its machines, and
/// uncordons each Node whose machine is not being stopped or used by another operation.
pub async fn clean_up_deleted(context: &Context, operation: &TalosOperation) {
    for name in worked_on(operation).unwrap_or_default() {
        // This cleanup is never retried. If the API server fails, use the cached machine, because
        // acting on an older version is better than leaving the Node cordoned.
        let found = match context.machines_live.get_opt(&name).await {
            Ok(live) => live,
            Err(_) => context
                .machines
                .get(&name)
                .map(|cached| Parsed::clone(&*cached)),
        };
        let Some(machine) = found.and_then(Parsed::into_complete) else {
            continue;
        };
        let entry = operation
            .entries()
            .iter()
            .find(|entry| entry.name == name && entry.phase == MachineOperationPhase::InProgress);
        // A machine keeps running if no call to it is recorded, or if the operation is not stopping
        // or removing any machine (`Transition::cluster`).
        let keeps_running =
            entry.is_some_and(|entry| entry.recorded_at.is_none() || operation.cluster().is_none());
        if keeps_running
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
        if let Some(changed) = without_removal_condition(&machine, operation) {
            write_machine(context, &machine, changed).await;
        }
    }
}
