//! Uploads the etcd snapshot to the control plane from which etcd will be restored.
//!
//! An upload is safe to repeat, so the step does not record it first.

use super::{decide_if_etcd_is_blank, fail, restore_reader};
use crate::operations::steps::action::{Action, Decision, RestoreAction};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, EtcdHost, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, Task};
use async_trait::async_trait;
use ichor_crds::EtcdRestore;
use ichor_crds::conditions::operation::RESTORING;

/// Uploads the snapshot to one control plane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadSnapshot {
    /// The snapshot to upload.
    pub restore: Box<EtcdRestore>,
}

impl UploadSnapshot {
    pub(super) const ID: &str = "uploading the snapshot";
}

#[async_trait]
impl PlainStep for UploadSnapshot {
    type Facts<F: Proof> = Contact<(EtcdHost, F)>;

    fn declaration(&self) -> Declaration {
        Declaration::new(Self::ID, RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = restore_reader(reader).await?;
        reader.require_snapshot(&self.restore).await?;
        reader.etcd_host(task).await
    }

    fn decide<F: Proof>(&self, task: &Task, contact: Contact<(EtcdHost, F)>) -> Decision<F> {
        decide_if_etcd_is_blank(task, contact, |_, fresh| {
            let upload = RestoreAction::Upload(fresh, self.restore.clone());
            Ok(Action::Restore(upload, Box::new(after_upload)))
        })
    }
}

fn after_upload<F>(task: &Task, result: Result<(), String>) -> Progress<F> {
    match result {
        Ok(()) => task.finished(None),
        Err(why) => fail(task, &format!("the snapshot could not be uploaded: {why}")),
    }
}
