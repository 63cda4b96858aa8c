//! Gives each error its code.

use crate::actions::api::creation::{Fate, NotCreated};
use crate::actions::api::error::{ActionError, explain_silent_webhook};
use crate::actions::api::refusal::in_plain_words;
use crate::actions::config::StoreError;
use crate::runtime::api_server::describe_auth;
use connectrpc::{ConnectError, ErrorCode};
use ichor_crds::text::escape_lines;
use kube::client::AuthError;

/// The advice of the command line, which does not fit a page.
const AGAIN: &str = "run the command again";

/// Converts the error of an action.
pub fn failed(error: impl Into<anyhow::Error>) -> ConnectError {
    let error = error.into();
    let known = error.chain().find_map(|cause| match cause.downcast_ref() {
        Some(StoreError::Kubernetes(action)) => of_action(action),
        Some(StoreError::Changed(_)) => Some((ErrorCode::Aborted, cause.to_string())),
        _ => cause
            .downcast_ref()
            .and_then(of_action)
            .or_else(|| cause.downcast_ref().map(of_request)),
    });
    let (code, text) =
        known.unwrap_or_else(|| (ErrorCode::FailedPrecondition, format!("{error:#}")));
    ConnectError::new(code, escape_lines(&text).replace(AGAIN, "open it again"))
}

/// Converts the error of a creation, which may have happened all the same.
pub fn not_created(failure: NotCreated) -> ConnectError {
    match failure.fate {
        Fate::Unknown(name) => ConnectError::unavailable(format!(
            "It is not known whether {name} was created. Look at the list before you start another."
        )),
        _ => failed(failure.error),
    }
}

/// Returns the error for a field of a request.
pub fn invalid(field: &str, why: impl std::fmt::Display) -> ConnectError {
    ConnectError::invalid_argument(escape_lines(&format!("{field}: {why}")))
}

fn of_action(error: &ActionError) -> Option<(ErrorCode, String)> {
    let code = match error {
        ActionError::Kube(error) => return Some(of_request(error)),
        ActionError::Unresolved(_) => ErrorCode::NotFound,
        ActionError::Ambiguous(_) => ErrorCode::InvalidArgument,
        ActionError::NotAllowed(_) => ErrorCode::PermissionDenied,
        ActionError::Changed(_) | ActionError::Contended { .. } => ErrorCode::Aborted,
        ActionError::Deadline(_) | ActionError::Unanswered => ErrorCode::Unavailable,
        ActionError::Undecodable(_) => return None,
    };
    Some((code, error.to_string()))
}

fn of_request(error: &kube::Error) -> (ErrorCode, String) {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |it| it.source());
    if let Some(auth) = causes.clone().find_map(|it| it.downcast_ref::<AuthError>()) {
        return (ErrorCode::Unavailable, describe_auth(auth));
    }
    let kube::Error::Api(status) = error else {
        let cause = causes.last().map(ToString::to_string).unwrap_or_default();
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
    // The frame of a refusal by admission only names the webhook or the policy, and the object.
    let text = ["denied the request: ", "denied request: ", " is invalid: "]
        .iter()
        .fold(status.message.as_str(), |text, frame| {
            text.split_once(frame).map_or(text, |it| it.1)
        });
    let mut plain = in_plain_words(text);
    // The name of a field now starts the sentence.
    let starts_with_field = text.starts_with("spec.") && !plain.starts_with("spec.");
    if let Some(first) = plain.get_mut(..1).filter(|_| starts_with_field) {
        first.make_ascii_uppercase();
    }
    (code, plain)
}
