//! Lays out the description of an object for a terminal, without colours.
//!
//! The module `actions` builds such a description as a [`View`]: rows with a label and values.

use crate::actions::machine::inspection::InspectionView;
use crate::actions::text::rows::{Row, Values, paragraph};
use crate::actions::text::{columns, lay_out};
use crate::actions::view::View;

/// Width of the labels.
const LABEL_WIDTH: usize = 12;
/// Width of the values. A longer value continues on the next line.
const VALUE_WIDTH: usize = 76;

impl View {
    /// Returns the lines of the view on a terminal.
    pub fn lines(&self) -> Vec<String> {
        rows_and_notes(&self.rows, [paragraph("next", &self.next)])
    }
}

impl InspectionView {
    /// Returns the lines of the view on a terminal.
    pub fn lines(&self) -> Vec<String> {
        let warnings = self.warnings.iter().map(|text| paragraph("warning", text));
        let refusals = self.refusals.iter().map(|text| paragraph("refused", text));
        rows_and_notes(&self.rows, warnings.chain(refusals))
    }
}

/// Returns the lines of the rows, followed by the notes. An empty line comes before each note.
fn rows_and_notes(rows: &[Row], notes: impl IntoIterator<Item = Row>) -> Vec<String> {
    let mut lines: Vec<_> = rows.iter().flat_map(Row::lines).collect();
    for note in notes {
        lines.push(String::new());
        lines.extend(note.lines());
    }
    lines
}

impl Row {
    /// Returns the lines of the row. The first line has the label, and further lines are aligned
    /// under the value.
    pub fn lines(&self) -> Vec<String> {
        let labels = std::iter::once(self.label).chain(std::iter::repeat(""));
        labels
            .zip(self.values.clone())
            .map(|(label, value)| format!("  {label:LABEL_WIDTH$}{value}"))
            .collect()
    }
}

/// Yields the lines of the values on a terminal.
impl IntoIterator for Values {
    type Item = String;
    type IntoIter = std::vec::IntoIter<String>;

    fn into_iter(self) -> Self::IntoIter {
        let lines = match self {
            Self::Separate(values) => values,
            Self::Text(text) => lay_out(&text, VALUE_WIDTH),
            Self::List(entries) => join_and_wrap(entries),
            Self::Described(pairs) => two_columns(&pairs),
        };
        lines.into_iter()
    }
}

/// Joins the entries with commas, and starts a new line when the next entry does not fit.
fn join_and_wrap(entries: Vec<String>) -> Vec<String> {
    const SEPARATOR: &str = ", ";
    let mut lines: Vec<String> = Vec::new();
    for entry in entries {
        match lines.last_mut() {
            Some(line) if columns(line) + SEPARATOR.len() + columns(&entry) <= VALUE_WIDTH => {
                line.push_str(SEPARATOR);
                line.push_str(&entry);
            }
            Some(line) => {
                line.push(',');
                lines.push(entry);
            }
            None => lines.push(entry),
        }
    }
    if lines.is_empty() {
        lines.push("nothing".to_owned());
    }
    lines
}

/// Puts names and their descriptions in two columns.
fn two_columns(pairs: &[(String, String)]) -> Vec<String> {
    let width = pairs
        .iter()
        .map(|(name, _)| columns(name))
        .max()
        .unwrap_or(0);
    let line = |(name, about): &(String, String)| format!("{name:width$}   {about}");
    pairs.iter().map(line).collect()
}
