//! The [`Executor`] trait: the reads, writes and calls of an operation's reconcile.

use crate::Recorded;
use crate::machines::change::proofs::Proofs;
use crate::operations::steps::{Progress, StepError, Task, Wait};
use crate::operations::{Halt, OperationFacts, Report, Settings};
use crate::talos::calls::{Answer, Order};
use async_trait::async_trait;
use ichor_crds::{TalosMachine, TalosOperation, TalosOperationStatus};
use k8s_openapi::jiff::Timestamp;

/// Reads and writes objects, and runs the steps of machines.
#[async_trait]
pub trait Executor: Sync {
    /// The proof that a machine was just read. It holds the connection for a call.
    type Fresh: Send;
    /// The disruption lock of a cluster.
    type Lock: Send + Sync;

    /// Returns the intervals and timeouts.
    fn settings(&self) -> &Settings;

    /// Reads the wall clock.
    fn now(&self) -> Timestamp;

    /// Returns the parts of changes that have worked on a machine of the operation's cluster.
    fn proofs(&self, facts: &OperationFacts) -> Proofs;

    /// Returns what a rollout must wait for before it starts these tasks: a machine that keeps
    /// restarting, a maintenance window, a health check, an API server, or an older rollout.
    async fn rollout_wait(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Wait>;

    /// Returns the report of a rollout that waits for Longhorn or Rook.
    async fn await_storage(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Report>;

    /// Runs the preflight checks, and returns a report if they hold these tasks.
    async fn preflight(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Report>;

    /// Returns the report of an operation that waits for its snapshot of etcd.
    async fn await_snapshot(&self, facts: &OperationFacts) -> anyhow::Result<Option<Report>>;

    /// Reads the control planes other than that of `task` from the API server.
    async fn other_control_planes(
        &self,
        facts: &OperationFacts,
        task: &Task,
    ) -> anyhow::Result<Vec<TalosMachine>>;

    /// Returns the pause that stops a wipe now, as the API server has it.
    async fn late_pause(&self, facts: &OperationFacts) -> anyhow::Result<Option<Halt>>;

    /// Acquires the disruption lock, or keeps it.
    async fn lock(&self, operation: &TalosOperation) -> Result<Self::Lock, StepError>;

    /// Tries to hold the disruption lock while a machine is down.
    async fn keep_lock(&self, operation: &TalosOperation);

    /// Runs the current step of each task. A step that takes too long has no progress in the result.
    async fn run_steps(
        &self,
        facts: &OperationFacts,
        tasks: Vec<Task>,
        lock: Option<&Self::Lock>,
    ) -> anyhow::Result<Vec<Progress<Self::Fresh>>>;

    /// Makes the next step of a cluster's shutdown, which has its own state machine.
    async fn shut_down(&self, facts: &mut OperationFacts) -> anyhow::Result<Report>;

    /// Stores a status. Fails if the operation has changed since it was read.
    async fn store_status(
        &self,
        facts: &mut OperationFacts,
        status: TalosOperationStatus,
    ) -> anyhow::Result<()>;

    /// Removes a person's request for a retry. Fails if the operation has changed since it was read.
    async fn remove_retry(&self, facts: &mut OperationFacts) -> anyhow::Result<()>;

    /// Stores a status with the records of calls, and returns the stored operation. Fails if the
    /// operation has changed since it was read, so that only one process can send the calls.
    async fn store_record(
        &self,
        operation: &TalosOperation,
        record: TalosOperationStatus,
    ) -> anyhow::Result<TalosOperation>;

    /// Sends recorded calls at the same time, and returns the responses by the name of each machine.
    async fn send(
        &self,
        orders: Vec<(String, Recorded<Order<Self::Fresh>>)>,
        lock: Option<&Self::Lock>,
    ) -> Vec<(String, Answer)>;

    /// Stores the responses to recorded calls. If that fails, the records remain.
    async fn store_answers(
        &self,
        facts: &mut OperationFacts,
        recorded: TalosOperation,
        answers: Vec<(String, Answer)>,
    );
}
