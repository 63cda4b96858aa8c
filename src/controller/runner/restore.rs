//! Makes the steps of a restore, with the code that the command line shares.

use super::Runner;
use crate::access::{Fresh, ReadError};
use crate::runtime::fence::Fence;
use ichor_core::operations::steps::restore::needs_snapshot;
use ichor_core::operations::steps::{Halt, Input, Job, Progress, Restore};

impl Runner<'_> {
    /// Makes one step.
    pub(super) async fn restore(
        &self,
        job: &mut Job,
        step: Restore,
        lock: Option<&Fence>,
    ) -> anyhow::Result<Progress<Fresh>> {
        let (machines, snapshots) = (&self.services.machines, &self.services.snapshots);
        let cluster = match machines.visited(self.cluster).await {
            Ok(cluster) => cluster,
            Err(ReadError::Machine(failure)) => return Ok(job.halted(failure.into())),
            Err(ReadError::Transient(error)) => return Err(error),
        };
        if machines.runs_in(&cluster) {
            return Ok(job.halted(Halt::Fail(Restore::OWN_CLUSTER.to_owned())));
        }
        let mut copy = None;
        if let Input::Restore(block) = &job.input
            && needs_snapshot(job)
        {
            match snapshots.copy(&self.holder.uid, block, &cluster).await {
                Ok(packed) => copy = Some(packed),
                Err(why) => return Ok(job.halted(Halt::Fail(why))),
            }
        }
        let restorer = machines.restorer(&cluster, job, copy.as_ref(), lock).await;
        restorer.step(job, step).await
    }
}
