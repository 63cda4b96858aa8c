//! Finds out whether a machine is healthy before its task disrupts it.
//!
//! A machine must be healthy afterwards only if it was healthy before [one-health-check]. The
//! services of a busy machine can fail their checks for a few seconds. So a failed check is
//! repeated, and once a check has passed, no later failure changes the result.

use super::error::StepError;
use super::reader::Connection;
use super::task::{Progress, State, Task};
use std::time::Duration;

/// How long a failed check is repeated before the step continues anyway.
const RETRY_PERIOD: Duration = Duration::from_secs(15);

/// The result of the health check before the machine is disrupted.
pub(super) enum Baseline {
    /// The check was skipped, because the machine has already passed it, or is not expected to
    /// return.
    Unneeded,
    /// The machine is healthy.
    Passed,
    /// The check has failed. The text says why.
    Failed(String),
}

impl Baseline {
    /// Runs the check, unless the machine has passed it since its steps began.
    pub(super) async fn read<F>(
        task: &Task,
        connection: &dyn Connection<F>,
    ) -> Result<Self, StepError> {
        if task.entry.was_healthy == Some(true) {
            return Ok(Self::Unneeded);
        }
        Ok(Self::from_problem(
            connection.health_problem().await?.as_deref(),
        ))
    }

    /// Converts the result of a health check that the step has already run.
    pub(super) fn from_problem(problem: Option<&str>) -> Self {
        problem.map_or(Self::Passed, |why| Self::Failed(why.to_owned()))
    }

    /// Returns the progress to store before the step does its own work: either the note that the
    /// machine is healthy, or a wait for the next check. `None` means that the step can continue.
    pub(super) fn interim_progress<F>(&self, task: &Task) -> Option<Progress<F>> {
        match self {
            Self::Passed if task.entry.was_healthy != Some(true) => {
                let mut progress = task.in_progress(State::Advanced);
                progress.entry.was_healthy = Some(true);
                Some(progress)
            }
            Self::Failed(problem)
                if task.entry.was_healthy != Some(true)
                    && task.waited < RETRY_PERIOD.min(task.limits.settle) =>
            {
                Some(task.watching(&format!("Ichor repeats the health check: {problem}")))
            }
            Self::Unneeded | Self::Passed | Self::Failed(_) => None,
        }
    }
}
