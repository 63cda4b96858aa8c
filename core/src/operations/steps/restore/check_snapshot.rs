//! Checks the snapshot, the volumes and a control plane before a restore wipes anything.

use super::{IS_WORKER, fail, read_error, restore_reader};
use crate::machines::is_joining;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Contact, EtcdData, EtcdHost, Proof, Reader, RestoreImpact};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, Task};
use crate::operations::steps::volumes;
use crate::talos::calls::Cause;
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{ABANDON, EtcdRestore};

/// Checks one control plane before a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckSnapshot {
    /// The snapshot to restore.
    pub restore: Box<EtcdRestore>,
}

pub struct Facts {
    impact: RestoreImpact,
    /// An error unless this process has a verified copy of the snapshot [verify-before-wiping].
    snapshot: ReadResult<()>,
    contact: Contact<EtcdHost>,
}

#[async_trait]
impl PlainStep for CheckSnapshot {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("checking the snapshot", RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = restore_reader(reader).await?;
        Ok(Facts {
            impact: reader.restore_impact(&self.restore).await,
            snapshot: StepError::catch_halt(reader.require_snapshot(&self.restore).await)?,
            contact: reader.etcd_host(task).await?.map(|(host, _)| host),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let impact = match facts.impact {
            RestoreImpact::Confirmed => {
                return Ok(check_control_plane(task, facts.snapshot, facts.contact)?.into());
            }
            RestoreImpact::Known(impact) => Some(impact),
            // Kubernetes does not respond. Use the losses that the backup has recorded, unless this
            // restore has already stored a newer check of the volumes.
            RestoreImpact::Unknown { recorded } => {
                if task.entry.volumes.is_none() {
                    recorded.filter(|impact| !impact.lost.is_empty())
                } else {
                    None
                }
            }
        };
        let task = volumes::with_impact(task, impact.as_ref());
        if let Some(wait) = volumes::wait_for_confirmation(&task) {
            return Ok(wait.into());
        }
        let result = check_control_plane(&task, facts.snapshot, facts.contact);
        Ok(task.progress_from_result(result)?.into())
    }
}

/// Ends the step if the snapshot is verified, and the control plane responds and can be restored.
///
/// The restore wipes no control plane until all of them have passed this check. A control plane
/// that kept its data would never join the restored etcd, and could revive the old etcd.
fn check_control_plane<F>(
    task: &Task,
    snapshot: ReadResult<()>,
    contact: Contact<EtcdHost>,
) -> Result<Progress<F>, StepError> {
    snapshot?;
    let host = match contact {
        Contact::Made(host) => host,
        Contact::Failed(failure)
            if failure.cause == Cause::Unreachable
                && is_joining(&task.machine, task.now, task.limits.overdue) =>
        {
            let text = format!(
                "{} does not respond yet, because it installs Talos. If this takes more than some minutes, check its console",
                task.machine.label()
            );
            return Err(StepError::wait(NOT_READY, text));
        }
        Contact::Failed(failure) if failure.cause == Cause::Unreachable => {
            let text = format!(
                "{} does not respond: {}. If it is gone, set the annotation {ABANDON}=true on its TalosMachine, and delete that. If the endpoint is its address, also change spec.endpoint of the TalosCluster",
                task.machine.label(),
                failure.message
            );
            return Err(StepError::wait(NOT_READY, text));
        }
        Contact::Failed(failure) => return Err(read_error(task, failure)),
    };
    Ok(if host.etcd == EtcdData::Worker {
        fail(task, IS_WORKER)
    } else if host.is_init {
        fail(
            task,
            "machine.type is init, so it would start an empty etcd after the wipe. Change that to controlplane",
        )
    } else {
        task.finished(None)
    })
}
