//! The result of a validation.

use super::document::{Document, RENDER_FIRST};
use serde_json::Value;
use std::collections::BTreeSet;

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Ichor would refuse the object, or could not use it.
    Error,
    /// Ichor would accept it, but a person should look.
    Warning,
    /// It says how the files were read, or what may be intended. It changes no exit code.
    Note,
}

/// A mistake at a line of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The name of the file.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// How serious it is.
    pub severity: Severity,
    /// The object, the field, the cause and the remedy. It may have control characters.
    pub text: String,
}

/// A finding about a whole file or document.
#[derive(Clone, Debug)]
pub struct Problem {
    pub(super) severity: Severity,
    pub(super) line: usize,
    pub(super) text: String,
}

impl Problem {
    pub(super) fn new(severity: Severity, line: usize, text: impl Into<String>) -> Self {
        let text = text.into();
        Self {
            severity,
            line,
            text,
        }
    }
}

/// What was checked and found.
#[derive(Debug, Default)]
pub struct Report {
    /// The findings, in the order of files and lines.
    pub findings: BTreeSet<Finding>,
    /// The notes, in the same order.
    pub notes: BTreeSet<Finding>,
    /// Number of Ichor's objects.
    pub objects: usize,
    /// Number of machines whose configurations were rendered.
    pub rendered: usize,
    /// Number of patches whose texts are in Secrets, and were not checked.
    pub secret_patches: usize,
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
            .filter(|it| it.severity == severity)
            .count()
    }

    pub(super) fn add(
        &mut self,
        severity: Severity,
        file: &str,
        line: usize,
        text: impl Into<String>,
    ) {
        let (file, text) = (file.to_owned(), text.into());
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
        // Admission only warns of some problems that the render refuses.
        if severity == Severity::Error {
            all.remove(&Finding {
                severity: Severity::Warning,
                ..finding.clone()
            });
        }
        all.insert(finding);
    }

    /// Adds a finding about a field of an object. One about the text of a patch gets the line within it.
    pub(super) fn about(
        &mut self,
        severity: Severity,
        object: &mut Object<'_>,
        path: &str,
        text: &str,
    ) {
        object.has_errors |= severity == Severity::Error;
        let document = &object.document;
        let within = (path == "spec.patch").then(|| within_patch(document, text));
        let (line, text) = within
            .flatten()
            .unwrap_or_else(|| (document.line(path), text.to_owned()));
        let text = if severity == Severity::Error && document.has_template(path) {
            format!("{text}. {RENDER_FIRST}")
        } else {
            text
        };
        // kubectl's word for most errors of admission would read like a lack of rights.
        let text = text.strip_prefix("Forbidden: ").unwrap_or(&text);
        let called = object.value()["spec"]["hostname"]
            .as_str()
            .unwrap_or(object.name());
        let called = format!("{} {called}", object.kind());
        let parts = [called.trim(), path, text]
            .into_iter()
            .filter(|it| !it.is_empty());
        self.add(
            severity,
            object.file,
            line,
            parts.collect::<Vec<_>>().join(": "),
        );
    }
}

/// Finds the line that a message names by its number or by a field. A number is replaced with that in the file.
fn within_patch(document: &Document, text: &str) -> Option<(usize, String)> {
    let numbered = text.split_once("line ").and_then(|(start, rest)| {
        let (number, end) = rest.split_at(
            rest.find(|it: char| !it.is_ascii_digit())
                .unwrap_or(rest.len()),
        );
        let line = document.line_of_patch(number.parse().ok()?)?;
        Some((line, format!("{start}line {line}{end}")))
    });
    let words = text
        .split_whitespace()
        .map(|it| it.trim_matches([':', ',', ';', '"']));
    let mut fields = words.filter(|it| it.contains('.'));
    numbered.or_else(|| {
        Some((
            fields.find_map(|it| document.line_in_patch(it))?,
            text.to_owned(),
        ))
    })
}
