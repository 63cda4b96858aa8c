//! Finds out whether a machine was healthy before its task disrupts it. Only then must it be healthy afterwards [one-health-check].
//!
//! The services of a busy machine fail their checks for some seconds. So a failed check is repeated, and one that has passed is never taken back.

use super::error::StepError;
use super::reader::Connection;
use super::task::{Progress, State, Task};
use std::time::Duration;

/// Time for which a failed check is repeated.
const REPEATED_FOR: Duration = Duration::from_secs(15);

/// The health check of a machine that is not disrupted yet.
pub(super) enum Baseline {
    /// It is not read, because the machine has passed it before, or does not have to return.
    Unneeded,
    Passed,
    /// It has failed, for this reason.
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
        Ok(Self::of(connection.problem().await?.as_deref()))
    }

    /// Takes the result of a check that the step has run anyway.
    pub(super) fn of(problem: Option<&str>) -> Self {
        problem.map_or(Self::Passed, |why| Self::Failed(why.to_owned()))
    }

    /// Returns what comes before the work of the step: the record that the machine is healthy, or the wait for another check.
    pub(super) fn progress<F>(&self, task: &Task) -> Option<Progress<F>> {
        match self {
            Self::Passed if task.entry.was_healthy != Some(true) => {
                let mut progress = task.in_progress(State::Advanced);
                progress.entry.was_healthy = Some(true);
                Some(progress)
            }
            Self::Failed(problem)
                if task.entry.was_healthy != Some(true)
                    && task.waited < REPEATED_FOR.min(task.limits.settle) =>
            {
                Some(task.watching(&format!("Ichor repeats the health check: {problem}")))
            }
            Self::Unneeded | Self::Passed | Self::Failed(_) => None,
        }
    }
}
