//! The steps that install, take over or upgrade Cilium. They are made through one control plane, on which the Job runs.

use super::{Halt, Job, Progress, State, Step};
use crate::cilium::Outcome;

/// A step for Cilium.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cilium {
    /// Create the Job of this attempt, unless it exists.
    Start,
    /// Wait for the Job. It is not created again if it is gone.
    Helm,
    /// Wait for the agents and the Nodes.
    Rollout,
}

impl Cilium {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Start => "starting Helm",
            Self::Helm => "running Helm",
            Self::Rollout => "waiting for Cilium",
        }
    }

    /// Determines what follows from the step. After a failure, a resume begins with a new Job, because the values may have been corrected.
    pub fn progress<F>(self, job: &Job, outcome: Outcome) -> Progress<F> {
        match outcome {
            Outcome::Done => job.after(Step::Cilium(self), None),
            Outcome::Waiting(text) if self != Self::Start || job.waited < job.limits.overdue => {
                job.watching(Step::Cilium(self), &text)
            }
            Outcome::Waiting(why) | Outcome::Failed(why) => Progress {
                entry: job.at(Step::Cilium(Self::Start), None),
                state: State::Halted(Halt::Fail(why)),
            },
        }
    }
}
