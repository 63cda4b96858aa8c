//! The warnings that admission returns for a request that it accepts.
//!
//! `ichor config validate` and the comparison of a Git commit run the same checks as admission.
//! They decide how to treat a warning by its [`WarningKind`], never by its text
//! [prose-decides-nothing].

use std::fmt;

/// A warning about a valid request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The category of the warning.
    pub kind: WarningKind,
    /// The path of the field, or `None` if the warning is about the whole object.
    pub path: Option<&'static str>,
    /// The problem, and its remedy.
    pub text: String,
}

/// The category of a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WarningKind {
    /// The request probably has a mistake.
    Mistake,
    /// Talos will reject the configuration, so no machine gets the change.
    Rejected,
    /// A value is wrong unless a tool such as Flux replaces its `${…}`. Files are checked before
    /// that replacement, so only admission sees the final value.
    Variable,
    /// The request would be rejected, but is accepted because the object is restored or adopted.
    Excused,
    /// The warning may apply permanently, even to a healthy cluster.
    Lasting,
    /// The patch lets Pods use the Talos API. A healthy cluster may have this warning permanently.
    ApiAccess,
    /// The configuration of a machine had this problem before the request.
    AsBefore,
    /// The patch is invalid, but so was its stored version.
    StillInvalid,
    /// The Secret of a patch does not exist yet.
    NoPatchSecret,
    /// The request makes another patch or machine unusable. A check of that other object reports
    /// the problem, too.
    BreaksOther,
}

impl Warning {
    /// Creates a warning about a whole object.
    pub fn new(kind: WarningKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            path: None,
            text: text.into(),
        }
    }

    /// Creates a warning about a field.
    pub fn at(path: &'static str, kind: WarningKind, text: impl Into<String>) -> Self {
        Self {
            path: Some(path),
            ..Self::new(kind, text)
        }
    }
}

impl From<String> for Warning {
    fn from(text: String) -> Self {
        Self::new(WarningKind::Mistake, text)
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == WarningKind::AsBefore {
            out.write_str("as before: ")?;
        }
        match self.path {
            Some(path) => write!(out, "{path}: {}", self.text),
            None => out.write_str(&self.text),
        }
    }
}
