//! Marks the cluster as restored, as soon as its Kubernetes API is back.
//!
//! An Ichor that runs in the restored cluster finds the mark, which is a Lease, and pauses the old
//! requests that the snapshot has brought back [restores-start-nothing].

use super::{restore_reader, wait_or_fail};
use crate::operations::steps::action::{Action, Decision, RestoreAction};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, Task};
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;

pub(in crate::operations::steps) struct MarkRestore;

#[async_trait]
impl PlainStep for MarkRestore {
    type Facts<F: Proof> = ();

    fn declaration(&self) -> Declaration {
        Declaration::new("waiting for Kubernetes", RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(&self, _: &Task, reader: &dyn Reader<F>) -> Result<(), StepError> {
        restore_reader(reader).await.map(drop)
    }

    fn decide<F: Proof>(&self, _: &Task, (): ()) -> Decision<F> {
        Ok(Action::Restore(RestoreAction::Mark, Box::new(after_mark)))
    }
}

fn after_mark<F>(task: &Task, result: Result<(), String>) -> Progress<F> {
    match result {
        Ok(()) => task.finished(None),
        Err(why) => wait_or_fail(task, &why),
    }
}
