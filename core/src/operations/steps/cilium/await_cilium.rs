//! Waits until the Cilium agents are rolled out and the Nodes are ready.

use super::progress_after;
use crate::cilium::{PodNetwork, rollout};
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;

pub(in crate::operations::steps) struct AwaitCilium;

#[async_trait]
impl PlainStep for AwaitCilium {
    type Facts<F: Proof> = PodNetwork;

    fn declaration(&self) -> Declaration {
        Declaration::new("waiting for Cilium", UPGRADING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        _: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<PodNetwork, StepError> {
        reader.cluster()?.pod_network().await
    }

    fn decide<F: Proof>(&self, task: &Task, network: PodNetwork) -> Decision<F> {
        let outcome = rollout(&network, task.waited, &task.limits);
        Ok(progress_after(task, outcome).into())
    }
}
