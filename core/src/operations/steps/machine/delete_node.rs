//! Deletes the Kubernetes Node of a machine that is wiped or gone.

use super::absence::require_gone;
use super::clean_up::{after_change, has_waited_too_long};
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader, SignsOfLife};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::CLEANING_UP;

pub(in crate::operations::steps) struct DeleteNode;

/// Why the machine no longer runs its Pods.
pub(in crate::operations::steps) enum Facts {
    /// Earlier steps have verified that the machine is wiped.
    Wiped,
    /// The user says that the machine is gone. The step still checks for signs of life.
    Gone(SignsOfLife),
}

#[async_trait]
impl PlainStep for DeleteNode {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("deleting the Node", CLEANING_UP, Purpose::CleanUp)
    }

    fn lock(&self, task: &Task) -> Lock {
        if task.terms.is_gone {
            Lock::Required
        } else {
            Lock::Unneeded
        }
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        if !task.terms.is_gone {
            return Ok(Facts::Wiped);
        }
        Ok(Facts::Gone(reader.cluster()?.signs_of_life(task).await?))
    }

    fn decide<F: Proof>(&self, _: &Task, facts: Facts) -> Decision<F> {
        match facts {
            Facts::Wiped => {}
            Facts::Gone(signs) => require_gone(&signs)?,
        }
        Ok(Action::DeleteNode(Box::new(|task, deletion| {
            let gives_up = task.terms.awaits_bootstrap || has_waited_too_long(task);
            after_change(
                task,
                deletion.change,
                gives_up,
                deletion.left_in_longhorn.as_deref(),
            )
        })))
    }
}
