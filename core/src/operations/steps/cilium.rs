//! The steps that install, take over or upgrade Cilium. They are made through one control plane, on which the Job runs.

use super::{Cilium, Halt, Job, Outcome, Progress, State, Step};

impl Cilium {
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
