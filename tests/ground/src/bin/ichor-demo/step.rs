//! A command of the story, and how much of its output the demo prints.

use anyhow::{Result, ensure};

/// A line with this indentation continues the one before it.
const CONTINUATION: &str = "          ";

/// A command, what the user types, and what must happen.
pub(crate) struct Step<'a> {
    pub(crate) command: &'a str,
    pub(crate) reply: Option<&'a str>,
    pub(crate) code: i32,
    shown: &'a [&'a str],
}

impl<'a> Step<'a> {
    /// Describes a command that asks nothing, succeeds, and is shown whole.
    pub(crate) fn new(command: &'a str) -> Self {
        Self {
            command,
            reply: None,
            code: 0,
            shown: &[],
        }
    }

    /// Sets the reply to its question.
    pub(crate) fn typing(self, reply: &'a str) -> Self {
        Self {
            reply: Some(reply),
            ..self
        }
    }

    /// Sets its exit code.
    pub(crate) fn exiting(self, code: i32) -> Self {
        Self { code, ..self }
    }

    /// Shows only the lines that have one of these texts. Each text must appear.
    pub(crate) fn showing(self, shown: &'a [&'a str]) -> Self {
        Self { shown, ..self }
    }

    /// Returns the lines to show, after a `…` if there are others.
    pub(crate) fn excerpt(&self, output: &str) -> Result<String> {
        for text in self.shown {
            ensure!(
                output.contains(text),
                "{text:?} is missing from this output:\n{output}"
            );
        }
        let mut lines: Vec<&str> = Vec::new();
        let mut is_shown = false;
        for line in output.lines() {
            if !line.starts_with(CONTINUATION) {
                is_shown =
                    self.shown.is_empty() || self.shown.iter().any(|text| line.contains(text));
            }
            if is_shown {
                lines.push(line);
            }
        }
        if lines.len() < output.lines().count() {
            lines.insert(0, "…");
        }
        Ok(lines.join("\n"))
    }
}
