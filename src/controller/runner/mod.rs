//! Runs one step of a task, which is the work of an operation on one machine. The runner serves the
//! step's reads, and carries out its action.
//!
//! The steps are in `ichor_core::operations::steps`, and the runner knows none of them. The caller
//! stores the progress of the task. If a step orders a call to a machine, the caller first records
//! the call in the operation's status, and then uses [`send()`].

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
use crate::controller::services::{FailedCheck, Services};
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

/// How long a failed health check is cached before the check runs again.
const FAILED_CHECK_TTL: Duration = Duration::from_secs(5);

/// Works on the machines of one cluster for one request.
pub struct Runner<'a> {
    services: &'a Services,
    sources: &'a SourceReader,
    cluster: &'a str,
    holder: Purpose,
}

impl<'a> Runner<'a> {
    /// Creates a runner for the request `holder`, in whose name it acquires the disruption lock.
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

    /// Decides the task's current step and carries out its action. A call that must be recorded
    /// first is not sent, but returned in the progress. If the step requires the disruption lock,
    /// the caller must acquire it and pass it as `lock`.
    pub async fn step(
        &self,
        task: &mut Task,
        lock: Option<&Fence>,
    ) -> Result<Progress<Fresh>, StepError> {
        let action = decide(task, &StepReader { runner: self, lock }).await?;
        Box::pin(self.carry_out(task, action, lock)).await
    }

    /// Returns the closed maintenance window or the failed health check that keeps a rollout from
    /// starting its next machines.
    async fn window_or_health_wait(&self, facts: &OperationFacts) -> Option<Wait> {
        let cluster = facts.cluster.as_ref()?;
        let failed_checks = &self.services.failed_checks;
        let windows = window::applicable(cluster, &facts.operation.spec);
        let closed_window = || window::wait_if_closed(windows, clock::now());
        if closed_window().is_some() || cluster.spec.health_checks.is_empty() {
            return closed_window();
        }
        let uid = cluster.uid().unwrap_or_default();
        let generation = cluster.metadata.generation;
        if let Some(cached) = failed_checks.get(&uid)
            && cached.generation == generation
            && clock::monotonic() < cached.checked_at + FAILED_CHECK_TTL.min(self.services.recheck)
        {
            return Some(cached.wait);
        }
        let Some(wait) = Box::pin(self.services.machines.failed_check(cluster)).await else {
            failed_checks.forget(&uid);
            // The window may have closed while the health checks ran.
            return closed_window();
        };
        let failed = FailedCheck {
            checked_at: clock::monotonic(),
            generation,
            wait: wait.clone(),
        };
        failed_checks.set(uid, failed);
        Some(wait)
    }

    /// Returns what an operation must wait for before it starts these tasks: a maintenance window,
    /// a health check, or an API server that is down [ask-the-api-server].
    pub async fn gate_for(&self, facts: &OperationFacts, tasks: &[Task]) -> Option<Wait> {
        if let Some(wait) = self.window_or_health_wait(facts).await {
            return Some(wait);
        }
        // Checking one task is enough. The result is the same for all workers, and a control plane
        // is alone in its batch.
        let task = tasks.iter().find(|task| task.needs_kubernetes())?;
        self.outage(task).await
    }

    /// Returns a wait if the cluster's endpoint or an API server that this task relies on is down.
    async fn outage(&self, task: &Task) -> Option<Wait> {
        let machines = &self.services.machines;
        // If the secrets cannot be read, do not wait here. The task's first step reports the error.
        let cluster = machines.visited(self.cluster).await.ok()?;
        let problem = machines
            .outage_before_disruption(&cluster, &task.machine)
            .await?;
        let text = format!(
            "{problem}. No healthy machine is changed until it works, except by a reboot with --no-drain"
        );
        Some(Wait::new(KUBERNETES_UNAVAILABLE, text))
    }

    /// Acquires the cluster's disruption lock, or keeps the lock if this request already holds it.
    pub async fn lock(&self) -> Result<Fence, ReadError> {
        let locks = &self.services.locks;
        Ok(locks
            .acquire_disruptive_lock(self.cluster, &self.holder)
            .await?)
    }

    /// Tries to hold the disruption lock while a machine is down, even after a change of leader
    /// [hold-lock-until-gone]. A failure is only logged, because the recorded call in the status
    /// also blocks other requests.
    pub async fn keep_lock(&self) {
        let is_held = self.services.locks.holds(self.cluster, &self.holder);
        if !is_held && let Err(error) = self.lock().await {
            tracing::debug!(
                ?error,
                "the disruption lock could not be acquired for a recorded request"
            );
        }
    }

    /// Returns the cluster with its current secrets.
    async fn managed(&self) -> Result<Managed, StepError> {
        Ok(self.services.machines.managed(self.cluster).await?)
    }

    /// Returns the cluster with secrets that may be some seconds old.
    async fn visited(&self) -> Result<Managed, StepError> {
        Ok(self.services.machines.visited(self.cluster).await?)
    }

    /// Returns admin access to the cluster's Kubernetes API. Changing objects requires `lock`.
    async fn kubernetes(&self, lock: Option<&Fence>) -> Result<Nodes, StepError> {
        Ok(self
            .services
            .machines
            .administrator(self.cluster, lock)
            .await?)
    }

    /// Returns this restore's local copy of the snapshot. The first call makes and verifies the
    /// copy.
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
