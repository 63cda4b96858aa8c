//! Advances an operation by one step for each machine that it is working on.

use super::{Executor, record_and_send};
use crate::operations::beside::{awaited_change, pending_control_plane_task};
use crate::operations::preflight::needs_preflight;
use crate::operations::steps::{Lock, Progress, Task, delivery, pull};
use crate::operations::unproven::without_shared_parts;
use crate::operations::{
    Halt, Kind, OperationFacts, Plan, Report, Request, Start, Turn, conclude, halted, next,
};

/// Selects the machines, checks them, and runs their steps. Returns the report for the status.
pub(super) async fn step<E: Executor>(
    executor: &E,
    facts: &mut OperationFacts,
) -> anyhow::Result<Report> {
    let settings = executor.settings();
    let tasks = match next(facts, settings) {
        Turn::Report(report) => return Ok(*report),
        Turn::Continue(tasks) => {
            let (mut new, mut begun): (Vec<_>, Vec<_>) = tasks
                .into_iter()
                .partition(|task| needs_preflight(&facts.operation, task));
            match executor.preflight(facts, &new).await {
                // A machine that has asked for its change may wait for the stage of a held one.
                Some(report)
                    if new.is_empty()
                        || begun
                            .iter()
                            .all(|task| task.entry.delivery_request.is_some()) =>
                {
                    return Ok(report);
                }
                // The preflight blocks the new machines, so finish those that have begun first.
                Some(_) => {}
                None => begun.append(&mut new),
            }
            begun
        }
        Turn::Start(tasks) if installs_cilium(facts) => tasks,
        Turn::Start(tasks) => {
            let tasks = without_shared_parts(tasks, &executor.proofs(facts));
            if let Some(report) = check_before_batch(executor, facts, &tasks).await? {
                return Ok(report);
            }
            tasks
        }
    };
    // Another control plane may have yet to prove a change [one-control-plane-at-a-time].
    if let Some(task) = pending_control_plane_task(&facts.operation, &tasks) {
        let others = executor.other_control_planes(facts, task).await?;
        if let Some(wait) = awaited_change(task, &others, &executor.proofs(facts)) {
            return Ok(halted(facts, Halt::Wait(wait), settings));
        }
    }
    let (progress, lock) = run_under_lock(executor, facts, tasks).await?;
    facts.now = executor.now();
    let plan = match conclude(facts, progress, settings) {
        Plan::Report(report) => return Ok(*report),
        Plan::Request(plan) => plan,
    };
    if let Some(pause) = executor.late_pause(facts).await? {
        return Ok(halted(facts, pause, settings));
    }
    let record = plan.status().clone();
    let into_orders = |written: &_| plan.recorded(written);
    let send = |orders| executor.send(orders, lock.as_ref());
    record_and_send(executor, facts, record, into_orders, send).await
}

/// Runs the checks before a batch in order: the gates, the storage, the preflight and the snapshot.
/// Returns the report of the first check that stops the batch, or `None` if the tasks may start.
///
/// After the last batch, `tasks` is empty, and the rollout waits only for storage.
async fn check_before_batch(
    executor: &impl Executor,
    facts: &OperationFacts,
    tasks: &[Task],
) -> anyhow::Result<Option<Report>> {
    // If the status has findings, run the preflight before the gates. Otherwise a closed
    // maintenance window would hide the findings.
    if !facts.status().findings.is_empty()
        && let Some(report) = executor.preflight(facts, tasks).await
    {
        return Ok(Some(report));
    }
    if !tasks.is_empty()
        && Kind::of(&facts.operation.spec).start != Start::AtOnce
        && let Some(wait) = executor.rollout_wait(facts, tasks).await
    {
        return Ok(Some(halted(facts, Halt::Wait(wait), executor.settings())));
    }
    // A repeated image pull skips the remaining checks, which run once the pull has succeeded.
    // Taking a snapshot for each attempt would push the older snapshots out of the store.
    if !tasks.is_empty() && tasks.iter().all(|task| pull::awaits_retry(&task.entry)) {
        return Ok(None);
    }
    if let Some(report) = executor.await_storage(facts, tasks).await {
        return Ok(Some(report));
    }
    if let Some(report) = executor.preflight(facts, tasks).await {
        return Ok(Some(report));
    }
    executor.await_snapshot(facts).await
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

/// Acquires the disruption lock if a task requires it, and runs the steps. Without the lock, those
/// tasks only report why they wait.
async fn run_under_lock<E: Executor>(
    executor: &E,
    facts: &OperationFacts,
    mut tasks: Vec<Task>,
) -> anyhow::Result<(Vec<Progress<E::Fresh>>, Option<E::Lock>)> {
    delivery::limit_live_checks(&mut tasks);
    let mut progress = Vec::new();
    let mut lock = None;
    if tasks.iter().any(|task| task.lock() == Lock::Required) {
        match executor.lock(&facts.operation).await {
            Ok(acquired) => lock = Some(acquired),
            Err(error) => {
                let halt = error.into_halt()?;
                let blocked = tasks.extract_if(.., |task| task.lock() == Lock::Required);
                progress.extend(blocked.map(|task| task.halted(halt.clone())));
            }
        }
    } else if tasks.iter().any(|task| task.lock() == Lock::Kept) {
        executor.keep_lock(&facts.operation).await;
    }
    progress.extend(executor.run_steps(facts, tasks, lock.as_ref()).await?);
    Ok((progress, lock))
}
