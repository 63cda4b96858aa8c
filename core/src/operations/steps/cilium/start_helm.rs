//! Creates the Job of this attempt, unless it exists.

use super::progress;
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
            before: reader.before_helm().await?,
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let request = Request {
            cluster: &facts.cluster,
            control_plane: &facts.control_plane,
            version: &self.version,
        };
        let action = start_helm(&job_name(&task.terms.attempt_id), request, &facts.before);
        Ok(Action::Helm(action, Box::new(started)))
    }
}

fn started<F>(task: &Task, outcome: Outcome) -> Progress<F> {
    match outcome {
        Outcome::Waiting(why) if task.waited >= task.limits.overdue => {
            progress(task, Outcome::Failed(why))
        }
        outcome => progress(task, outcome),
    }
}
