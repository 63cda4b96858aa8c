//! Translates errors of Talos, of credentials and of the API server into the types that decisions use.

use crate::access::clusters::CredentialUnavailable;
use crate::access::kubernetes::AccessRefused;
use ichor_core::common::text::remote;
use ichor_core::machine_reconciler::Unread;
use ichor_core::operations::steps::{Contact, StepError};
use ichor_core::talos::calls::{Answer, Cause, NotCarriedOut, ReadFailure};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_talos::{Class, Kind, Outcome, TalosError};

/// The reason why a machine could not be read.
#[derive(Debug)]
pub enum ReadError {
    /// The API server failed, or this process is no longer the leader. The reconcile is retried with a growing backoff.
    Transient(anyhow::Error),
    /// The machine cannot be read, or its credentials cannot be used. This is part of the decision.
    Machine(ReadFailure),
}

impl ReadError {
    /// Creates the error for a machine that cannot be read.
    pub fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self::Machine(ReadFailure::new(cause, message))
    }

    /// Returns the reason, for a status.
    pub fn message(self) -> String {
        match self {
            Self::Machine(failure) => failure.message,
            Self::Transient(_) => "the API server does not respond".to_owned(),
        }
    }

    /// Creates the error for a credential that cannot be used. `cause` is the kind of credential.
    pub(super) fn credential(cause: Cause, error: CredentialUnavailable) -> Self {
        match error {
            CredentialUnavailable::Kubernetes(error) => error.into(),
            error => Self::new(cause, error.to_string()),
        }
    }
}

impl From<kube::Error> for ReadError {
    fn from(error: kube::Error) -> Self {
        Self::Transient(error.into())
    }
}

impl From<TalosError> for ReadError {
    fn from(error: TalosError) -> Self {
        let detail = error.verified_text().or(error.remote_text()).map(remote);
        tracing::debug!(address = %error.address(), remote = detail, "a call to a machine failed");
        let text = error.describe(remote);
        let cause = match (error.kind(), error.class()) {
            (Kind::LeaseLost, _) => return Self::Transient(anyhow::anyhow!(text)),
            (Kind::LocalAddress, _) => Cause::LocalAddress,
            (Kind::WrongCa, _) => Cause::WrongCa,
            (Kind::Maintenance, _) => Cause::Maintenance,
            (_, Class::Unreachable) => Cause::Unreachable,
            (_, Class::Refused) => Cause::Rejected,
            (_, Class::NotReady | Class::Busy | Class::Gone | Class::Invalid) => Cause::NotReady,
        };
        Self::new(cause, text)
    }
}

impl From<ReadError> for StepError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Machine(failure) => failure.into(),
            ReadError::Transient(error) => Self::Retry(error),
        }
    }
}

impl From<ReadError> for Unread {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Machine(failure) => Self::Failed(failure),
            ReadError::Transient(error) => Self::Retry(error),
        }
    }
}

impl From<CredentialUnavailable> for StepError {
    fn from(error: CredentialUnavailable) -> Self {
        ReadError::credential(Cause::BundleUnavailable, error).into()
    }
}

impl From<AccessRefused> for StepError {
    fn from(refused: AccessRefused) -> Self {
        Self::wait(KUBERNETES_UNAVAILABLE, refused.to_string())
    }
}

/// Converts the result of dialling a machine, for a step that decides about a failure itself.
pub fn contact<T>(dialled: Result<T, ReadError>) -> Result<Contact<T>, StepError> {
    match dialled {
        Ok(read) => Ok(Contact::Made(read)),
        Err(ReadError::Machine(failure)) => Ok(Contact::Failed(failure)),
        Err(error) => Err(error.into()),
    }
}

/// Converts the result of a call that changes a machine, and that contains no secret. `what` names the call in the log.
pub fn answer<T>(result: Result<T, TalosError>, what: &str) -> Answer {
    quoted_answer(result, what, remote)
}

/// Converts the result of any call that changes a machine.
pub(super) fn quoted_answer<T>(
    result: Result<T, TalosError>,
    what: &str,
    quote: impl Fn(&str) -> String,
) -> Answer {
    match result {
        Ok(_) => {
            tracing::info!("{what} was accepted");
            Answer::Accepted
        }
        Err(error) if error.outcome() == Outcome::NotCarriedOut => Answer::NotCarriedOut {
            cause: not_carried_out(error.kind(), error.class()),
            why: error.describe(quote),
        },
        Err(error) => {
            // After a timeout or a broken connection, the call may have been carried out [keep-uncertain-records].
            let error = error.describe(quote);
            tracing::warn!(%error, "{what} was sent, but no answer was received");
            Answer::Unknown
        }
    }
}

/// Returns why a call that failed with this error was not carried out.
fn not_carried_out(kind: Kind, class: Class) -> NotCarriedOut {
    match (kind, class) {
        (_, Class::Refused) => NotCarriedOut::NotAllowed,
        (_, Class::Invalid) => NotCarriedOut::Unsupported,
        (Kind::Answer | Kind::Volume, _) => NotCarriedOut::Refused,
        _ => NotCarriedOut::NotWritten,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_of_the_machine_counts_as_a_try() {
        use NotCarriedOut::{NotAllowed, NotWritten, Refused, Unsupported};
        for (kind, class, want) in [
            // FAILED_PRECONDITION, with and without "already in progress", and NOT_FOUND.
            (Kind::Answer, Class::NotReady, Refused),
            (Kind::Answer, Class::Busy, Refused),
            (Kind::Answer, Class::Gone, Refused),
            // A volume that is not located yet.
            (Kind::Volume, Class::NotReady, Refused),
            (Kind::Answer, Class::Invalid, Unsupported),
            (Kind::Unsupported, Class::Invalid, Unsupported),
            (Kind::Role, Class::Refused, NotAllowed),
            (Kind::ClientCertificate, Class::Refused, NotAllowed),
            (Kind::Closed, Class::Unreachable, NotWritten),
            (Kind::Connect, Class::Unreachable, NotWritten),
            (Kind::LeaseLost, Class::NotReady, NotWritten),
        ] {
            assert_eq!(not_carried_out(kind, class), want, "{kind:?} {class:?}");
        }
    }
}
