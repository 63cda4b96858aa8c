//! Implements [`Executor`], through which the operation reconciler in `ichor_core` reads and writes
//! objects, and runs the steps of machines.

use super::context::{Context, purpose};
use super::{backup, execute, look, preflight, shutdown, storage};
use crate::access::Fresh;
use crate::controller::runner::send;
use crate::controller::taints;
use crate::kit::{Key, status};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use async_trait::async_trait;
use futures::StreamExt as _;
use futures::future::{join_all, try_join_all};
use futures::stream::FuturesUnordered;
use ichor_core::Recorded;
use ichor_core::machines::change::proofs::Proofs;
use ichor_core::operation_reconciler::Executor;
use ichor_core::operations::queue::older_rollout;
use ichor_core::operations::steps::{Progress, State, StepError, Task, Wait};
use ichor_core::operations::{
    Halt, Kind, OperationFacts, Report, Settings, answered, wait_for_restarts, with_new_address,
};
use ichor_core::talos::calls::{Answer, Order};
use ichor_crds::{TalosMachine, TalosOperation, TalosOperationStatus};
use jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a step that is ready to send its call waits for the other steps of the batch. A call is
/// only sent if its machine was read a few seconds ago. Without this limit, one step that hangs
/// would make all those readings too old.
const SLOW_STEP_TIMEOUT: Duration = Duration::from_secs(2);

#[async_trait]
impl Executor for Context {
    type Fresh = Fresh;
    type Lock = Fence;

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn now(&self) -> Timestamp {
        clock::now()
    }

    fn proofs(&self, facts: &OperationFacts) -> Proofs {
        let cluster = &facts.operation.spec.cluster_ref.name;
        self.services.machine_memory.proofs(cluster)
    }

    async fn rollout_wait(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Wait> {
        // This comes first, so that a closed maintenance window does not hide it.
        let cluster = facts.operation.spec.cluster_ref.name.clone();
        let machines = self.machines.find(&Key::Cluster(cluster));
        if let Some(wait) = wait_for_restarts(facts, machines.iter().map(|stored| stored.object()))
        {
            return Some(wait);
        }
        let runner = self.runner(&facts.operation);
        runner.gate_for(facts, tasks).await.or_else(|| {
            let operations = self.store.all();
            let complete = operations
                .iter()
                .filter(|operation| operation.is_complete())
                .map(|operation| operation.object());
            older_rollout(facts, complete)
        })
    }

    async fn await_storage(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Report> {
        storage::await_storage(self, facts, tasks).await
    }

    async fn preflight(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Report> {
        preflight::check(self, facts, tasks).await
    }

    async fn await_snapshot(&self, facts: &OperationFacts) -> anyhow::Result<Option<Report>> {
        Ok(backup::await_snapshot(self, facts).await?)
    }

    async fn other_control_planes(
        &self,
        facts: &OperationFacts,
        task: &Task,
    ) -> anyhow::Result<Vec<TalosMachine>> {
        let cluster = facts.operation.spec.cluster_ref.name.clone();
        let mut others = self.machines.find(&Key::ControlPlane(cluster));
        others.retain(|other| other.metadata.name != task.machine.metadata.name);
        let names: Vec<String> = others.iter().map(|other| other.name_any()).collect();
        let reads = names.iter().map(|name| self.machines_live.get_opt(name));
        let live = try_join_all(reads).await?;
        Ok(live
            .iter()
            .flatten()
            .map(|other| other.object().clone())
            .collect())
    }

    async fn late_pause(&self, facts: &OperationFacts) -> anyhow::Result<Option<Halt>> {
        Ok(look::late_pause(self, facts).await?)
    }

    /// An operation on a single machine first takes over the lock from a deleted reboot of that
    /// machine.
    async fn lock(&self, operation: &TalosOperation) -> Result<Fence, StepError> {
        if let Some(machine) = Kind::of(&operation.spec)
            .node()
            .and_then(|node| node.machine.as_ref())
        {
            let locks = &self.services.locks;
            locks.take_over(machine, &purpose(operation)).await;
        }
        Ok(self.runner(operation).lock().await?)
    }

    async fn keep_lock(&self, operation: &TalosOperation) {
        self.runner(operation).keep_lock().await;
    }

    /// The steps run concurrently. Once a step is ready to send a call, the other steps have
    /// [`SLOW_STEP_TIMEOUT`] to finish.
    async fn run_steps(
        &self,
        facts: &OperationFacts,
        tasks: Vec<Task>,
        lock: Option<&Fence>,
    ) -> anyhow::Result<Vec<Progress<Fresh>>> {
        taints::await_first_attempt(&self.services, facts, &tasks).await;
        let step = |mut task: Task| async move {
            let result = Box::pin(self.runner(&facts.operation).step(&mut task, lock)).await;
            let progress = task.progress_from_result(result)?;
            if let State::Moved(address) = progress.state {
                let moved = with_new_address(&task.machine, address);
                execute::write_machine(self, &task.machine, moved).await;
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

    async fn shut_down(&self, facts: &mut OperationFacts) -> anyhow::Result<Report> {
        shutdown::step(self, facts).await
    }

    async fn store_status(
        &self,
        facts: &mut OperationFacts,
        status: TalosOperationStatus,
    ) -> anyhow::Result<()> {
        let new = status::put(&self.operations, &facts.operation, status).await?;
        execute::publish(self, facts, new).await;
        Ok(())
    }

    async fn remove_retry(&self, facts: &mut OperationFacts) -> anyhow::Result<()> {
        Ok(execute::remove_retry(self, facts).await?)
    }

    async fn store_record(
        &self,
        operation: &TalosOperation,
        record: TalosOperationStatus,
    ) -> anyhow::Result<TalosOperation> {
        Ok(status::put(&self.operations, operation, record).await?)
    }

    async fn send(
        &self,
        orders: Vec<(String, Recorded<Order<Fresh>>)>,
        lock: Option<&Fence>,
    ) -> Vec<(String, Answer)> {
        let calls = orders.into_iter().map(|(name, order)| async move {
            let answer = Box::pin(send(&self.services, &name, order, lock)).await;
            (name, answer)
        });
        join_all(calls).await
    }

    async fn store_answers(
        &self,
        facts: &mut OperationFacts,
        recorded: TalosOperation,
        answers: Vec<(String, Answer)>,
    ) {
        let amended = |latest: &TalosOperation| answered(latest, &recorded, &answers, clock::now());
        let written = status::amend(&self.operations, &recorded, amended).await;
        execute::publish(self, facts, written.unwrap_or(recorded)).await;
    }
}
