//! Collects the findings of a validation, each with its file and line.

use super::document::{Document, RENDER_FIRST};
use super::patch_lines::{self, Located};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Ichor or Talos would refuse the object, or Git would commit a secret.
    Error,
    /// Ichor would accept the object, but the user should review it.
    Warning,
    /// A remark on how the files were read, or on something that may be intended. A note does not
    /// affect the exit code.
    Note,
}

/// A mistake at a line of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The name of the file.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// How serious the finding is.
    pub severity: Severity,
    /// The message, which names the object, the field, the cause and the remedy. It may contain
    /// control characters.
    pub text: String,
}

/// A finding that does not have the name of its file yet.
#[derive(Clone, Debug)]
pub struct Problem {
    pub(super) severity: Severity,
    pub(super) line: usize,
    pub(super) text: String,
    /// Whether the file certainly has a readable secret, which Git must not commit.
    pub(super) is_leak: bool,
}

impl Problem {
    pub(super) fn new(severity: Severity, line: usize, text: impl Into<String>) -> Self {
        let text = text.into();
        Self {
            severity,
            line,
            text,
            is_leak: false,
        }
    }

    /// Creates a warning about a readable secret. It becomes an error if Git would commit the file.
    pub(super) fn leak(line: usize, text: impl Into<String>) -> Self {
        Self {
            is_leak: true,
            ..Self::new(Severity::Warning, line, text)
        }
    }
}

/// What was checked and found.
#[derive(Debug, Default)]
pub struct Report {
    /// The errors and warnings, sorted by file and line.
    pub findings: BTreeSet<Finding>,
    /// The notes, sorted by file and line.
    pub notes: BTreeSet<Finding>,
    /// Number of Ichor's objects.
    pub objects: usize,
    /// Number of machines whose configurations were rendered.
    pub rendered: usize,
    /// Number of patches whose texts are in Secrets, and were not checked.
    pub secret_patches: usize,
    /// The readable secrets by the names of their files, until their severity is known.
    pub(super) leaks: BTreeMap<String, Vec<Problem>>,
}

/// An object of Ichor in a file.
#[derive(Debug)]
pub(super) struct Object<'a> {
    pub(super) file: &'a str,
    pub(super) document: Document,
    pub(super) has_errors: bool,
}

impl Object<'_> {
    pub(super) fn value(&self) -> &Value {
        &self.document.value
    }

    pub(super) fn kind(&self) -> &str {
        self.value()["kind"].as_str().unwrap_or_default()
    }

    pub(super) fn name(&self) -> &str {
        self.value()["metadata"]["name"]
            .as_str()
            .unwrap_or_default()
    }
}

impl Report {
    /// Returns the number of findings with a severity.
    pub fn count(&self, severity: Severity) -> usize {
        self.findings
            .iter()
            .filter(|finding| finding.severity == severity)
            .count()
    }

    /// Adds a problem of a file, or keeps it in [`Self::leaks`].
    pub(super) fn add_problem(&mut self, file: &str, problem: Problem) {
        if problem.is_leak {
            self.leaks.entry(file.to_owned()).or_default().push(problem);
        } else {
            self.add(problem.severity, file, problem.line, problem.text);
        }
    }

    /// Adds a finding at a line of a file.
    pub(super) fn add(
        &mut self,
        severity: Severity,
        file: &str,
        line: usize,
        text: impl Into<String>,
    ) {
        let file = file.to_owned();
        let text = text.into();
        let all = match severity {
            Severity::Error | Severity::Warning => &mut self.findings,
            Severity::Note => &mut self.notes,
        };
        let finding = Finding {
            file,
            line,
            severity,
            text,
        };
        // An error replaces an identical warning. Admission only warns about some problems that
        // later make rendering fail.
        if severity == Severity::Error {
            all.remove(&Finding {
                severity: Severity::Warning,
                ..finding.clone()
            });
        }
        all.insert(finding);
    }

    /// Adds a finding about a field of an object. A finding about `spec.patch` points to the line
    /// within the patch, if its text names a line or a setting.
    pub(super) fn add_for_field(
        &mut self,
        severity: Severity,
        object: &mut Object<'_>,
        path: &str,
        text: &str,
    ) {
        object.has_errors |= severity == Severity::Error;
        let document = &object.document;
        let in_patch = if path == "spec.patch" {
            patch_lines::locate(document, text)
        } else {
            None
        };
        let Located { line, text } = in_patch.unwrap_or_else(|| Located {
            line: document.line(path),
            text: text.to_owned(),
        });
        let text = if severity == Severity::Error && document.has_template(path) {
            format!("{text}. {RENDER_FIRST}")
        } else {
            text
        };
        // Most admission errors begin with "Forbidden", which would read like a missing permission.
        let text = text.strip_prefix("Forbidden: ").unwrap_or(&text);
        let display_name = object.value()["spec"]["hostname"]
            .as_str()
            .unwrap_or(object.name());
        let display_name = format!("{} {display_name}", object.kind());
        let parts = [display_name.trim(), path, text]
            .into_iter()
            .filter(|part| !part.is_empty());
        self.add(
            severity,
            object.file,
            line,
            parts.collect::<Vec<_>>().join(": "),
        );
    }
}
