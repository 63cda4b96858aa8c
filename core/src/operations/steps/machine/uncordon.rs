//! Uncordons the machine's Node if Ichor has cordoned it.

use super::clean_up::{after_change, has_waited_too_long};
use crate::operations::steps::action::{Action, Change, Decision};
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::MachineOperationPhase;
use ichor_crds::conditions::operation::CLEANING_UP;

pub(in crate::operations::steps) struct Uncordon;

#[async_trait]
impl PlainStep for Uncordon {
    type Facts<F: Proof> = ();

    fn declaration(&self) -> Declaration {
        Declaration::new("uncordoning", CLEANING_UP, Purpose::CleanUp)
    }

    fn lock(&self, _: &Task) -> Lock {
        Lock::Unneeded
    }

    async fn read<F: Proof>(&self, _: &Task, _: &dyn Reader<F>) -> Result<(), StepError> {
        Ok(())
    }

    fn decide<F: Proof>(&self, _: &Task, (): ()) -> Decision<F> {
        // Keep the message of an earlier step, which tells the user what is left to do.
        Ok(Action::Uncordon(Box::new(|task, change| {
            let gives_up = has_waited_too_long(task);
            let stays_cordoned = change != Change::Done;
            let mut progress = after_change(task, change, gives_up, task.entry.message.as_deref());
            // Kubernetes may be unavailable because of this reboot, so the machine does not count
            // as healthy.
            if stays_cordoned && progress.entry.phase == MachineOperationPhase::Completed {
                progress.entry.returned_unhealthy = true;
            }
            progress
        })))
    }
}
