//! The steps that install, take over or upgrade Cilium.
//!
//! They run in the task of one control plane, which also runs the Helm Job. Their rules are in
//! `crate::cilium`, because `ichor init` uses them, too.

mod await_cilium;
mod await_helm;
mod start_helm;

pub(super) use await_cilium::AwaitCilium;
pub(super) use await_helm::AwaitHelm;
pub use start_helm::StartHelm;

use super::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use crate::talos::outcome::Outcome;

/// Converts the outcome of a Cilium step into the progress to store.
///
/// A failure goes back to the step `StartHelm`. A resume then creates a new Job, because the user
/// may have corrected the Helm values.
fn progress_after<F>(task: &Task, outcome: Outcome) -> Progress<F> {
    match outcome {
        Outcome::Done => task.finished(None),
        Outcome::Waiting(text) => task.watching(&text),
        Outcome::Failed(why) => Progress {
            entry: task.entry_at(StartHelm::ID, None),
            state: State::Halted(Halt::Fail(why)),
        },
    }
}
