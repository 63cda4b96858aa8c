//! Lays out the views of `actions` for a terminal, without colours.

use crate::actions::machine::inspection::InspectionView;
use crate::actions::text::rows::{Row, Values, paragraph};
use crate::actions::text::{columns, lay_out};
use crate::actions::view::View;

/// Width of the labels.
const LABEL: usize = 12;
/// Width of a value. A longer one continues on the next line.
const VALUE: usize = 76;

impl View {
    /// Returns the lines of the view on a terminal.
    pub fn lines(&self) -> Vec<String> {
        lines(&self.rows, [paragraph("next", &self.next)])
    }
}

impl InspectionView {
    /// Returns the lines of the view on a terminal.
    pub fn lines(&self) -> Vec<String> {
        let warnings = self.warnings.iter().map(|it| paragraph("warning", it));
        let refusals = self.refusals.iter().map(|it| paragraph("refused", it));
        lines(&self.rows, warnings.chain(refusals))
    }
}

/// Returns the lines of the rows, and then of each note after an empty line.
fn lines(rows: &[Row], notes: impl IntoIterator<Item = Row>) -> Vec<String> {
    let mut lines: Vec<_> = rows.iter().flat_map(Row::lines).collect();
    for note in notes {
        lines.push(String::new());
        lines.extend(note.lines());
    }
    lines
}

impl Row {
    /// `  label     value`, with further lines under the value.
    pub fn lines(&self) -> Vec<String> {
        let labels = std::iter::once(self.label).chain(std::iter::repeat(""));
        labels
            .zip(self.values.clone())
            .map(|(label, value)| format!("  {label:LABEL$}{value}"))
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
            Self::Text(text) => lay_out(&text, VALUE),
            Self::List(entries) => fill(entries),
            Self::Described(pairs) => align(&pairs),
        };
        lines.into_iter()
    }
}

/// Puts a list in as few lines as possible.
fn fill(entries: Vec<String>) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for entry in entries {
        match lines.last_mut() {
            Some(line) if columns(line) + 2 + columns(&entry) <= VALUE => {
                line.push_str(", ");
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
fn align(pairs: &[(String, String)]) -> Vec<String> {
    let width = pairs.iter().map(|(name, _)| columns(name)).max();
    let width = width.unwrap_or(0);
    let line = |(name, about): &(String, String)| format!("{name:width$}   {about}");
    pairs.iter().map(line).collect()
}
