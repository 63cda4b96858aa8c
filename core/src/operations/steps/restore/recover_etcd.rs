//! Starts etcd on one control plane from the snapshot that was uploaded to it.

use super::upload_snapshot::UploadSnapshot;
use super::{decide_if_etcd_is_blank, fail, restore_reader};
use crate::cluster::etcd::Etcd;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, EtcdData, EtcdHost, Proof, Reader};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{Method, Order};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::operation::RESTORING;

pub(in crate::operations::steps) struct RecoverEtcd;

#[async_trait]
impl CallingStep for RecoverEtcd {
    const METHODS: &'static [Method] = &[Method::Bootstrap];

    type Facts<F: Proof> = Contact<(EtcdHost, F)>;
    type Evidence = Contact<EtcdHost>;

    fn declaration(&self) -> Declaration {
        Declaration::new("restoring etcd", RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        restore_reader(reader).await?.etcd_host(task).await
    }

    fn decide<F: Proof>(&self, task: &Task, contact: Contact<(EtcdHost, F)>) -> Decision<F> {
        decide_if_etcd_is_blank(task, contact, |host, fresh| {
            let mut progress = self.record(task, Order::RecoverEtcd(fresh))?;
            progress.entry.boot_id = host.boot_id;
            Ok(progress.into())
        })
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        Ok(self.read(task, reader).await?.map(|(host, _)| host))
    }

    fn judge<F>(&self, task: &Task, contact: Contact<EtcdHost>) -> Result<Progress<F>, StepError> {
        let (is_request_lost, error) = match contact {
            Contact::Made(host) if host.etcd == EtcdData::Voting => return Ok(task.finished(None)),
            // The machine has rebooted without starting etcd, so it has lost the Bootstrap.
            Contact::Made(host) => {
                let is_lost = host.etcd == EtcdData::Blank && host.boot_id != task.entry.boot_id;
                (is_lost, host.recovery_error)
            }
            Contact::Failed(_) => (false, None),
        };
        if !is_request_lost && task.waited < task.limits.overdue {
            return Ok(task.watching("the Bootstrap is recorded, and Ichor waits until etcd runs"));
        }
        let cause = error.as_deref().unwrap_or("talosctl service etcd says why");
        let why = &format!(
            "etcd has not started from the snapshot; {cause}. Resume the restore to upload it and start etcd again"
        );
        let mut progress = fail(task, why);
        // The machine may have rebooted and lost the request, so a resume starts again with the
        // upload of the snapshot.
        progress.entry.step = Some(UploadSnapshot::ID.to_owned());
        Ok(progress)
    }

    /// A Bootstrap stops no machine, so a deleted operation can release its lock at once.
    fn has_had_effect(_: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
        true
    }
}
