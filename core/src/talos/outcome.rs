//! The result of checking on a step that takes time, such as a reboot.

/// Whether a step is done, is still waiting, or has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The step is done.
    Done,
    /// The step is not done yet. The text says what it waits for.
    Waiting(String),
    /// The step has failed. The text says why.
    Failed(String),
}
