//! Checks whether the cluster still uses APIs that the new version of Kubernetes removes.
//!
//! The step runs once for the whole cluster. It also waits until all etcd members are healthy.

use super::images::minor_release;
use crate::MachineExt as _;
use crate::cluster::etcd::Etcd;
use crate::common::text::listed;
use crate::common::version::Minor;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::IgnoredProblem;
use ichor_crds::conditions::operation::UPGRADING;
use ichor_crds::conditions::reclaim::NOT_READY;

/// Looks for APIs that are in use, and that the new version of Kubernetes removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckApis {
    /// The version of Kubernetes that the cluster must run afterwards.
    pub version: String,
}

pub struct Facts {
    etcd: Option<Etcd>,
    /// The APIs that are in use, and that the new version removes.
    removed: ReadResult<Vec<String>>,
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
        let target = minor_release(&self.version)?;
        let running = task.machine.kubernetes_version().and_then(Minor::of);
        // Only a new minor release removes APIs, so other upgrades need no check.
        let removed = if running.is_some_and(|running| running >= target) {
            Ok(Vec::new())
        } else {
            StepError::catch_halt(reader.removed_apis(target).await)?
        };
        Ok(Facts { etcd, removed })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        // The upgrade must reach every API server. Each control plane has an etcd member, so an
        // unhealthy member points to a control plane that the upgrade would miss.
        let unhealthy = facts
            .etcd
            .iter()
            .flat_map(|etcd| &etcd.members)
            .find(|member| !member.healthy);
        if let Some(member) = unhealthy {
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
        // The step fails only once, and a resume accepts the warning. An API server reports the use
        // of a deprecated API until it restarts, so a second check could not tell whether the user
        // has updated the client.
        let is_ignored = task.entry.ignored_on_resume == Some(IgnoredProblem::RemovedApis);
        if removed.is_empty() || is_ignored {
            return Ok(task.finished(None).into());
        }
        let why = format!(
            "Kubernetes {} removes APIs that are in use: {}. Update their clients and objects. A resume does not check this again",
            minor_release(&self.version)?,
            listed(&removed)
        );
        let mut progress = task.in_progress(State::Halted(Halt::Fail(why)));
        progress.entry.ignored_on_resume = Some(IgnoredProblem::RemovedApis);
        Ok(progress.into())
    }
}
