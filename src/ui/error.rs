//! Converts errors to Connect errors, with a code and a message that suits the web UI.

use crate::actions::api::creation::{Fate, NotCreated};
use crate::actions::api::error::{ActionError, explain_silent_webhook};
use crate::actions::api::refusal::in_plain_words;
use crate::actions::config::StoreError;
use crate::runtime::api_server::describe_auth;
use connectrpc::{ConnectError, ErrorCode};
use ichor_core::common::text::capitalized;
use ichor_crds::text::escape_lines;
use kube::client::AuthError;

/// Advice in error messages that only suits the command line. [`failed`] replaces it.
const RUN_AGAIN: &str = "run the command again";

/// Converts the error of an action. The first cause of a known type decides the code and the
/// message. Any other error becomes `FailedPrecondition`.
pub fn failed(error: impl Into<anyhow::Error>) -> ConnectError {
    let error = error.into();
    let known = error.chain().find_map(|cause| match cause.downcast_ref() {
        Some(StoreError::Kubernetes(action)) => classify_action_error(action),
        Some(StoreError::Changed(_)) => Some((ErrorCode::Aborted, cause.to_string())),
        _ => cause
            .downcast_ref()
            .and_then(classify_action_error)
            .or_else(|| cause.downcast_ref().map(classify_kube_error)),
    });
    let (code, text) =
        known.unwrap_or_else(|| (ErrorCode::FailedPrecondition, format!("{error:#}")));
    ConnectError::new(
        code,
        escape_lines(&text).replace(RUN_AGAIN, "open it again"),
    )
}

/// Converts the error of a request to create an object. If the object may exist despite the error,
/// the message says so.
pub fn not_created(failure: NotCreated) -> ConnectError {
    match failure.fate {
        Fate::Unknown(name) => ConnectError::unavailable(format!(
            "It is not known whether {name} was created. Look at the list before you start another."
        )),
        _ => failed(failure.error),
    }
}

/// Returns the error for an invalid field of a request.
pub fn invalid(field: &str, why: impl std::fmt::Display) -> ConnectError {
    ConnectError::invalid_argument(escape_lines(&format!("{field}: {why}")))
}

/// Returns the code and the message for an action's error, or `None` if it has no specific code.
fn classify_action_error(error: &ActionError) -> Option<(ErrorCode, String)> {
    let code = match error {
        ActionError::Kube(error) => return Some(classify_kube_error(error)),
        ActionError::Unresolved(_) => ErrorCode::NotFound,
        ActionError::Ambiguous(_) => ErrorCode::InvalidArgument,
        ActionError::NotAllowed(_) => ErrorCode::PermissionDenied,
        ActionError::Changed(_) | ActionError::Contended { .. } => ErrorCode::Aborted,
        ActionError::Deadline(_) | ActionError::Unanswered => ErrorCode::Unavailable,
        ActionError::Undecodable(_) => return None,
    };
    Some((code, error.to_string()))
}

/// Returns the code and the message for a failed request to the API server.
fn classify_kube_error(error: &kube::Error) -> (ErrorCode, String) {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |cause| {
        cause.source()
    });
    if let Some(auth) = causes
        .clone()
        .find_map(|cause| cause.downcast_ref::<AuthError>())
    {
        return (ErrorCode::Unavailable, describe_auth(auth));
    }
    let kube::Error::Api(status) = error else {
        let cause = causes.last().map_or_default(ToString::to_string);
        return (
            ErrorCode::Unavailable,
            format!("The Kubernetes API server does not respond: {cause}"),
        );
    };
    if let Some(text) = explain_silent_webhook(&status.message) {
        return (ErrorCode::Unavailable, text);
    }
    let code = match status.code {
        401 => {
            let text = "The Kubernetes API server does not accept your credentials. They may have expired.";
            return (ErrorCode::Unauthenticated, text.to_owned());
        }
        404 if status.reason != "NotFound" => {
            let text = "The cluster does not have the resource types of Ichor. Check the context of the kubeconfig, or install Ichor.";
            return (ErrorCode::FailedPrecondition, text.to_owned());
        }
        400 | 413 | 422 => ErrorCode::InvalidArgument,
        403 => ErrorCode::PermissionDenied,
        404 => ErrorCode::NotFound,
        409 if status.is_already_exists() => ErrorCode::AlreadyExists,
        409 => ErrorCode::Aborted,
        _ => ErrorCode::Unavailable,
    };
    (code, plain_message(&status.message))
}

/// Rewrites a message of the API server for the user.
fn plain_message(message: &str) -> String {
    // A rejection by admission has a prefix that only names the webhook or the policy, and the
    // object.
    let text = ["denied the request: ", "denied request: ", " is invalid: "]
        .iter()
        .fold(message, |text, prefix_end| {
            text.split_once(prefix_end).map_or(text, |(_, rest)| rest)
        });
    let plain = in_plain_words(text);
    // If a leading field path was replaced with words, capitalize them as the start of a sentence.
    let starts_with_field = text.starts_with("spec.") && !plain.starts_with("spec.");
    if starts_with_field {
        capitalized(plain)
    } else {
        plain
    }
}
