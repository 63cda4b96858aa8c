//! Errors of requests to the API server.

use ichor_core::cluster::webhook_check::failed_call;
use kube::client::AuthError;
use kube::core::dynamic::ParseDynamicObjectError;
use std::error::Error;
use std::fmt;
use std::future::Future;
use std::time::Duration;

/// Time limit for one request to the API server. Admission may call a webhook twice, for five seconds each.
const REQUEST_DEADLINE: Duration = Duration::from_secs(30);

/// The reason why an action failed.
#[derive(Debug)]
pub enum ActionError {
    /// The API server rejected the request, or could not be reached.
    Kube(kube::Error),
    /// The API server received the request but did not answer.
    Deadline(&'static str),
    /// The caller stopped waiting for the answer.
    Unanswered,
    /// A name belongs to no object.
    Unresolved(String),
    /// A name belongs to several objects.
    Ambiguous(String),
    /// An object cannot be decoded.
    Undecodable(ParseDynamicObjectError),
    /// The user does not have the required rights. Nothing was sent.
    NotAllowed(String),
    /// The object is not as the user has seen it. Nothing was changed.
    Changed(String),
    /// Other clients changed the object at every attempt.
    Contended {
        /// The object, as kubectl names it.
        object: String,
        /// Number of attempts.
        attempts: u32,
    },
}

// These are not derived, because kube prints a refusal with a dump of its whole `Status`, also as a source.
impl fmt::Display for ActionError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kube(kube::Error::Api(status)) => out.write_str(&status.message),
            Self::Kube(error) => error.fmt(out),
            Self::Undecodable(error) => error.fmt(out),
            Self::Deadline(action) => {
                write!(out, "the API server did not respond in time while {action}")
            }
            Self::Unanswered => out.write_str("the API server did not respond"),
            Self::Unresolved(text) | Self::Ambiguous(text) | Self::NotAllowed(text) => {
                out.write_str(text)
            }
            Self::Changed(object) => write!(
                out,
                "{object} changed after it was shown, so nothing was written; run the command again"
            ),
            Self::Contended { object, attempts } => write!(
                out,
                "{object} was changed by other clients {attempts} times in a row; try again"
            ),
        }
    }
}

impl Error for ActionError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Kube(error) if !matches!(error, kube::Error::Api(_)) => error.source(),
            Self::Undecodable(error) => error.source(),
            _ => None,
        }
    }
}

impl From<kube::Error> for ActionError {
    fn from(error: kube::Error) -> Self {
        Self::Kube(error)
    }
}

impl From<ParseDynamicObjectError> for ActionError {
    fn from(error: ParseDynamicObjectError) -> Self {
        Self::Undecodable(error)
    }
}

impl ActionError {
    /// Whether the user's roles lack a permission. A refused `--as` is an error of the command.
    pub(crate) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Kube(kube::Error::Api(status)) if status.code == 403 && !status.message.contains("cannot impersonate"))
    }

    /// Whether the request was certainly not carried out, because the API server rejected it, or there were no credentials to send it.
    /// After any other error, it may have been carried out.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Self::Kube(kube::Error::Api(status)) => {
                (400..500).contains(&status.code) && status.code != 408
            }
            Self::Kube(kube::Error::Service(cause)) => cause.is::<AuthError>(),
            Self::NotAllowed(_) | Self::Changed(_) | Self::Unresolved(_) | Self::Ambiguous(_) => {
                true
            }
            _ => false,
        }
    }

    /// Whether an object with this name already exists.
    pub(crate) fn is_already_exists(&self) -> bool {
        matches!(self, Self::Kube(kube::Error::Api(status)) if status.is_already_exists())
    }

    /// Whether an object with a random name was certainly not created. If the name exists, a proxy has sent the request twice.
    pub(crate) fn is_not_created(&self) -> bool {
        self.is_refusal() && !self.is_already_exists()
    }

    /// Whether the API server itself failed, for example because it cannot reach a webhook. Errors of a proxy are not included.
    pub(crate) fn is_internal(&self) -> bool {
        matches!(self, Self::Kube(kube::Error::Api(status)) if status.code == 500)
    }

    /// Whether a later attempt may succeed, because the API server was not reachable, was too busy, or did not answer.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Kube(kube::Error::Api(status)) => {
                status.code >= 500 || status.code == 429 || status.code == 410
            }
            Self::Kube(kube::Error::Service(_) | kube::Error::HyperError(_))
            | Self::Deadline(_)
            | Self::Contended { .. } => true,
            _ => false,
        }
    }
}

/// Returns the failed request to the API server that has caused an error.
pub(crate) fn failed_request(error: &anyhow::Error) -> Option<&kube::Error> {
    error.chain().find_map(|cause| match cause.downcast_ref() {
        Some(ActionError::Kube(kube)) => Some(kube),
        _ => cause.downcast_ref(),
    })
}

/// Explains the error of an API server that cannot reach Ichor's webhook; `None` for other errors.
pub(crate) fn explain_silent_webhook(message: &str) -> Option<String> {
    let cause = failed_call(message)?;
    Some(format!(
        "Ichor's webhook does not respond, so this request was not stored ({cause}). To see whether the controller runs: ichor status"
    ))
}

/// Runs one request with a time limit, because an API server may accept connections and never answer.
pub(crate) async fn bounded<T>(
    action: &'static str,
    request: impl Future<Output = kube::Result<T>>,
) -> Result<T, ActionError> {
    match tokio::time::timeout(REQUEST_DEADLINE, request).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(ActionError::Deadline(action)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_only_the_sentence_of_the_api_server() {
        let status =
            kube::core::Status::failure("secrets is forbidden", "Forbidden").with_code(403);
        let error = anyhow::Error::new(ActionError::Kube(kube::Error::Api(status.boxed())));
        assert_eq!(format!("{error:#}"), "secrets is forbidden");
    }
}
