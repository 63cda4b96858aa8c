//! The errors that stop `ichor init` before the cluster manages itself.

/// Why `ichor init` has stopped. It is always safe to run the command again.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The user has to act. The text says how.
    #[error("{0}")]
    NeedsUser(String),
    /// A step has exceeded its time limit. The text says what the step was waiting for.
    #[error("{0}")]
    TimedOut(String),
    /// The request is invalid, or a file operation or an API call has failed.
    #[error(transparent)]
    Failed(#[from] anyhow::Error),
}
