//! Makes one step of a job (`ichor_core::operations::steps`): reads the machine, decides, and changes its Kubernetes objects. The owner of the job stores
//! the progress, and sends an order after its record is stored.

mod cilium;
mod execute;
mod gather;
mod look;
mod restore;
mod rotation;
mod send;
mod volumes;

pub use look::address;
pub use send::send;

use crate::access::{Fresh, ReadError};
use crate::controller::lock::Purpose;
use crate::controller::services::Services;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::node::calls::ReadFailure;
use ichor_core::operations::steps::volumes::needs_recheck;
use ichor_core::operations::steps::{
    Action, Change, Halt, Job, Progress, Step, Wait, apis_checked, applied, cleaned, decide,
    prepared, pulled, window,
};
use ichor_crds::TalosCluster;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use kube::ResourceExt;
use std::time::Duration;

/// Time for which a failed health check is not repeated.
const CHECKED: Duration = Duration::from_secs(5);

/// Works on the machines of one cluster for one request.
pub struct Runner<'a> {
    services: &'a Services,
    cluster: &'a str,
    holder: Purpose,
}

impl<'a> Runner<'a> {
    /// `holder` is the request, which holds the disruption lock.
    pub fn new(services: &'a Services, cluster: &'a str, holder: Purpose) -> Self {
        Self {
            services,
            cluster,
            holder,
        }
    }

    /// Returns what a rollout waits for before it starts its next machines: a maintenance window, or a health check.
    async fn gate(&self, cluster: Option<&TalosCluster>) -> Option<Wait> {
        let (cluster, failed) = (cluster?, &self.services.failed_checks);
        let closed = || window::closed(&cluster.spec.maintenance_windows, clock::now());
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

    /// Returns what an operation waits for before it starts these jobs: a window, a health check, or an API server [ask-the-api-server].
    pub async fn gate_for(&self, cluster: Option<&TalosCluster>, jobs: &[Job]) -> Option<Wait> {
        if let Some(wait) = self.gate(cluster).await {
            return Some(wait);
        }
        // A control plane is alone in its batch.
        let job = jobs.iter().find(|it| it.needs_kubernetes())?;
        self.outage(job).await
    }

    /// Returns the API server or the endpoint that must work before this job begins.
    async fn outage(&self, job: &Job) -> Option<Wait> {
        let machines = &self.services.machines;
        // If the secrets cannot be read, the first step reports that.
        let cluster = machines.visited(self.cluster).await.ok()?;
        let problem = machines.outage_beside(&cluster, &job.machine).await?;
        Some(Wait {
            reason: KUBERNETES_UNAVAILABLE,
            message: format!(
                "{problem}. No healthy machine is changed until it works, except by a reboot with --no-drain"
            ),
        })
    }

    /// Acquires the disruption lock of the cluster, or keeps it.
    pub async fn lock(&self) -> Result<Fence, ReadError> {
        let locks = &self.services.locks;
        Ok(locks
            .acquire_disruptive_lock(self.cluster, &self.holder)
            .await?)
    }

    /// Does the same. The inner error says what the request waits for.
    pub async fn try_lock(&self) -> anyhow::Result<Result<Fence, ReadFailure>> {
        match self.lock().await {
            Ok(lock) => Ok(Ok(lock)),
            Err(ReadError::Machine(failure)) => Ok(Err(failure)),
            Err(ReadError::Transient(error)) => Err(error),
        }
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

    /// Reads what the current step needs, and decides about it. The caller acquires the `lock` if the visit needs it.
    async fn decide(&self, job: &mut Job, lock: Option<&Fence>) -> anyhow::Result<Action<Fresh>> {
        let reading = Box::pin(self.reading(job, lock)).await?;
        job.now = clock::now();
        let action = decide(job, reading);
        // A refusal, such as for the quorum, says more than the API server of a dead machine.
        if job.begins_alone()
            && !action.is_halt()
            && let Some(wait) = Box::pin(self.outage(job)).await
        {
            return Ok(Action::None(Box::new(job.halted(Halt::Wait(wait)))));
        }
        Ok(action)
    }

    /// Decides about the current step, and carries out what needs no record.
    pub async fn step(
        &self,
        job: &mut Job,
        lock: Option<&Fence>,
    ) -> anyhow::Result<Progress<Fresh>> {
        if needs_recheck(job)
            && let Some(waits) = Box::pin(self.recheck(job)).await
        {
            return Ok(waits);
        }
        match job.step() {
            Some(Step::Restore(step)) => return Box::pin(self.restore(job, step, lock)).await,
            Some(Step::Cilium(step)) => return Box::pin(self.cilium(job, step, lock)).await,
            Some(Step::Rotate(step)) => return Box::pin(self.rotate(job, step, lock)).await,
            _ => {}
        }
        Ok(match self.decide(job, lock).await? {
            Action::None(progress) => *progress,
            Action::Evacuate(wipe) => Box::pin(self.evacuate(job, &wipe, lock)).await,
            Action::Drain { node, boot } => {
                Box::pin(self.drain(job, &node, boot.as_deref(), lock)).await
            }
            Action::Pull {
                fresh,
                image,
                has_lifecycle,
                registration,
            } => {
                if let Err(halt) = Box::pin(self.register(job, registration.as_deref())).await {
                    return Ok(job.halted(halt));
                }
                let result = Box::pin(fresh.pull(&image, has_lifecycle)).await;
                job.now = clock::now();
                pulled(job, result)
            }
            Action::Prepare(fresh, images) => {
                prepared(job, Box::pin(fresh.pull_components(images)).await)
            }
            Action::CheckApis(release) => {
                let access = self.services.machines.administrator(self.cluster, None);
                let found = Box::pin(async { access.await?.removed_apis(release).await }).await;
                apis_checked(job, release, found.map_err(|it| it.to_string()))
            }
            Action::ApplyManifests(fresh) => {
                applied(job, Box::pin(self.apply_manifests(job, fresh, lock)).await)
            }
            Action::CleanUp(step) => {
                let change = Box::pin(self.clean_up(&job.machine, step)).await?;
                let is_deleted = step == Step::DeleteNode && change == Change::Done;
                let mut progress = cleaned(job, step, change);
                if is_deleted {
                    progress.entry.message = Box::pin(self.forget_in_longhorn(job)).await;
                }
                progress
            }
        })
    }
}
