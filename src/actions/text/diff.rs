//! The lines of a diff, with their old and new values as data, so that the web UI can colour them.

use ichor_machineconfig::Difference;
use std::fmt;

/// One line of a diff. Hidden characters are not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiffLine {
    /// A heading or a remark.
    Text(String),
    /// A setting that gets another value.
    Change {
        /// The name of the setting, with its indentation.
        setting: String,
        /// The value before the change.
        old: String,
        /// The value after the change.
        new: String,
    },
}

impl DiffLine {
    /// Creates the line of a setting, which may lack a value before or after the change.
    pub fn change(setting: String, old: Option<&str>, new: Option<&str>) -> Self {
        let [old, new] = [old, new].map(|value| value.unwrap_or("(none)").to_owned());
        Self::Change { setting, old, new }
    }

    /// Creates the line of a difference between two configurations.
    pub fn of(difference: &Difference, indentation: &str) -> Self {
        Self::change(
            format!("{indentation}{}", difference.path),
            difference.current.as_deref(),
            difference.rendered.as_deref(),
        )
    }
}

impl fmt::Display for DiffLine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => out.write_str(text),
            Self::Change { setting, old, new } => write!(out, "{setting}: {old} -> {new}"),
        }
    }
}
