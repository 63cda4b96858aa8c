//! What a person is told about a move.

use super::redact::redacted;
use similar::TextDiff;

/// The changes, remarks and refusals of a move. Nothing in it is secret.
#[derive(Debug, Default)]
pub struct Report {
    /// The changes, in the unified format, without values that may be secret.
    pub diff: String,
    /// What a person should know.
    pub notes: Vec<String>,
    /// What a person must do, or else a machine changes.
    pub warnings: Vec<String>,
    /// What may have patches, but was not read. The proof says nothing about machines that get them.
    pub unread: Vec<String>,
    /// Whether the contract itself changes settings, which the notes or the warnings name.
    pub has_exceptions: bool,
    /// Whether machines with GRUB get another kernel command line.
    pub changes_command_line: bool,
    /// What cannot be moved, with the remedy.
    pub refusals: Vec<String>,
    /// Why a correct move may not be written yet.
    pub obstacles: Vec<String>,
    /// The number of patches that are now in the new format.
    pub converted: usize,
    /// The number of patches with a part that stays in the old format.
    pub kept: usize,
    /// The number of patches that need no change.
    pub unchanged: usize,
    /// The number of patches that cannot be moved.
    pub refused: usize,
    /// The number of machines that keep their settings.
    pub machines: usize,
    /// The number of roles without machines for which the settings stay the same.
    pub roles: usize,
}

impl Report {
    /// Adds the change of a patch. `fields` are the other changes of its object.
    pub(super) fn show(&mut self, label: &str, fields: &str, before: &str, after: &str) {
        let [before, after] = [before, after].map(redacted);
        let lines = TextDiff::from_lines(&before, &after);
        let hunks = lines.unified_diff().to_string();
        let parts = ["--- ", label, "\n+++ ", label, fields, "\n", &hunks];
        self.diff.extend(parts);
    }

    /// Adds a warning once.
    pub(super) fn warn(&mut self, text: String) {
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// Adds a remark once.
    pub(super) fn note(&mut self, text: String) {
        if !self.notes.contains(&text) {
            self.notes.push(text);
        }
    }
}
