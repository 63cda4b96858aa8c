//! Checks that the objects still ask for the configuration into which the reboot policy reboots a machine. The status of the machine may be
//! seconds behind a revert [read-live-before-acting].

use super::context::Context;
use crate::access::ReadError;
use crate::controller::runner::Runner;
use ichor_core::operations::reboot_policy::is_wanted;
use ichor_core::operations::steps::{Halt, Job};
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use kube::ResourceExt as _;

/// Returns what the job waits for, if its staged configuration is outdated.
pub async fn outdated(
    context: &Context,
    runner: &Runner<'_>,
    job: &Job,
) -> anyhow::Result<Option<Halt>> {
    let text = "its configuration or the reboot policy has just changed";
    match Box::pin(is_current(context, runner, job)).await {
        Ok(true) => Ok(None),
        Ok(false) => Ok(Some(Halt::wait(CLUSTER_TRANSITIONING, text))),
        Err(ReadError::Machine(failure)) => Ok(Some(failure.into())),
        Err(ReadError::Transient(error)) => Err(error),
    }
}

async fn is_current(context: &Context, runner: &Runner<'_>, job: &Job) -> Result<bool, ReadError> {
    let sources = context.sources.latest(&job.machine).await;
    let Some(sources) = sources.map_err(ReadError::Transient)? else {
        return Ok(false);
    };
    let cluster = context
        .services
        .machines
        .managed(&sources.cluster().name_any())
        .await?;
    let machine = runner.read(&cluster, &job.machine, None).await?;
    let Some((_, current)) = machine.current_configuration().await? else {
        return Ok(false);
    };
    let update = sources.update(&job.machine, &current).await;
    Ok(update.is_ok_and(|(it, _)| is_wanted(sources.cluster(), &job.machine, it.rendered.hash())))
}
