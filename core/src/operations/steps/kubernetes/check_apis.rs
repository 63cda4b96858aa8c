//! For the whole cluster: looks for APIs that are in use, and that the next version of Kubernetes removes.

use super::images::release;
use crate::cluster::etcd::Etcd;
use crate::common::text::listed;
use crate::common::version::Minor;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{Read, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;
use ichor_crds::conditions::reclaim::NOT_READY;

/// Looks for removed APIs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckApis {
    /// The version of Kubernetes that the cluster must run afterwards.
    pub version: String,
}

pub struct Facts {
    etcd: Option<Etcd>,
    /// The APIs that are in use, and that the version removes.
    removed: Read<Vec<String>>,
}

#[async_trait]
impl PlainStep for CheckApis {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("looking for removed APIs", UPGRADING, Purpose::Prepare)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let connection = reader.connect(task).await?.required()?;
        let etcd = connection.etcd().await?;
        let target = release(&self.version)?;
        let status = task.machine.status.as_ref();
        let running = status.and_then(|status| Minor::of(status.kubernetes_version.as_ref()?));
        // Within a minor release, no API is removed.
        let removed = if running.is_some_and(|running| running >= target) {
            Ok(Vec::new())
        } else {
            StepError::as_fact(reader.removed_apis(target).await)?
        };
        Ok(Facts { etcd, removed })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        // Every API server must be upgraded, and each has a member of etcd.
        let mut members = facts.etcd.iter().flat_map(|etcd| &etcd.members);
        if let Some(member) = members.find(|member| !member.healthy) {
            let text = format!(
                "etcd member {} ({}) is not healthy, or has no approved TalosMachine. All control planes must be upgraded together",
                member.id, member.hostname
            );
            return Err(StepError::wait(NOT_READY, text));
        }
        let removed = match facts.removed {
            Ok(removed) => removed,
            Err(halt) => return Ok(task.in_progress(State::Halted(halt)).into()),
        };
        // An API server remembers a request until it restarts, so only a person can say that the client is gone.
        if removed.is_empty() || task.entry.warned == Some(true) {
            return Ok(task.finished(None).into());
        }
        let why = format!(
            "Kubernetes {} removes APIs that are in use: {}. Update their clients and objects. A resume does not check this again",
            release(&self.version)?,
            listed(&removed)
        );
        let mut progress = task.in_progress(State::Halted(Halt::Fail(why)));
        progress.entry.warned = Some(true);
        Ok(progress.into())
    }
}
