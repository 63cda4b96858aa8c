//! Waits until a new control plane is healthy, and is a voting member of etcd.
//!
//! The step only watches. The TalosMachine reconciler sends the machine its configuration.

use crate::HasConditions as _;
use crate::cluster::etcd::Etcd;
use crate::common::time::in_words;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::READY;
use ichor_crds::conditions::machine::JOINING;

pub(in crate::operations::steps) struct Join;

pub(in crate::operations::steps) struct Member {
    is_healthy: bool,
    etcd: Option<Etcd>,
}

#[async_trait]
impl PlainStep for Join {
    /// A failed read does not halt the step, because a machine cannot be read until it has
    /// installed Talos. Meanwhile, the step reports the `Ready` condition of the TalosMachine,
    /// which says more than the read error.
    type Facts<F: Proof> = ReadResult<Member>;

    fn declaration(&self) -> Declaration {
        Declaration::new("joining etcd", JOINING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let member = async {
            let connection = reader.cluster()?.connect(task).await?.required()?;
            Ok(Member {
                is_healthy: connection.health_problem().await?.is_none(),
                etcd: connection.etcd().await?,
            })
        };
        StepError::catch_halt(member.await)
    }

    fn decide<F: Proof>(&self, task: &Task, member: ReadResult<Member>) -> Decision<F> {
        if let Ok(member) = member
            && member.is_healthy
            && member.etcd.as_ref().is_some_and(is_healthy_voter)
        {
            return Ok(task.finished(None).into());
        }
        let unready = task
            .machine
            .conditions()
            .iter()
            .find(|condition| condition.type_ == READY && condition.status != "True");
        let why = unready.map_or(
            "it is not a healthy voting member of etcd yet",
            |condition| &condition.message,
        );
        // The wait includes the installation of Talos, so allow twice the time of a reboot.
        let limit = task.limits.overdue * 2;
        if task.waited < limit {
            return Ok(task.watching(why).into());
        }
        let text = format!(
            "the new control plane has not joined within {}: {why}",
            in_words(limit)
        );
        Ok(task.in_progress(State::Halted(Halt::Fail(text))).into())
    }
}

/// Whether the machine's own etcd member is healthy, and is no longer a learner.
fn is_healthy_voter(etcd: &Etcd) -> bool {
    etcd.members
        .iter()
        .any(|member| Some(&member.id) == etcd.own.as_ref() && member.healthy && !member.learner)
}
