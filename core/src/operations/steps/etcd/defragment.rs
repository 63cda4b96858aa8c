//! Defragments the etcd member of one control plane, which releases unused space in its database.
//!
//! The call is recorded in the operation's status before it is sent [at-most-once]. In Ichor's own
//! cluster, a defragmentation can stall the API server until the controller loses its lease.
//! Without the record, the next leader would send the call again, and stall the API server once
//! more.

use super::{MAY_BE_LOST, await_effect, read_members};
use crate::cluster::database::unused;
use crate::cluster::defragment::{Members, name};
use crate::cluster::etcd::Etcd;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{Method, Order};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::operation::DEFRAGMENTING;

pub(in crate::operations::steps) struct Defragment;

#[async_trait]
impl CallingStep for Defragment {
    const METHODS: &'static [Method] = &[Method::EtcdDefragment];

    type Facts<F: Proof> = (Members, F);
    type Evidence = Members;

    fn declaration(&self) -> Declaration {
        Declaration::new("defragmenting etcd", DEFRAGMENTING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        read_members(task, reader).await
    }

    fn decide<F: Proof>(&self, task: &Task, (members, fresh): (Members, F)) -> Decision<F> {
        // A leader first hands its leadership to another member, if there is one.
        let forfeits = members.ready(&name(&task.machine))?.must_hand_over();
        let order = Order::Defragment { fresh, forfeits };
        Ok(self.record(task, order)?.into())
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        let (members, _) = read_members(task, reader).await?;
        Ok(members)
    }

    fn judge<F>(&self, task: &Task, members: Members) -> Result<Progress<F>, StepError> {
        let database = &members.ready(&name(&task.machine))?.database;
        // If the response of Talos was lost, the sizes must show the effect: at most a tenth of the
        // database is still unused.
        let is_compact = unused(database) <= database.size_bytes / 10;
        if task.entry.accepted_at.is_some() || is_compact {
            return Ok(task.finished(None));
        }
        await_effect(task, "the database has not shrunk", MAY_BE_LOST)
    }

    /// Talos responds only when the call is done, and nothing reboots, so the response is enough.
    fn has_had_effect(entry: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
        entry.accepted_at.is_some()
    }
}
