//! Creates the Helm Job that applies the Cilium chart.
//!
//! The Job is named after the attempt, so repeating the step creates no second Job
//! [helm-does-the-work].

use super::progress_after;
use crate::cilium::{BeforeHelm, ControlPlane, Request, job_name, start_helm};
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::outcome::Outcome;
use async_trait::async_trait;
use ichor_crds::TalosCluster;
use ichor_crds::conditions::operation::UPGRADING;

/// Starts the Job that applies the chart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartHelm {
    /// The version of the chart.
    pub version: String,
}

pub struct Facts {
    cluster: TalosCluster,
    control_plane: ControlPlane,
    before: BeforeHelm,
}

impl StartHelm {
    pub(super) const ID: &str = "starting Helm";
}

#[async_trait]
impl PlainStep for StartHelm {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new(Self::ID, UPGRADING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let connection = reader.connect(task).await?.required()?;
        Ok(Facts {
            cluster: connection.cluster().clone(),
            control_plane: connection.control_plane().await?,
            before: reader.helm_preconditions().await?,
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let request = Request {
            cluster: &facts.cluster,
            control_plane: &facts.control_plane,
            version: &self.version,
        };
        let action = start_helm(&job_name(&task.terms.attempt_id), request, &facts.before);
        Ok(Action::Helm(action, Box::new(after_start)))
    }
}

/// Returns the progress after an attempt to create the Job. A wait that is overdue becomes a
/// failure [every-wait-ends].
fn after_start<F>(task: &Task, outcome: Outcome) -> Progress<F> {
    match outcome {
        Outcome::Waiting(why) if task.waited >= task.limits.overdue => {
            progress_after(task, Outcome::Failed(why))
        }
        outcome => progress_after(task, outcome),
    }
}
