//! Makes the steps for Cilium.

use super::Runner;
use crate::access::{AccessRefused, Fresh, ReadError};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::cilium::{Outcome, Request, job_name};
use ichor_core::operations::steps::{Cilium, Halt, Input, Job, Progress};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;

impl Runner<'_> {
    /// Makes one step.
    pub(super) async fn cilium(
        &self,
        job: &mut Job,
        step: Cilium,
        lock: Option<&Fence>,
    ) -> anyhow::Result<Progress<Fresh>> {
        let made = Box::pin(self.cilium_outcome(job, step, lock)).await;
        job.now = clock::now();
        match made {
            Ok(Ok(outcome)) => Ok(step.progress(job, outcome)),
            Ok(Err(refused)) => {
                Ok(job.halted(Halt::wait(KUBERNETES_UNAVAILABLE, refused.to_string())))
            }
            Err(ReadError::Machine(failure)) => Ok(job.halted(failure.into())),
            Err(ReadError::Transient(error)) => Err(error),
        }
    }

    async fn cilium_outcome(
        &self,
        job: &Job,
        step: Cilium,
        lock: Option<&Fence>,
    ) -> Result<Result<Outcome, AccessRefused>, ReadError> {
        let Input::Cilium { version, attempt } = &job.input else {
            return Ok(Ok(Outcome::Failed(
                "the operation names no version of Cilium".to_owned(),
            )));
        };
        let (machines, name) = (&self.services.machines, job_name(attempt));
        let nodes = match machines.administrator(self.cluster, lock).await {
            Ok(nodes) => nodes,
            Err(refused) => return Ok(Err(refused)),
        };
        Ok(match step {
            Cilium::Start => {
                let cluster = machines.managed(self.cluster).await?;
                let machine = Box::pin(self.read(&cluster, &job.machine, lock)).await?;
                let request = Request {
                    cluster: &cluster.object,
                    control_plane: &machine.into_fresh().control_plane().await?,
                    version,
                };
                Box::pin(nodes.start_helm(&name, request, &cluster.bundle)).await
            }
            Cilium::Helm => Box::pin(nodes.await_helm(&name, job.waited, &job.limits)).await,
            Cilium::Rollout => nodes.await_cilium(job.waited, &job.limits).await,
        })
    }
}
