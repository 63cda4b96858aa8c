//! Deletes the TalosMachine of a machine that was removed from its cluster.

use super::clean_up::after_change;
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::CLEANING_UP;

pub(in crate::operations::steps) struct DeleteMachine;

#[async_trait]
impl PlainStep for DeleteMachine {
    type Facts<F: Proof> = ();

    fn declaration(&self) -> Declaration {
        Declaration::new("deleting the TalosMachine", CLEANING_UP, Purpose::CleanUp)
    }

    fn lock(&self, _: &Task) -> Lock {
        Lock::Unneeded
    }

    async fn read<F: Proof>(&self, _: &Task, _: &dyn Reader<F>) -> Result<(), StepError> {
        Ok(())
    }

    fn decide<F: Proof>(&self, _: &Task, (): ()) -> Decision<F> {
        // Keep the message of an earlier step, which tells the user what is left to do.
        Ok(Action::DeleteMachine(Box::new(|task, change| {
            let gives_up = false;
            after_change(task, change, gives_up, task.entry.message.as_deref())
        })))
    }
}
