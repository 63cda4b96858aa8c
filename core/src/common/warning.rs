//! A warning of admission. `ichor config validate` and the diff of a commit sort it by its kind, and never by its words [prose-decides-nothing].

use std::fmt;

/// A warning about a valid request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Warning {
    /// What it means.
    pub kind: WarningKind,
    /// The field that it is about, if it has one.
    pub path: Option<&'static str>,
    /// The problem, and its remedy.
    pub text: String,
}

/// What a warning means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WarningKind {
    /// The request probably has a mistake.
    Mistake,
    /// A value is wrong unless a tool such as Flux replaces its `${…}`. Only the API server has the
    /// final text, so a check of files leaves this out.
    Variable,
    /// It would be a refusal, if the object were not restored or adopted.
    Excused,
    /// A healthy cluster may keep it for ever.
    Lasting,
    /// The patch lets Pods use the Talos API. This may last, too.
    ApiAccess,
    /// The configuration of a machine had this problem before the request.
    AsBefore,
    /// The stored patch was invalid, too.
    StillInvalid,
    /// The Secret of a patch does not exist yet.
    NoPatchSecret,
    /// The request leaves a patch or a machine unusable, whose own check finds that as well.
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
