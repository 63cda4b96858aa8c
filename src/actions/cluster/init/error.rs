//! Why `ichor init` ends before the cluster manages itself.

/// Why the work has ended. It can always be started again.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// A person has to act.
    #[error("{0}")]
    Ask(String),
    /// This has not changed for too long.
    #[error("{0}")]
    Late(String),
    /// A request is refused, or a file or a call has failed.
    #[error(transparent)]
    Failed(#[from] anyhow::Error),
}
