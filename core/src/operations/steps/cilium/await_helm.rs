//! Waits for the Helm Job that applies the Cilium chart.
//!
//! If the Job has disappeared, this step does not create it again.

use super::progress_after;
use crate::cilium::{HelmRun, await_helm, job_name};
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;

pub(in crate::operations::steps) struct AwaitHelm;

#[async_trait]
impl PlainStep for AwaitHelm {
    type Facts<F: Proof> = HelmRun;

    fn declaration(&self) -> Declaration {
        Declaration::new("running Helm", UPGRADING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let job = job_name(&task.terms.attempt_id);
        reader.cluster()?.helm_run(&job).await
    }

    fn decide<F: Proof>(&self, task: &Task, run: HelmRun) -> Decision<F> {
        let job = job_name(&task.terms.attempt_id);
        let action = await_helm(&job, &run, task.waited, &task.limits);
        Ok(Action::Helm(action, Box::new(progress_after)))
    }
}
