//! The HTTP routes of a kind: read, decode, dispatch, trace and count.

use crate::admission::{self, Outcome};
use crate::load::body::{self, BodyError};
use crate::metrics::DecisionLabels;
use crate::paths::Paths;
use crate::request::AdmissionKind;
use crate::review::answer::Answer;
use crate::review::{self, ReviewError};
use crate::state::WebhookState;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use futures::FutureExt;
use http::{HeaderMap, StatusCode, header};
use std::panic::AssertUnwindSafe;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

/// Maximum size of a request body in bytes: two objects and their frame [bounded-reviews].
pub const MAX_BODY_BYTES: usize = 7 << 20;

/// The webhooks of a kind.
pub(crate) struct Webhooks {
    pub(crate) name: &'static str,
    pub(crate) paths: Paths,
    /// Whether deletions are sent to the webhook.
    #[cfg(test)]
    pub(crate) deletions: bool,
    pub(crate) routes: fn() -> Router<WebhookState>,
}

/// The webhooks of `K`.
pub(crate) const fn of<K: AdmissionKind>() -> Webhooks {
    Webhooks {
        name: K::KIND,
        paths: K::PATHS,
        #[cfg(test)]
        deletions: K::DELETION_RULE.is_some(),
        routes: routes::<K>,
    }
}

fn routes<K: AdmissionKind>() -> Router<WebhookState> {
    let Paths {
        mutate, validate, ..
    } = K::PATHS;
    Router::new()
        .route(mutate, post(serve_webhook::<K, true>))
        .route(validate, post(serve_webhook::<K, false>))
}

/// Answers within the request timeout, even if a rule panics. The API server treats status 500 as a failed webhook and
/// denies the request; other requests on the connection continue.
async fn serve_webhook<K: AdmissionKind, const MUTATES: bool>(
    State(state): State<WebhookState>,
    request: Request,
) -> Response {
    let webhook = if MUTATES {
        K::PATHS.mutate
    } else {
        K::PATHS.validate
    };
    // Monotonic clock, used only for the histogram.
    let started = std::time::Instant::now();
    let in_flight = state.0.metrics.start(webhook);
    let until = Instant::now() + state.0.settings.request_timeout;
    let work = AssertUnwindSafe(read_and_evaluate::<K, MUTATES>(
        &state, webhook, request, until,
    ))
    .catch_unwind();
    let metrics = &state.0.metrics;
    let answered = match timeout_at(until, work).await {
        Ok(Ok(answered)) => answered,
        Ok(Err(_panic)) => {
            tracing::error!(webhook, "a rule of admission panicked");
            metrics.panicked();
            let message = "the webhook failed; see its log";
            Err(http_error(
                StatusCode::INTERNAL_SERVER_ERROR,
                "Panic",
                message,
            ))
        }
        Err(_elapsed) => {
            let message = "the request timed out: try again";
            Err(http_error(StatusCode::GATEWAY_TIMEOUT, "Timeout", message))
        }
    };
    let response = answered.unwrap_or_else(|http_error| {
        metrics.decided(&unread_labels::<K>("error", http_error.reason));
        http_error.into_response()
    });
    drop(in_flight);
    metrics.answered(webhook, response.status().as_u16(), started.elapsed());
    response
}

async fn read_and_evaluate<K: AdmissionKind, const MUTATES: bool>(
    state: &WebhookState,
    webhook: &'static str,
    request: Request,
    until: Instant,
) -> Result<Response, HttpError> {
    let (parts, body) = request.into_parts();
    if !is_json(&parts.headers) {
        let code = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        let message = "the Content-Type must be application/json";
        return Err(http_error(code, "UnsupportedMediaType", message));
    }
    // Only the validating webhook applies the rules.
    let is_slow = K::IS_SLOW && !MUTATES;
    let first = if is_slow { 0 } else { body::LARGE };
    let budget = &state.0.budget;
    let read = body::read(budget, &parts.headers, body, MAX_BODY_BYTES, first);
    let Some(body) = state.0.incomplete_bodies.enter().wait(read).await else {
        let message = "too many requests with incomplete bodies: try again";
        return Err(http_error(StatusCode::SERVICE_UNAVAILABLE, "Busy", message));
    };
    let body = body?;
    drop(parts);
    // An answer with the UID of the review is better than an HTTP error after the timeout.
    let until = until - state.0.settings.request_timeout / 16;
    let Some(limit) = state.0.threads.of(body.len(), is_slow) else {
        return evaluate_body::<K, MUTATES>(state, webhook, &body.whole().bytes, until).await;
    };
    let (state, runtime) = (state.clone(), Handle::current());
    let work = move || {
        let body = body.whole();
        runtime.block_on(evaluate_body::<K, MUTATES>(
            &state,
            webhook,
            &body.bytes,
            until,
        ))
    };
    limit.run(work).await
}

/// Decodes the review in `body` and answers it.
async fn evaluate_body<K: AdmissionKind, const MUTATES: bool>(
    state: &WebhookState,
    webhook: &'static str,
    body: &[u8],
    until: Instant,
) -> Result<Response, HttpError> {
    let request = match review::decode(body) {
        Ok(request) => request,
        Err(ReviewError::BadRequest { uid, reason }) => {
            let message = format!("the request cannot be read: {reason}");
            let metrics = &state.0.metrics;
            metrics.decided(&unread_labels::<K>("denied", "BadRequest"));
            return Ok(Answer::bad_request(uid, message).into_response());
        }
        Err(error) => {
            let code = StatusCode::BAD_REQUEST;
            return Err(http_error(code, "BadRequest", &error.to_string()));
        }
    };
    let (operation, uid) = (request.operation.as_str(), request.uid.clone());
    // The boxes keep the future of the handler small, which axum and the timeouts copy several times.
    let outcome = async {
        if MUTATES {
            Box::pin(admission::mutate_request::<K>(state, webhook, request)).await
        } else {
            Box::pin(admission::validate_request::<K>(state, webhook, request)).await
        }
    };
    let outcome = timeout_at(until, outcome)
        .await
        .unwrap_or_else(|_elapsed| Outcome::too_slow(uid));
    state.0.metrics.decided(&DecisionLabels {
        resource: K::RESOURCE,
        operation,
        decision: outcome.decision,
        reason: outcome.reason,
    });
    Ok(outcome.answer.into_response())
}

/// Labels for a request whose operation is unknown.
fn unread_labels<K: AdmissionKind>(decision: &'static str, reason: &'static str) -> DecisionLabels {
    DecisionLabels {
        resource: K::RESOURCE,
        operation: "UNKNOWN",
        decision,
        reason,
    }
}

fn is_json(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.split(';').next())
        .is_some_and(|media| media.trim().eq_ignore_ascii_case("application/json"))
}

/// An HTTP error for a request that is not a valid review. The API server shows the message to the caller.
struct HttpError {
    code: StatusCode,
    /// Label in metrics.
    reason: &'static str,
    message: String,
}

fn http_error(code: StatusCode, reason: &'static str, message: &str) -> HttpError {
    HttpError {
        code,
        reason,
        message: message.to_owned(),
    }
}

impl From<BodyError> for HttpError {
    fn from(error: BodyError) -> Self {
        let (code, reason) = match error {
            BodyError::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, "TooLarge"),
            BodyError::Busy => (StatusCode::SERVICE_UNAVAILABLE, "Busy"),
            BodyError::Broken => (StatusCode::BAD_REQUEST, "BrokenOff"),
        };
        http_error(code, reason, &error.to_string())
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let Self {
            code,
            reason,
            message,
        } = self;
        tracing::warn!(code = code.as_u16(), reason, message, "invalid review");
        (code, message).into_response()
    }
}

#[cfg(test)]
#[path = "flood_tests.rs"]
mod flood;
