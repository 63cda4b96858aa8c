//! Why work on a machine cannot go on. Operations and reclaims share it.

use super::calls::{Cause, ReadFailure};
use ichor_crds::conditions::{machine, reclaim as reason};

/// Why a request cannot make its next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// Time can fix it. The request goes on by itself.
    Wait(Wait),
    /// A person must fix it, for this reason.
    Fail(String),
}

/// Something that time can fix (record 0060). An operation is `Paused` without a failure reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// Reason of the condition.
    pub reason: &'static str,
    /// The same as `reason`, or a more exact one if that also stands for other waits.
    pub cause: &'static str,
    /// The message, in Ichor's own words.
    pub message: String,
}

impl Wait {
    /// Creates a wait.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            cause: reason,
            message: message.into(),
        }
    }

    /// Sets a cause that is more exact than the reason.
    #[must_use]
    pub fn because(self, cause: &'static str) -> Self {
        Self { cause, ..self }
    }
}

impl Halt {
    /// Creates a halt that time can end.
    pub fn wait(reason: &'static str, message: impl Into<String>) -> Self {
        Self::Wait(Wait::new(reason, message))
    }

    /// Returns the message.
    pub fn text(&self) -> &str {
        match self {
            Self::Wait(wait) => &wait.message,
            Self::Fail(why) => why,
        }
    }
}

impl From<ReadFailure> for Halt {
    fn from(failure: ReadFailure) -> Self {
        let reason = match failure.cause {
            Cause::InvalidAddress | Cause::LocalAddress | Cause::WrongCa | Cause::Maintenance => {
                return Self::Fail(failure.message);
            }
            Cause::ClusterNotFound => reason::CLUSTER_NOT_FOUND,
            Cause::ClusterShuttingDown => machine::CLUSTER_SHUTTING_DOWN,
            Cause::ClusterTransitioning => machine::CLUSTER_TRANSITIONING,
            Cause::ClusterLocked => machine::CLUSTER_LOCK_HELD,
            Cause::BundleUnavailable => reason::SECRETS_BUNDLE_UNAVAILABLE,
            Cause::CredentialUnavailable => reason::CREDENTIAL_UNAVAILABLE,
            Cause::Unreachable => reason::UNREACHABLE,
            Cause::Rejected => reason::TALOS_CONNECT_FAILED,
            Cause::NotReady => reason::NOT_READY,
        };
        Self::wait(reason, failure.message)
    }
}
