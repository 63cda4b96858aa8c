//! Applies Talos's bootstrap manifests to the cluster.
//!
//! The step runs once for the whole cluster, and reads the manifests from one control plane.

use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::APPLYING_MANIFESTS;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

/// The identifier of the step. `AwaitWorkloads` goes back to this step after a failure.
pub(super) const ID: &str = "applying the manifests";

/// Applies the bootstrap manifests of a control plane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyManifests {
    /// The obsolete objects to delete. With `None`, as in a Kubernetes upgrade, the step deletes
    /// nothing, and creates only the objects that Ichor has advised to delete.
    pub prune: Option<Vec<String>>,
}

#[async_trait]
impl PlainStep for ApplyManifests {
    type Facts<F: Proof> = ReadResult<Vec<Value>>;

    fn declaration(&self) -> Declaration {
        Declaration::new(ID, APPLYING_MANIFESTS, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        StepError::catch_halt(connection.manifests().await)
    }

    fn decide<F: Proof>(&self, task: &Task, manifests: ReadResult<Vec<Value>>) -> Decision<F> {
        Ok(match manifests {
            Ok(manifests) => Action::ApplyManifests {
                manifests,
                prune: self.prune.clone(),
                then: Box::new(after_apply),
            },
            Err(halt) => task.in_progress(State::Halted(halt)).into(),
        })
    }
}

fn after_apply<F>(task: &Task, result: Result<Option<String>, Halt>) -> Progress<F> {
    match result {
        Ok(changes) => {
            let mut progress = task.finished(changes.as_deref());
            // Restart the clock, so that the time spent in this step does not count against the
            // time limit of `AwaitWorkloads`.
            progress.entry.started_at = Some(Time(task.now));
            progress
        }
        Err(halt) => task.in_progress(State::Halted(halt)),
    }
}
