//! The state of a step that Ichor watches.

/// The state of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is done.
    Done,
    /// It waits for this.
    Waiting(String),
    /// It has failed, for this reason.
    Failed(String),
}
