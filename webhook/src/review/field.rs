//! Field errors in the format of kubectl, such as `spec.address: Invalid value: "x": is not an IP address`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::StatusCause;
use std::borrow::Cow;
use std::fmt;

/// The path of a field; most are static.
pub type Path = Cow<'static, str>;

/// The types of field errors in Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The value is not valid.
    Invalid(String),
    /// The field requires a value.
    Required,
    /// The field may not be set or changed.
    Forbidden,
    /// The value refers to an object that does not exist.
    NotFound(String),
    /// Another object has the same value, which must be unique.
    Duplicate(String),
    /// A list or map has too many items.
    TooMany,
    /// A text is too long.
    TooLong,
}

/// An error in one field, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// Path of the field, such as `spec.clusterRef.name`.
    pub path: Path,
    /// The type of the error.
    pub cause: Cause,
    /// The problem and the remedy.
    pub detail: String,
}

impl FieldError {
    /// `value` is not valid for `path`.
    pub fn invalid(path: impl Into<Path>, value: &str, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::Invalid(value.to_owned()), detail)
    }

    /// `path` requires a value.
    pub fn required(path: impl Into<Path>, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::Required, detail)
    }

    /// `path` may not be set or changed.
    pub fn forbidden(path: impl Into<Path>, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::Forbidden, detail)
    }

    /// `path` refers to an object that does not exist.
    pub fn not_found(path: impl Into<Path>, value: &str, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::NotFound(value.to_owned()), detail)
    }

    /// Another object has the value of `path`, which must be unique.
    pub fn duplicate(path: impl Into<Path>, value: &str, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::Duplicate(value.to_owned()), detail)
    }

    /// The list or map at `path` has too many items.
    pub fn too_many(path: impl Into<Path>, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::TooMany, detail)
    }

    /// The text at `path` is too long. The error does not repeat it.
    pub fn too_long(path: impl Into<Path>, detail: impl Into<String>) -> Self {
        Self::new(path, Cause::TooLong, detail)
    }

    fn new(path: impl Into<Path>, cause: Cause, detail: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            cause,
            detail: detail.into(),
        }
    }

    /// The error without its path.
    fn text(&self) -> String {
        match &self.cause {
            Cause::Invalid(value) => format!("Invalid value: {value:?}: {}", self.detail),
            Cause::Required => format!("Required value: {}", self.detail),
            Cause::Forbidden => format!("Forbidden: {}", self.detail),
            Cause::Duplicate(value) => format!("Duplicate value: {value:?}: {}", self.detail),
            Cause::NotFound(value) => format!("Not found: {value:?}: {}", self.detail),
            Cause::TooMany => format!("Too many: {}", self.detail),
            Cause::TooLong => format!("Too long: {}", self.detail),
        }
    }

    /// The cause in a Status, which kubectl prints on a separate line.
    pub(crate) fn status_cause(&self) -> StatusCause {
        let reason = match self.cause {
            Cause::Invalid(_) => "FieldValueInvalid",
            Cause::Required => "FieldValueRequired",
            Cause::Forbidden => "FieldValueForbidden",
            Cause::Duplicate(_) => "FieldValueDuplicate",
            Cause::NotFound(_) => "FieldValueNotFound",
            Cause::TooMany => "FieldValueTooMany",
            Cause::TooLong => "FieldValueTooLong",
        };
        StatusCause {
            field: Some(self.path.to_string()),
            message: Some(self.text()),
            reason: Some(reason.to_owned()),
        }
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_format_of_kubernetes() {
        for (error, want, reason) in [
            (
                FieldError::invalid("spec.address", "x", "is not an IP address"),
                r#"spec.address: Invalid value: "x": is not an IP address"#,
                "FieldValueInvalid",
            ),
            (
                FieldError::required("spec.clusterRef", "name the cluster"),
                "spec.clusterRef: Required value: name the cluster",
                "FieldValueRequired",
            ),
            (
                FieldError::forbidden("spec.confirmUUID", "not at creation"),
                "spec.confirmUUID: Forbidden: not at creation",
                "FieldValueForbidden",
            ),
            (
                FieldError::not_found("spec.clusterRef.name", "prd", "there is prod"),
                r#"spec.clusterRef.name: Not found: "prd": there is prod"#,
                "FieldValueNotFound",
            ),
            (
                FieldError::duplicate("spec.address", "10.5.0.7", "taken"),
                r#"spec.address: Duplicate value: "10.5.0.7": taken"#,
                "FieldValueDuplicate",
            ),
            (
                FieldError::too_many("spec.volumes", "33: must have at most 32 items"),
                "spec.volumes: Too many: 33: must have at most 32 items",
                "FieldValueTooMany",
            ),
            (
                FieldError::too_long("spec.patch", "may not be longer than 9 characters"),
                "spec.patch: Too long: may not be longer than 9 characters",
                "FieldValueTooLong",
            ),
        ] {
            assert_eq!(error.to_string(), want);
            assert_eq!(error.status_cause().reason.as_deref(), Some(reason));
            assert_eq!(
                error.status_cause().field.as_deref(),
                Some(error.path.as_ref())
            );
        }
    }
}
