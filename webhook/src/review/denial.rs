//! Reasons to deny a request, and their Status.

use crate::ports::LookupError;
use crate::review::answer;
use crate::review::field::FieldError;
use ichor_crds::GROUP;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Status, StatusDetails};

/// A lookup that failed. The request is denied, because it cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedLookup {
    /// Completes `cannot check …`, such as `whether user "a" has verb "approve"`.
    pub(crate) what: String,
    /// Why the lookup failed.
    pub(crate) error: LookupError,
}

impl LookupError {
    /// Adds what was being checked.
    pub(crate) fn about(self, what: impl Into<String>) -> FailedLookup {
        FailedLookup {
            what: what.into(),
            error: self,
        }
    }
}

/// Why a request is denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    /// The caller lacks a permission.
    Forbidden(String),
    /// Fields are invalid; all errors are reported at once [report-all-errors].
    Invalid(Vec<FieldError>),
    /// A lookup failed.
    FailedLookup(FailedLookup),
}

impl From<FailedLookup> for Denial {
    fn from(unknown: FailedLookup) -> Self {
        Self::FailedLookup(unknown)
    }
}

impl Denial {
    /// The reason of the Status, which is also a label in metrics, and its HTTP code.
    fn reason_and_code(&self) -> (&'static str, i32) {
        match self {
            Self::Forbidden(_) => ("Forbidden", 403),
            Self::Invalid(_) => ("Invalid", 422),
            Self::FailedLookup(FailedLookup {
                error: LookupError::Deadline,
                ..
            }) => ("Timeout", 504),
            Self::FailedLookup(_) => ("InternalError", 500),
        }
    }

    /// The reason of the Status, which is also a label in metrics.
    pub(crate) fn reason(&self) -> &'static str {
        self.reason_and_code().0
    }

    /// The message for an object of `kind` with this name, in the format of the API server.
    pub(crate) fn message(&self, kind: &str, name: &str) -> String {
        match self {
            Self::Forbidden(message) => message.clone(),
            Self::Invalid(errors) => {
                let all: Vec<String> = errors.iter().map(ToString::to_string).collect();
                let all = match all.as_slice() {
                    [one] => one.clone(),
                    many => format!("[{}]", many.join(", ")),
                };
                format!("{kind}.{GROUP} {name:?} is invalid: {all}")
            }
            Self::FailedLookup(FailedLookup {
                what,
                error: error @ LookupError::TooMany(_),
            }) => format!("cannot check {what}: {error}"),
            Self::FailedLookup(FailedLookup { what, error }) => {
                format!("cannot check {what}: {error}; try again")
            }
        }
    }

    /// The Status. kubectl prints its causes line by line.
    pub(crate) fn status(&self, kind: &str, name: &str) -> Status {
        let (reason, code) = self.reason_and_code();
        let mut status = answer::status(code, reason, self.message(kind, name));
        if let Self::Invalid(errors) = self {
            status.details = Some(StatusDetails {
                group: Some(GROUP.to_owned()),
                kind: Some(kind.to_owned()),
                name: Some(name.to_owned()),
                causes: Some(errors.iter().map(FieldError::status_cause).collect()),
                ..StatusDetails::default()
            });
        }
        status
    }
}
