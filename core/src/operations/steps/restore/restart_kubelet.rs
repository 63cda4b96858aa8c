//! Restarts the kubelet, whose watches are ahead of the restored etcd.

use super::open;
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
        let contact = open(reader).await?.etcd_host(task).await?;
        Ok(contact.map(|(_, fresh)| fresh))
    }

    fn decide<F: Proof>(&self, task: &Task, contact: Contact<F>) -> Decision<F> {
        Ok(match contact {
            Contact::Made(fresh) => {
                Action::Restore(RestoreAction::RestartKubelet(fresh), Box::new(restarted))
            }
            Contact::Failed(failure) => restarted(task, Err(failure.message)).into(),
        })
    }
}

/// A machine that is off must not hold up the restore, so the result names it.
fn restarted<F>(task: &Task, result: Result<(), String>) -> Progress<F> {
    let note = result
        .err()
        .map(|why| format!("its kubelet was not restarted, so reboot it: {why}"));
    task.finished(note.as_deref())
}
