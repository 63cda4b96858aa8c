//! Connects the reconciler of operations to the world of the simulation. Before each request, other
//! reconciles may run.

use super::api_server::OpenRecord;
use super::operations::{Connection, LIMITS};
use super::scenario::Fault;
use super::schedule::let_others_run;
use super::world::World;
use crate::cluster::disruption::Transition as _;
use crate::machines::change::proofs::Proofs;
use crate::operation_reconciler::{self, Executor};
use crate::operations::steps::{Progress, StepError, Task, Wait};
use crate::operations::{Halt, OperationFacts, Report, Settings, answered, is_over, needs_lock};
use crate::talos::calls::{Answer, Order};
use crate::{MachineExt as _, Recorded};
use async_trait::async_trait;
use ichor_crds::conditions::machine::CLUSTER_LOCK_HELD;
use ichor_crds::{TalosMachine, TalosOperation, TalosOperationStatus};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::sync::{Mutex, MutexGuard};

/// Reconciles the cluster, and then each unfinished operation.
pub async fn operate(shared: &Mutex<&mut World>) {
    let operator = Operator { shared };
    operator.world().reconcile_cluster();
    let names: Vec<String> = {
        let world = operator.world();
        let open = world.operations.iter().filter(|it| !is_over(it));
        open.map(TalosOperation::name_any).collect()
    };
    for name in names {
        let Some(mut facts) = operator.request().await.operation_facts(&name) else {
            continue;
        };
        let result = operation_reconciler::reconcile(&operator, &mut facts).await;
        let mut world = operator.world();
        if let Err(error) = result {
            world.note(&format!("the reconcile of {name} fails: {error}"));
        }
        if !needs_lock(&facts.operation) {
            world.lock.take_if(|holder| *holder == name);
        }
    }
}

struct Operator<'a, 'w> {
    shared: &'a Mutex<&'w mut World>,
}

impl<'a, 'w> Operator<'a, 'w> {
    fn world(&self) -> MutexGuard<'a, &'w mut World> {
        self.shared.lock().expect("no earlier panic")
    }

    async fn request(&self) -> MutexGuard<'a, &'w mut World> {
        let_others_run().await;
        self.world()
    }
}

#[async_trait]
impl Executor for Operator<'_, '_> {
    type Fresh = Connection;
    type Lock = ();

    fn settings(&self) -> &Settings {
        &LIMITS
    }

    fn now(&self) -> Timestamp {
        self.world().now()
    }

    fn proofs(&self, _: &OperationFacts) -> Proofs {
        self.world().memory.proofs("prod")
    }

    async fn rollout_wait(&self, _: &OperationFacts, _: &[Task]) -> Option<Wait> {
        None
    }

    async fn await_storage(&self, _: &OperationFacts, _: &[Task]) -> Option<Report> {
        None
    }

    async fn preflight(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Report> {
        self.request().await.preflight(facts, tasks)
    }

    async fn await_snapshot(&self, _: &OperationFacts) -> anyhow::Result<Option<Report>> {
        Ok(None)
    }

    async fn other_control_planes(
        &self,
        _: &OperationFacts,
        task: &Task,
    ) -> anyhow::Result<Vec<TalosMachine>> {
        let world = self.request().await;
        let others = world.objects().filter(|other| {
            world.looks_beside && other.is_control_plane() && other.name_any() != task.entry.name
        });
        Ok(others.cloned().collect())
    }

    async fn late_pause(&self, _: &OperationFacts) -> anyhow::Result<Option<Halt>> {
        Ok(None)
    }

    async fn lock(&self, operation: &TalosOperation) -> Result<(), StepError> {
        let mut world = self.request().await;
        let name = operation.name_any();
        let mut others = world.operations.iter().filter(|it| it.name_any() != name);
        if others.any(|other| other.cluster().is_some())
            || *world.lock.get_or_insert(name.clone()) != name
        {
            return Err(StepError::wait(CLUSTER_LOCK_HELD, "the lock is held"));
        }
        Ok(())
    }

    async fn keep_lock(&self, operation: &TalosOperation) {
        self.world().lock.get_or_insert(operation.name_any());
    }

    async fn run_steps(
        &self,
        _: &OperationFacts,
        tasks: Vec<Task>,
        _: Option<&()>,
    ) -> anyhow::Result<Vec<Progress<Connection>>> {
        let world = self.request().await;
        Ok(tasks.iter().map(|task| world.step(task)).collect())
    }

    async fn shut_down(&self, _: &mut OperationFacts) -> anyhow::Result<Report> {
        panic!("a power cut stands for a shutdown")
    }

    async fn store_status(
        &self,
        facts: &mut OperationFacts,
        status: TalosOperationStatus,
    ) -> anyhow::Result<()> {
        let mut world = self.request().await;
        facts.operation = world.write_operation(&facts.operation, status)?;
        Ok(())
    }

    async fn remove_retry(&self, _: &mut OperationFacts) -> anyhow::Result<()> {
        panic!("nobody resumes an operation")
    }

    async fn store_record(
        &self,
        operation: &TalosOperation,
        record: TalosOperationStatus,
    ) -> anyhow::Result<TalosOperation> {
        let mut world = self.request().await;
        let recorded = world.write_operation(operation, record)?;
        world.open_call = Some(OpenRecord::Unsent);
        Ok(recorded)
    }

    async fn send(
        &self,
        orders: Vec<(String, Recorded<Order<Connection>>)>,
        _: Option<&()>,
    ) -> Vec<(String, Answer)> {
        let mut world = self.request().await;
        world.open_call = Some(OpenRecord::Sent);
        let calls = orders.into_iter();
        calls
            .map(|(name, order)| (name, world.call(order.into_order())))
            .collect()
    }

    async fn store_answers(
        &self,
        facts: &mut OperationFacts,
        recorded: TalosOperation,
        answers: Vec<(String, Answer)>,
    ) {
        let mut world = self.request().await;
        world.open_call = None;
        let status = answered(&recorded, &recorded, &answers, world.now()).expect("its record");
        facts.operation = world.write_operation(&recorded, status).unwrap_or(recorded);
    }
}

impl World {
    fn write_operation(
        &mut self,
        read: &TalosOperation,
        status: TalosOperationStatus,
    ) -> anyhow::Result<TalosOperation> {
        if read.status.as_ref() == Some(&status) {
            return Ok(read.clone());
        }
        anyhow::ensure!(!self.fault(Fault::OperationNotStored, 60), "no API server");
        let is_late = self.fault(Fault::StaleOperation, 15);
        self.stale_operations = is_late.then(|| self.operations.clone());
        let stored = self
            .operations
            .iter_mut()
            .find(|stored| stored.metadata.resource_version == read.metadata.resource_version);
        let stored = stored.ok_or_else(|| anyhow::anyhow!("a conflict"))?;
        self.revision += 1;
        stored.metadata.resource_version = Some(self.revision.to_string());
        stored.status = Some(status);
        let written = stored.clone();
        self.trace("operation", &written);
        Ok(written)
    }
}
