//! Why a step cannot go on.

use crate::talos::calls::ReadFailure;
use crate::talos::halt::{Halt, Wait};

/// What was read, or why it could not be read.
pub(super) type Read<T> = Result<T, Halt>;

/// Why a step cannot go on.
#[derive(Debug)]
pub enum StepError {
    /// Time can fix it. The operation pauses, and goes on by itself.
    Wait(Wait),
    /// A person must fix it, for this reason.
    Fail(String),
    /// Ichor's own API server has failed, or this process is no longer the leader. No status is written, and the reconcile is repeated.
    Retry(anyhow::Error),
}

impl StepError {
    /// Creates an error that time can fix.
    pub fn wait(reason: &'static str, message: impl Into<String>) -> Self {
        Self::Wait(Wait::new(reason, message))
    }

    /// Creates an error that needs a person.
    pub fn fail(why: impl Into<String>) -> Self {
        Self::Fail(why.into())
    }

    /// Creates an error that repeats the reconcile.
    pub fn retry(error: impl Into<anyhow::Error>) -> Self {
        Self::Retry(error.into())
    }

    /// Keeps the result of a read as a fact, for a step that decides about its failure itself. Only a retry ends the step.
    pub(super) fn as_fact<T>(read: Result<T, Self>) -> Result<Read<T>, Self> {
        match read {
            Ok(value) => Ok(Ok(value)),
            Err(error) => Ok(Err(error.into_halt()?)),
        }
    }

    /// Returns what the status reports. A retry stays an error.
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
