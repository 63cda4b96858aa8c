//! The steps that install, take over or upgrade Cilium. They are made through one control plane, on which the Job runs. `ichor init` shares
//! their rules, which are in `crate::cilium`.

mod await_cilium;
mod await_helm;
mod start_helm;

pub(super) use await_cilium::AwaitCilium;
pub(super) use await_helm::AwaitHelm;
pub use start_helm::StartHelm;

use super::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use crate::talos::outcome::Outcome;

/// Determines what follows from a step. After a failure, a resume begins with a new Job, because the values may have been corrected.
fn progress<F>(task: &Task, outcome: Outcome) -> Progress<F> {
    match outcome {
        Outcome::Done => task.finished(None),
        Outcome::Waiting(text) => task.watching(&text),
        Outcome::Failed(why) => Progress {
            entry: task.entry_at(StartHelm::ID, None),
            state: State::Halted(Halt::Fail(why)),
        },
    }
}
