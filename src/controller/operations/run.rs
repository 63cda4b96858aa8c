//! Makes one step for each machine on which an operation works.

use super::context::{Context, purpose};
use super::execute::{request, write_machine};
use crate::access::Fresh;
use crate::controller::runner::send;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use ichor_core::Parsed;
use ichor_core::cluster::disruption::Transition as _;
use ichor_core::node::calls::ReadFailure;
use ichor_core::operations::steps::{Job, Progress, State, Step, Visit, visit};
use ichor_core::operations::{
    Halt, Kind, Plan, Report, Request, Snapshot, Start, Turn, conclude, halted, may_act_on, moved,
    next, without_removal, worked_on,
};
use ichor_crds::{MachineOperationPhase, TalosOperation};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Time for which a request waits for the other machines of its batch. Its reading would be too old if it waited for one that hangs.
const PATIENCE: Duration = Duration::from_secs(2);

/// Reads the machines, decides, and carries out what was decided.
pub async fn step(context: &Context, snapshot: &mut Snapshot) -> anyhow::Result<Report> {
    let settings = &context.settings;
    let jobs = match next(snapshot, settings) {
        Turn::Report(report) => return Ok(*report),
        Turn::Continue(jobs) => jobs,
        Turn::Start(jobs) if installs_cilium(snapshot) => jobs,
        Turn::Start(jobs) => match Box::pin(before_batch(context, snapshot, &jobs)).await? {
            Some(report) => return Ok(report),
            None => jobs,
        },
    };
    let lock = lock(context, &snapshot.operation, &jobs).await?;
    let progress = steps(context, &snapshot.operation, jobs, &lock).await?;
    snapshot.now = clock::now();
    let plan = match conclude(snapshot, progress, settings) {
        Plan::Report(report) => return Ok(*report),
        Plan::Request(plan) => plan,
    };
    let lock = lock.as_ref().ok().and_then(Option::as_ref);
    let one = |(name, order): (String, _)| async move {
        let answer = Box::pin(send(&context.services, &name, order, lock)).await;
        (name, answer)
    };
    let send = |orders: Vec<_>| join_all(orders.into_iter().map(one));
    let (record, prove) = (plan.status().clone(), |written: &_| plan.recorded(written));
    Box::pin(request(context, snapshot, record, prove, send)).await
}

/// Returns what a rollout does instead of starting these jobs. Its end waits only for storage.
async fn before_batch(
    context: &Context,
    snapshot: &Snapshot,
    jobs: &[Job],
) -> Result<Option<Report>, kube::Error> {
    let runner = context.runner(&snapshot.operation);
    if !jobs.is_empty()
        && Kind::of(&snapshot.operation.spec).start != Start::AtOnce
        && let Some(wait) = runner.gate_for(snapshot.cluster.as_ref(), jobs).await
    {
        return Ok(Some(halted(snapshot, Halt::Wait(wait), &context.settings)));
    }
    if let Some(report) = super::storage::await_storage(context, snapshot, jobs).await {
        return Ok(Some(report));
    }
    super::backup::snapshot_first(context, snapshot).await
}

/// Whether an operation installs Cilium. A cluster without a pod network cannot wait for a window, a health check or a snapshot.
fn installs_cilium(snapshot: &Snapshot) -> bool {
    let status = snapshot.cluster.as_ref().and_then(|it| it.status.as_ref());
    matches!(
        Request::of(&snapshot.operation.spec),
        Request::CiliumUpgrade(_)
    ) && status.is_some_and(|it| it.cilium_version.is_none())
}

/// The disruption lock if a job needs it, or what these jobs wait for.
type Lock = Result<Option<Fence>, ReadFailure>;

async fn lock(context: &Context, operation: &TalosOperation, jobs: &[Job]) -> anyhow::Result<Lock> {
    let runner = context.runner(operation);
    if !jobs.iter().any(|job| visit(job).needs_lock()) {
        if jobs.iter().any(|job| visit(job) != Visit::Nothing) {
            runner.keep_lock().await;
        }
        return Ok(Ok(None));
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
    Ok(runner.try_lock().await?.map(Some))
}

/// Makes the steps at the same time. A step that has not ended when the requests of others are due is made again later.
async fn steps(
    context: &Context,
    operation: &TalosOperation,
    jobs: Vec<Job>,
    lock: &Lock,
) -> anyhow::Result<Vec<Progress<Fresh>>> {
    let step = |mut job: Job| async move {
        let lock = match lock {
            Err(failure) if visit(&job).needs_lock() => {
                return Ok(job.halted(failure.clone().into()));
            }
            lock => lock.as_ref().ok().and_then(Option::as_ref),
        };
        let runner = context.runner(operation);
        if job.requests_staged_reboot()
            && let Some(halt) = super::staged::outdated(context, &runner, &job).await?
        {
            return Ok(job.halted(halt));
        }
        let progress = Box::pin(runner.step(&mut job, lock)).await?;
        if let State::Moved(address) = progress.state {
            write_machine(context, &job.machine, moved(&job.machine, address)).await;
        }
        anyhow::Ok(progress)
    };
    let mut running: FuturesUnordered<_> = jobs.into_iter().map(step).collect();
    let (mut all, mut due) = (Vec::new(), None);
    loop {
        let ended = match due {
            Some(due) => timeout_at(due, running.next()).await.ok().flatten(),
            None => running.next().await,
        };
        let Some(progress) = ended.transpose()? else {
            return Ok(all);
        };
        if matches!(progress.state, State::Requests(_)) {
            due.get_or_insert_with(|| Instant::now() + PATIENCE);
        }
        all.push(progress);
    }
}

/// Cleans up after a deleted operation: removes the condition `Removal`, and takes back the cordons of machines that are not away.
pub async fn forget(context: &Context, operation: &TalosOperation) {
    for name in worked_on(operation).unwrap_or_default() {
        let found = context.machines_live.get_opt(&name).await.ok().flatten();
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
            let change = Box::pin(runner.clean_up(&machine, Step::Uncordon)).await;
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
