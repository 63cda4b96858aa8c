//! The report of a migration: its diff, notes, warnings, refusals and counts.

use super::redact::redacted;
use similar::TextDiff;

/// The changes, notes and refusals of a migration. It contains no secrets.
#[derive(Debug, Default)]
pub struct Report {
    /// A unified diff of the changes, without values that may be secret.
    pub diff: String,
    /// Information that needs no action to keep the machines' settings.
    pub notes: Vec<String>,
    /// Steps that the user must take, or else a machine changes.
    pub warnings: Vec<String>,
    /// The files and Secrets that may hold patches, but were not read. The proof does not cover the
    /// machines that get those patches.
    pub unread: Vec<String>,
    /// Whether the contract itself changes settings, which the notes or the warnings name.
    pub has_exceptions: bool,
    /// Whether machines with GRUB get another kernel command line.
    pub changes_command_line: bool,
    /// The reasons why patches cannot be migrated, each with its remedy.
    pub refusals: Vec<String>,
    /// The reasons why the migration may not be written yet, even if it is correct.
    pub obstacles: Vec<String>,
    /// The number of patches that are now in the new format.
    pub converted: usize,
    /// The number of patches with a part that stays in the old format.
    pub kept: usize,
    /// The number of patches that need no change.
    pub unchanged: usize,
    /// The number of patches that cannot be migrated.
    pub refused: usize,
    /// The number of machines that keep their settings.
    pub machines: usize,
    /// The number of roles that have no machine, and were proved with an example machine.
    pub roles: usize,
}

impl Report {
    /// Adds the redacted diff of a patch. `suffix` follows the label in the header, and names any
    /// other change to the object, such as ` (new)`.
    pub(super) fn add_diff(&mut self, label: &str, suffix: &str, before: &str, after: &str) {
        let [before, after] = [before, after].map(redacted);
        let lines = TextDiff::from_lines(&before, &after);
        let hunks = lines.unified_diff().to_string();
        let parts = ["--- ", label, "\n+++ ", label, suffix, "\n", &hunks];
        self.diff.extend(parts);
    }

    /// Adds a warning, unless the report already has it.
    pub(super) fn warn(&mut self, text: String) {
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// Adds a note, unless the report already has it.
    pub(super) fn note(&mut self, text: String) {
        if !self.notes.contains(&text) {
            self.notes.push(text);
        }
    }
}
