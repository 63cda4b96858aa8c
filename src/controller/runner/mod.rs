//! Makes one step of a task (`ichor_core::operations::steps`): serves its reads, and carries out its action. It knows no step. The owner of
//! the task stores the progress, and sends an order after its record is stored.

mod actions;
mod look;
mod objects;
mod reader;
mod send;
mod volumes;

pub use look::address;
pub use send::send;

use crate::access::store::Packed;
use crate::access::{Fresh, Managed, Nodes, ReadError};
use crate::controller::lock::Purpose;
use crate::controller::services::Services;
use crate::controller::sources::SourceReader;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::operations::OperationFacts;
use ichor_core::operations::steps::{Progress, StepError, Task, Wait, decide, window};
use ichor_crds::EtcdRestore;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use kube::ResourceExt;
use reader::StepReader;
use std::time::Duration;

/// Time for which a failed health check is not repeated.
const CHECKED: Duration = Duration::from_secs(5);

/// Works on the machines of one cluster for one request.
pub struct Runner<'a> {
    services: &'a Services,
    sources: &'a SourceReader,
    cluster: &'a str,
    holder: Purpose,
}

impl<'a> Runner<'a> {
    /// `holder` is the request, which holds the disruption lock.
    pub fn new(
        services: &'a Services,
        sources: &'a SourceReader,
        cluster: &'a str,
        holder: Purpose,
    ) -> Self {
        Self {
            services,
            sources,
            cluster,
            holder,
        }
    }

    /// Reads and decides about the current step, and carries out what needs no record. The caller acquires the `lock` if the step requires it.
    pub async fn step(
        &self,
        task: &mut Task,
        lock: Option<&Fence>,
    ) -> Result<Progress<Fresh>, StepError> {
        let action = decide(task, &StepReader { runner: self, lock }).await?;
        Box::pin(self.carry_out(task, action, lock)).await
    }

    /// Returns what a rollout waits for before it starts its next machines: a maintenance window, or a health check.
    async fn gate(&self, facts: &OperationFacts) -> Option<Wait> {
        let cluster = facts.cluster.as_ref()?;
        let failed = &self.services.failed_checks;
        let windows = window::binding(cluster, &facts.operation.spec);
        let closed = || window::closed(windows, clock::now());
        if closed().is_some() || cluster.spec.health_checks.is_empty() {
            return closed();
        }
        let (uid, generation) = (
            cluster.uid().unwrap_or_default(),
            cluster.metadata.generation,
        );
        if let Some((at, of, wait)) = failed.get(&uid)
            && of == generation
            && clock::monotonic() < at + CHECKED.min(self.services.recheck)
        {
            return Some(wait);
        }
        let Some(wait) = Box::pin(self.services.machines.failed_check(cluster)).await else {
            failed.forget(&uid);
            return closed();
        };
        failed.set(uid, (clock::monotonic(), generation, wait.clone()));
        Some(wait)
    }

    /// Returns what an operation waits for before it starts these tasks: a window, a health check, or an API server [ask-the-api-server].
    pub async fn gate_for(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Wait> {
        if let Some(wait) = self.gate(facts).await {
            return Some(wait);
        }
        // A control plane is alone in its batch.
        let task = tasks.iter().find(|it| it.needs_kubernetes())?;
        self.outage(task).await
    }

    /// Returns the API server or the endpoint that must work before this task begins.
    async fn outage(&self, task: &Task) -> Option<Wait> {
        let machines = &self.services.machines;
        // If the secrets cannot be read, the first step reports that.
        let cluster = machines.visited(self.cluster).await.ok()?;
        let problem = machines.outage_beside(&cluster, &task.machine).await?;
        let text = format!(
            "{problem}. No healthy machine is changed until it works, except by a reboot with --no-drain"
        );
        Some(Wait::new(KUBERNETES_UNAVAILABLE, text))
    }

    /// Acquires the disruption lock of the cluster, or keeps it.
    pub async fn lock(&self) -> Result<Fence, ReadError> {
        let locks = &self.services.locks;
        Ok(locks
            .acquire_disruptive_lock(self.cluster, &self.holder)
            .await?)
    }

    /// Keeps the lock while a machine is away, also after another process became the leader [hold-lock-until-gone]. If the lock is not available,
    /// the record alone blocks other requests.
    pub async fn keep_lock(&self) {
        let is_held = self.services.locks.holds(self.cluster, &self.holder);
        if !is_held && let Err(error) = self.lock().await {
            tracing::debug!(
                ?error,
                "the disruption lock could not be acquired for a recorded request"
            );
        }
    }

    async fn managed(&self) -> Result<Managed, StepError> {
        Ok(self.services.machines.managed(self.cluster).await?)
    }

    /// Returns the cluster with secrets that may be some seconds old.
    async fn visited(&self) -> Result<Managed, StepError> {
        Ok(self.services.machines.visited(self.cluster).await?)
    }

    /// Returns an administrator's access to the cluster. With the disruption lock, it can change objects.
    async fn kubernetes(&self, lock: Option<&Fence>) -> Result<Nodes, StepError> {
        Ok(self
            .services
            .machines
            .administrator(self.cluster, lock)
            .await?)
    }

    /// Returns the copy of the snapshot that this restore keeps.
    async fn verified_snapshot(&self, restore: &EtcdRestore) -> Result<Packed, StepError> {
        let cluster = self.visited().await?;
        let copy = self
            .services
            .snapshots
            .copy(&self.holder.uid, restore, &cluster)
            .await;
        copy.map_err(StepError::Fail)
    }
}
