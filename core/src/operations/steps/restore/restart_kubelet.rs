//! Restarts the kubelet of a machine after a restore.
//!
//! The kubelet's watches are at resource versions that are newer than the restored etcd, so it
//! would miss changes.

use super::restore_reader;
use crate::operations::steps::action::{Action, Decision, RestoreAction};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, Task};
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;

pub(in crate::operations::steps) struct RestartKubelet;

#[async_trait]
impl PlainStep for RestartKubelet {
    type Facts<F: Proof> = Contact<F>;

    fn declaration(&self) -> Declaration {
        Declaration::new("restarting the kubelet", RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let contact = restore_reader(reader).await?.etcd_host(task).await?;
        Ok(contact.map(|(_, fresh)| fresh))
    }

    fn decide<F: Proof>(&self, task: &Task, contact: Contact<F>) -> Decision<F> {
        Ok(match contact {
            Contact::Made(fresh) => Action::Restore(
                RestoreAction::RestartKubelet(fresh),
                Box::new(after_restart),
            ),
            Contact::Failed(failure) => after_restart(task, Err(failure.message)).into(),
        })
    }
}

/// Ends the step, even if the restart has failed: a machine that is off must not hold up the
/// restore. The result then asks the user to reboot that machine.
fn after_restart<F>(task: &Task, result: Result<(), String>) -> Progress<F> {
    let note = result
        .err()
        .map(|why| format!("its kubelet was not restarted, so reboot it: {why}"));
    task.finished(note.as_deref())
}
