//! Writes the AdmissionReview response.

use crate::review::{API_VERSION, KIND};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, header};
use ichor_core::common::warning::Warning;
use ichor_crds::text::escape;
use json_patch::Patch;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Status;
use serde::Serialize;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The response to one request. The API server prefixes the keys of the audit annotations with the name of the webhook.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Answer {
    uid: String,
    allowed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none")]
    patch: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    patch_type: Option<&'static str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    audit_annotations: BTreeMap<&'static str, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The same with their kinds. They go into the extensions of the response, for a caller in this process.
    #[serde(skip)]
    sorted: Vec<Warning>,
}

impl Answer {
    /// Allows the request.
    pub(crate) fn allowed(uid: String) -> Self {
        Self {
            uid,
            allowed: true,
            status: None,
            patch: None,
            patch_type: None,
            audit_annotations: BTreeMap::new(),
            warnings: Vec::new(),
            sorted: Vec::new(),
        }
    }

    /// Denies the request with `status`.
    pub(crate) fn denied(uid: String, status: Status) -> Self {
        Self {
            allowed: false,
            status: Some(visible(status)),
            ..Self::allowed(uid)
        }
    }

    /// Denies a request that is malformed.
    pub(crate) fn bad_request(uid: String, message: String) -> Self {
        Self::denied(uid, status(400, "BadRequest", message))
    }

    /// Rewrites a refusal so that Flux does not take it for one of an immutable field: by its code, its reason, or that word.
    pub(crate) fn prevent_deletion(&mut self) {
        let Some(refusal) = &mut self.status else {
            return;
        };
        let message = refusal
            .message
            .take()
            .unwrap_or_default()
            .replace("immutable", "unchangeable");
        if matches!(refusal.code, Some(409 | 422)) {
            *refusal = status(400, "BadRequest", message);
        } else {
            refusal.message = Some(message);
        }
    }

    /// Adds `patch`, unless it is empty.
    pub(crate) fn with_patch(mut self, patch: &Patch) -> Result<Self, serde_json::Error> {
        if !patch.0.is_empty() {
            self.patch = Some(STANDARD.encode(serde_json::to_vec(patch)?));
            self.patch_type = Some("JSONPatch");
        }
        Ok(self)
    }

    /// Adds audit annotations, and warnings for the caller.
    pub(crate) fn with_notes(
        mut self,
        audit: BTreeMap<&'static str, String>,
        mut warnings: Vec<Warning>,
    ) -> Self {
        let audit = audit.into_iter();
        self.audit_annotations = audit.map(|(key, text)| (key, visible_text(text))).collect();
        for warning in &mut warnings {
            warning.text = visible_text(std::mem::take(&mut warning.text));
        }
        self.warnings = warnings.iter().map(Warning::to_string).collect();
        self.sorted = warnings;
        self
    }
}

/// Escapes hidden characters in the Status: it contains text of the caller, and other people read it.
fn visible(mut status: Status) -> Status {
    status.message = status.message.map(visible_text);
    if let Some(details) = &mut status.details {
        details.name = details.name.take().map(visible_text);
        for cause in details.causes.iter_mut().flatten() {
            cause.field = cause.field.take().map(visible_text);
            cause.message = cause.message.take().map(visible_text);
        }
    }
    status
}

fn visible_text(text: String) -> String {
    match escape(&text) {
        Cow::Borrowed(_) => text,
        Cow::Owned(escaped) => escaped,
    }
}

/// A Status of a failure.
pub(crate) fn status(code: i32, reason: &str, message: String) -> Status {
    Status {
        code: Some(code),
        message: Some(message),
        reason: Some(reason.to_owned()),
        status: Some("Failure".to_owned()),
        ..Status::default()
    }
}

impl IntoResponse for Answer {
    fn into_response(mut self) -> Response {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct Frame {
            api_version: &'static str,
            kind: &'static str,
            response: Answer,
        }
        let sorted = std::mem::take(&mut self.sorted);
        let frame = Frame {
            api_version: API_VERSION,
            kind: KIND,
            response: self,
        };
        match serde_json::to_vec(&frame) {
            Ok(body) => {
                const JSON: HeaderValue = HeaderValue::from_static("application/json");
                let mut response = ([(header::CONTENT_TYPE, JSON)], body).into_response();
                if !sorted.is_empty() {
                    response.extensions_mut().insert(sorted);
                }
                response
            }
            Err(error) => {
                tracing::error!(%error, "cannot encode the answer");
                http::StatusCode::INTERNAL_SERVER_ERROR.into_response()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::review::denial::Denial;
    use crate::review::field::FieldError;

    #[test]
    fn an_answer_repeats_no_hidden_character_of_the_caller() {
        let bad = "a\u{202e}\u{200b}\u{2028}\u{e0041}\u{1b}\nb";
        let shown = r"a\u{202e}\u{200b}\u{2028}\u{e0041}\u{1b}\u{a}b";
        let denial = Denial::Invalid(vec![FieldError::invalid(bad.to_owned(), bad, bad)]);
        let answer = Answer::denied("1".to_owned(), denial.status("MachineReclaim", bad));
        let audit = BTreeMap::from([("address", bad.to_owned())]);
        let answer = answer.with_notes(audit, vec![bad.to_owned().into()]);
        let details = answer.status.as_ref().and_then(|s| s.details.as_ref());
        assert_eq!(details.and_then(|d| d.name.as_deref()), Some(shown));
        assert_eq!(answer.audit_annotations["address"], shown);
        assert_eq!(answer.warnings, [shown]);
        // JSON escapes control characters, so the decoded text is checked.
        let mut left = vec![serde_json::to_value(&answer).unwrap_or_default()];
        while let Some(value) = left.pop() {
            match value {
                serde_json::Value::String(text) => {
                    assert!(!text.contains(ichor_crds::text::is_hidden), "{text:?}");
                }
                serde_json::Value::Array(values) => left.extend(values),
                serde_json::Value::Object(fields) => left.extend(fields.into_values()),
                _ => {}
            }
        }
    }
}
