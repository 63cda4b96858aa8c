//! Makes the steps of a `ciliumUpgrade`.

use super::context::Context;
use crate::access::{AccessRefused, Fresh, ReadError};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::cilium::{Outcome, Request, job_name};
use ichor_core::operations::{Halt, Snapshot};
use ichor_core::procedure::{Cilium, Job, Progress};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;

/// Whether an operation installs Cilium. A cluster without a pod network cannot wait for a window, a health check or a snapshot.
pub fn is_installation(snapshot: &Snapshot) -> bool {
    let status = snapshot.cluster.as_ref().and_then(|it| it.status.as_ref());
    snapshot.operation.spec.cilium_upgrade.is_some()
        && status.is_some_and(|it| it.cilium_version.is_none())
}

/// Makes one step.
pub async fn step(
    context: &Context,
    operation: &TalosOperation,
    (job, step): (&mut Job, Cilium),
    lock: Option<&Fence>,
) -> anyhow::Result<Progress<Fresh>> {
    let made = Box::pin(make(context, operation, (job, step), lock)).await;
    job.now = clock::now();
    match made {
        Ok(Ok(outcome)) => Ok(step.progress(job, outcome)),
        Ok(Err(refused)) => Ok(job.halted(Halt::wait(KUBERNETES_UNAVAILABLE, refused.to_string()))),
        Err(ReadError::Machine(failure)) => Ok(job.halted(failure.into())),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

async fn make(
    context: &Context,
    operation: &TalosOperation,
    (job, step): (&Job, Cilium),
    lock: Option<&Fence>,
) -> Result<Result<Outcome, AccessRefused>, ReadError> {
    let (machines, spec, name) = (
        &context.services.machines,
        &operation.spec,
        job_name(operation),
    );
    let nodes = match machines.administrator(&spec.cluster_ref.name, lock).await {
        Ok(nodes) => nodes,
        Err(refused) => return Ok(Err(refused)),
    };
    Ok(match step {
        Cilium::Start => {
            let cluster = machines.managed(&spec.cluster_ref.name).await?;
            let machine =
                Box::pin(context.runner(operation).read(&cluster, &job.machine, lock)).await?;
            let request = Request {
                cluster: &cluster.object,
                control_plane: &machine.into_fresh().control_plane().await?,
                version: spec.cilium_upgrade.as_ref().map_or("", |it| &it.version),
            };
            Box::pin(nodes.start_helm(&name, request, &cluster.bundle)).await
        }
        Cilium::Helm => Box::pin(nodes.await_helm(&name, job.waited, &job.limits)).await,
        Cilium::Rollout => nodes.await_cilium(job.waited, &job.limits).await,
    })
}
