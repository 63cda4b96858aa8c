//! Wipes etcd's data on a control plane before a restore, and keeps the machine's configuration.

use super::{
    DATA_NOT_LISTABLE, HAS_DATA_AGAIN, IS_WORKER, fail, read_error, restore_reader, wait_or_fail,
};
use crate::cluster::etcd::Etcd;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::effect::{LOST_CONFIGURATION, WaitState, is_on_new_boot};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, EtcdData, EtcdHost, Proof, Reader};
use crate::operations::steps::rules::{CallingStep, was_requested};
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{Cause, Method, Order, Stage};
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;
use ichor_crds::{EtcdRestore, MachineOperationStatus};

/// Wipes etcd on one control plane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WipeEtcd {
    /// The snapshot to restore. Nothing is wiped without a verified copy of it
    /// [verify-before-wiping].
    pub restore: Box<EtcdRestore>,
    /// Whether this is the second round, which wipes only the machines that have etcd data again. A
    /// machine that comes back from the first round while the others still have a quorum rejoins
    /// the old etcd.
    pub is_second_round: bool,
}

#[async_trait]
impl CallingStep for WipeEtcd {
    const METHODS: &'static [Method] = &[Method::Reset];

    type Facts<F: Proof> = Contact<(EtcdHost, F)>;
    type Evidence = Contact<EtcdHost>;

    fn declaration(&self) -> Declaration {
        let id = if self.is_second_round {
            "checking that etcd is wiped"
        } else {
            "wiping etcd"
        };
        Declaration::new(id, RESTORING, Purpose::Change)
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
        let (host, fresh) = match contact {
            Contact::Made(reading) => reading,
            Contact::Failed(failure) => return Err(read_error(task, failure)),
        };
        if host.etcd == EtcdData::Worker {
            return Ok(fail(task, IS_WORKER).into());
        }
        if host.etcd == EtcdData::Unlisted && self.is_second_round {
            return Ok(wait_or_fail(task, DATA_NOT_LISTABLE).into());
        }
        // The first round resets a machine even if its etcd has no data. Talos up to 1.14 stops trying to
        // join etcd after 30 minutes, and the reboot makes it try again.
        let has_rebooted =
            was_requested(Self::METHODS, &task.entry) && host.boot_id != task.entry.boot_id;
        if host.etcd == EtcdData::Blank && (has_rebooted || self.is_second_round) {
            return Ok(task.finished(None).into());
        }
        // At other stages, Talos ignores the request [reset-when-booting-or-running].
        if !matches!(host.stage, Stage::Running | Stage::Booting) || host.boot_id.is_none() {
            return Ok(wait_or_fail(task, "the machine is stopping or starting").into());
        }
        let mut progress = self.record(task, Order::WipeEtcd(fresh, host.has_etcd_partition))?;
        progress.entry.boot_id = host.boot_id;
        Ok(progress.into())
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        let contact = restore_reader(reader).await?.etcd_host(task).await?;
        Ok(contact.map(|(host, _)| host))
    }

    fn judge<F>(&self, task: &Task, contact: Contact<EtcdHost>) -> Result<Progress<F>, StepError> {
        let host = match contact {
            Contact::Made(host) => host,
            Contact::Failed(failure) if failure.cause == Cause::Maintenance => {
                return Ok(fail(task, LOST_CONFIGURATION));
            }
            Contact::Failed(_) => return Ok(await_reset(task, WaitState::Away)),
        };
        let presence = Presence::Running {
            boot_id: host.boot_id,
            node_identity: None,
            stage: host.stage,
        };
        Ok(match Call::from(&task.entry).judge(&presence) {
            Effect::Rebooted { .. } if host.etcd == EtcdData::Starting => {
                await_reset(task, WaitState::Starting)
            }
            Effect::Rebooted { .. } if self.is_second_round && host.etcd == EtcdData::Unlisted => {
                wait_or_fail(task, DATA_NOT_LISTABLE)
            }
            Effect::Rebooted { .. } if self.is_second_round && host.etcd != EtcdData::Blank => {
                fail(task, HAS_DATA_AGAIN)
            }
            Effect::Rebooted { .. } => task.finished(None),
            Effect::NotBegun => await_reset(task, WaitState::NotBegun),
            Effect::Begun(_) => await_reset(task, WaitState::Stopping),
            Effect::Away | Effect::Unknown => await_reset(task, WaitState::Away),
            Effect::Wiped | Effect::StillInMaintenance => fail(task, LOST_CONFIGURATION),
        })
    }

    /// A new boot is enough, because a wiped control plane stays at the stage `booting` until etcd
    /// runs again.
    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, _: &Etcd) -> bool {
        is_on_new_boot(entry, presence)
    }
}

/// Waits for the effect of the recorded reset, and fails when that takes too long.
fn await_reset<F>(task: &Task, wait_state: WaitState) -> Progress<F> {
    match wait_state.wait_message(task, "") {
        Ok(text) => task.watching(text),
        Err(why) => fail(task, &why),
    }
}
