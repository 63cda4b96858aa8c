//! Checks that a machine can run the new version of Kubernetes, and pulls the new images onto it.

use super::images::InstalledComponents;
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::pull;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;
use ichor_crds::conditions::reclaim::NOT_READY;

/// Prepares one machine for a Kubernetes upgrade, without changing its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// The version of Kubernetes that the cluster must run afterwards.
    pub version: String,
}

#[async_trait]
impl PlainStep for Prepare {
    type Facts<F: Proof> = (InstalledComponents, F);

    fn declaration(&self) -> Declaration {
        Declaration::new("checking and pulling images", UPGRADING, Purpose::Prepare)
    }

    fn lock(&self, task: &Task) -> Lock {
        pull::lock(task)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        let installed = InstalledComponents::read(&*connection).await?;
        Ok((installed, connection.into_fresh()))
    }

    fn decide<F: Proof>(
        &self,
        task: &Task,
        (installed, fresh): (InstalledComponents, F),
    ) -> Decision<F> {
        if installed.components.lacks_statuses {
            let text = "Talos reports no static Pods, so an upgrade could not be verified. Check that the kubelet runs, and that its serving \
                        certificate is approved (kubectl get csr)";
            return Err(StepError::wait(NOT_READY, text));
        }
        if let Some(progress) = pull::fail_if_retried_too_long(task) {
            return Ok(progress.into());
        }
        Ok(Action::PullComponents {
            fresh,
            images: installed.new_images(task, &self.version)?,
            then: Box::new(after_pull),
        })
    }
}

fn after_pull<F>(task: &Task, result: Result<(), Halt>) -> Progress<F> {
    match result {
        Ok(()) => task.finished(None),
        Err(halt) => pull::after_failure(task, halt),
    }
}
