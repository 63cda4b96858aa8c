//! The error type of steps, which says whether an operation waits, fails or retries.

use crate::talos::calls::ReadFailure;
use crate::talos::halt::{Halt, Wait};

/// The result of a read whose failure the step handles itself.
pub(super) type ReadResult<T> = Result<T, Halt>;

/// The reason why a step cannot continue.
#[derive(Debug)]
pub enum StepError {
    /// The problem may resolve itself. The operation waits, and continues automatically.
    Wait(Wait),
    /// The user must fix the problem that the text describes.
    Fail(String),
    /// A request to the API server that stores Ichor's objects has failed, or this process is no
    /// longer the leader. No status is written, and the reconcile is repeated.
    Retry(anyhow::Error),
}

impl StepError {
    /// Creates an error that makes the operation wait.
    pub fn wait(reason: &'static str, message: impl Into<String>) -> Self {
        Self::Wait(Wait::new(reason, message))
    }

    /// Creates an error that the user must fix.
    pub fn fail(why: impl Into<String>) -> Self {
        Self::Fail(why.into())
    }

    /// Creates an error that repeats the reconcile.
    pub fn retry(error: impl Into<anyhow::Error>) -> Self {
        Self::Retry(error.into())
    }

    /// Moves a failed read into the inner result, so that the step can decide what the failure
    /// means. Only [`Self::Retry`] stays an outer error and ends the step.
    pub(super) fn catch_halt<T>(read: Result<T, Self>) -> Result<ReadResult<T>, Self> {
        match read {
            Ok(value) => Ok(Ok(value)),
            Err(error) => Ok(Err(error.into_halt()?)),
        }
    }

    /// Converts the error into the wait or failure that the status reports. [`Self::Retry`] stays
    /// an error, because it writes no status.
    pub fn into_halt(self) -> anyhow::Result<Halt> {
        match self {
            Self::Wait(wait) => Ok(Halt::Wait(wait)),
            Self::Fail(why) => Ok(Halt::Fail(why)),
            Self::Retry(error) => Err(error),
        }
    }
}

impl From<anyhow::Error> for StepError {
    fn from(error: anyhow::Error) -> Self {
        Self::Retry(error)
    }
}

impl From<Halt> for StepError {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Wait(wait) => Self::Wait(wait),
            Halt::Fail(why) => Self::Fail(why),
        }
    }
}

impl From<ReadFailure> for StepError {
    fn from(failure: ReadFailure) -> Self {
        Halt::from(failure).into()
    }
}
