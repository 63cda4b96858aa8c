//! Disarms etcd's NOSPACE alarm if all members are below their quota again [disarm-only-nospace].
//!
//! The step runs once for the whole cluster. Its result reports the sizes of the databases.

use super::{MAY_BE_LOST, await_effect, read_members};
use crate::cluster::defragment::{Members, RAISE_QUOTA};
use crate::cluster::etcd::Etcd;
use crate::operations::steps::Step;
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

pub(in crate::operations::steps) struct DisarmAlarms;

#[async_trait]
impl CallingStep for DisarmAlarms {
    const METHODS: &'static [Method] = &[Method::EtcdAlarmDisarm];

    type Facts<F: Proof> = (Members, F);
    type Evidence = Members;

    fn declaration(&self) -> Declaration {
        Declaration::new(
            "checking the alarms of etcd",
            DEFRAGMENTING,
            Purpose::Change,
        )
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        read_members(task, reader).await
    }

    fn decide<F: Proof>(&self, task: &Task, (members, fresh): (Members, F)) -> Decision<F> {
        if members.needs_disarming()? {
            return Ok(self.record(task, Order::DisarmAlarms(fresh))?.into());
        }
        Ok(finish_with_summary(task, &members).into())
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
        if !members.needs_disarming()? {
            return Ok(finish_with_summary(task, &members));
        }
        if task.entry.accepted_at.is_none() {
            return await_effect(task, "etcd still has the alarm NOSPACE", MAY_BE_LOST);
        }
        let symptom = "etcd still has the alarm NOSPACE, or has raised it again";
        await_effect(task, symptom, RAISE_QUOTA)
    }

    /// Talos responds only when the call is done, and nothing reboots, so the response is enough.
    fn has_had_effect(entry: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
        entry.accepted_at.is_some()
    }
}

fn finish_with_summary<F>(task: &Task, members: &Members) -> Progress<F> {
    let has_disarmed = Step::DisarmAlarms.was_requested(&task.entry);
    task.finished(Some(&members.summary(has_disarmed)))
}
