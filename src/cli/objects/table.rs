//! The tables that commands print.
//!
//! A table of objects is read from the API server, so it starts with the same columns and ages that
//! kubectl shows.

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::Namespaced;
use crate::actions::text::{columns, requester};
use http::HeaderValue;
use http::header::ACCEPT;
use ichor_core::common::requester::user_name;
use ichor_crds::text::escape;
use kube::Client;
use kube::api::ListParams;
use kube::core::{ObjectMeta, Request};
use serde::Deserialize;
use serde_json::Value;

/// The `Accept` header that makes the API server send a list as a table.
const TABLE_MEDIA_TYPE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";
/// The priority of a column that every table shows.
const ALWAYS_SHOWN: i32 = 0;
/// A priority of a column that only `-o wide` shows.
const ONLY_WIDE: i32 = 1;

/// A table of objects, as the API server sends it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Table {
    column_definitions: Vec<Column>,
    /// `None` if there are no objects.
    rows: Option<Vec<Row>>,
}

#[derive(Debug, Deserialize)]
struct Column {
    name: String,
    /// Columns with a priority above 0 are only in wide tables.
    #[serde(default)]
    priority: i32,
}

#[derive(Debug, Deserialize)]
struct Row {
    cells: Vec<Value>,
    #[serde(default)]
    object: RowObject,
}

/// The part of an object that the API server sends with its row.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RowObject {
    metadata: ObjectMeta,
}

/// How the column `Requester` names the creator of an object.
#[derive(Clone, Copy, Debug)]
pub enum RequesterFormat {
    /// A description for people.
    InWords,
    /// The Kubernetes user name, for scripts.
    UserName,
}

impl Column {
    /// Creates a column that every table shows, wide or not.
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            priority: ALWAYS_SHOWN,
        }
    }
}

impl Table {
    /// Creates a table from the names of its columns and the cells of its rows.
    pub fn new<const N: usize>(names: [&str; N], rows: impl Iterator<Item = [String; N]>) -> Self {
        let rows = rows.map(|cells| Row {
            cells: cells.map(Value::from).into(),
            object: RowObject::default(),
        });
        Self {
            column_definitions: names.map(Column::new).into(),
            rows: Some(rows.collect()),
        }
    }

    /// Reads the objects of a kind that match the field selector.
    pub async fn read<K: Namespaced>(
        client: &Client,
        namespace: &str,
        selector: &ListParams,
    ) -> Result<Self, ActionError> {
        let mut request = Request::new(K::url_path(&(), Some(namespace)))
            .list(selector)
            .map_err(kube::Error::BuildRequest)?;
        let table = HeaderValue::from_static(TABLE_MEDIA_TYPE);
        request.headers_mut().insert(ACCEPT, table);
        bounded("reading the objects", client.request(request)).await
    }

    /// Whether there are no objects.
    pub fn is_empty(&self) -> bool {
        self.rows.as_ref().is_none_or(Vec::is_empty)
    }

    /// Sorts the rows by the named columns. Numbers are compared by their values, and empty cells
    /// come last.
    pub(crate) fn sort_by(&mut self, names: &[&str]) {
        let columns: Vec<_> = names
            .iter()
            .filter_map(|name| self.column_index(name))
            .collect();
        let key = |row: &Row| {
            columns
                .iter()
                .map(|index| cell_text(row.cells.get(*index)))
                .map(|cell| (cell.is_empty(), natural_sort_key(&cell)))
                .collect::<Vec<_>>()
        };
        self.rows.get_or_insert_default().sort_by_cached_key(key);
    }

    /// Sorts the rows by the creation of their objects, the oldest first.
    pub(crate) fn sort_by_creation(&mut self) {
        let rows = self.rows.get_or_insert_default();
        rows.sort_by_cached_key(|row| row.object.metadata.creation_timestamp.clone());
    }

    /// Adds a last column with the user who has created each object.
    pub(crate) fn add_requesters(&mut self, format: RequesterFormat) {
        let position = self.column_definitions.len();
        self.column_definitions.push(Column::new("Requester"));
        for row in self.rows.iter_mut().flatten() {
            let user = match format {
                RequesterFormat::InWords => requester(&row.object.metadata),
                RequesterFormat::UserName => user_name(&row.object.metadata),
            };
            row.cells.resize(position, Value::Null);
            row.cells.push(user.map_or(Value::Null, Value::String));
        }
    }

    /// Shows a column even without `-o wide`, if its cells are not all equal.
    pub(crate) fn show_if_different(&mut self, name: &str) {
        let Some(index) = self.column_index(name) else {
            return;
        };
        let mut pairs = self.rows.as_deref().unwrap_or_default().windows(2);
        if pairs.any(|pair| pair[0].cells.get(index) != pair[1].cells.get(index)) {
            self.column_definitions[index].priority = ALWAYS_SHOWN;
        }
    }

    /// Sets every cell of a column, and appends the column if it is new. `cell` gets the name of
    /// the row's object and the current text of the cell, and returns the new text.
    pub(crate) fn set_column(&mut self, name: &str, cell: impl Fn(&str, &str) -> String) {
        let index = self.column_index(name).unwrap_or_else(|| {
            self.column_definitions.push(Column::new(name));
            self.column_definitions.len() - 1
        });
        for row in self.rows.iter_mut().flatten() {
            row.cells.resize(self.column_definitions.len(), Value::Null);
            // The API server puts the name of the object in the first column.
            let object_name = row.cells[0].as_str().unwrap_or_default();
            let current = row.cells[index].as_str().unwrap_or_default();
            let value = cell(object_name, current);
            row.cells[index] = value.into();
        }
    }

    /// Keeps only the named columns, in the order of `names`. Unknown names are ignored.
    pub(crate) fn keep_columns(&mut self, names: &[&str]) {
        let kept: Vec<_> = names
            .iter()
            .filter_map(|name| Some((*name, self.column_index(name)?)))
            .collect();
        self.column_definitions = kept.iter().map(|(name, _)| Column::new(name)).collect();
        for row in self.rows.iter_mut().flatten() {
            row.cells = kept
                .iter()
                .map(|(_, index)| row.cells.get(*index).cloned().unwrap_or_default())
                .collect();
        }
    }

    /// Keeps only the rows that have `value` in `column`.
    pub(crate) fn keep_rows_where(&mut self, column: &str, value: &str) {
        let index = self.column_index(column);
        self.rows
            .get_or_insert_default()
            .retain(|row| cell_text(index.and_then(|index| row.cells.get(index))) == value);
    }

    /// Shows a column only with `-o wide`, if its cells are all equal.
    pub(crate) fn hide_if_equal(&mut self, name: &str) {
        if let Some(index) = self.column_index(name) {
            self.column_definitions[index].priority = ONLY_WIDE;
        }
        self.show_if_different(name);
    }

    /// Returns the width of the longest line, without the columns that only `-o wide` shows.
    pub(crate) fn width(&self) -> usize {
        self.lines()
            .iter()
            .map(|line| columns(line))
            .max()
            .unwrap_or_default()
    }

    /// Removes a column, if the table has it.
    pub(crate) fn remove_column(&mut self, name: &str) {
        let Some(index) = self.column_index(name) else {
            return;
        };
        for row in self.rows.iter_mut().flatten() {
            row.cells.resize(self.column_definitions.len(), Value::Null);
            row.cells.remove(index);
        }
        self.column_definitions.remove(index);
    }

    fn column_index(&self, name: &str) -> Option<usize> {
        self.column_definitions
            .iter()
            .position(|column| column.name == name)
    }

    /// Formats the table with its header, without the columns that only `-o wide` shows.
    pub fn lines(&self) -> Vec<String> {
        self.format_columns(|column| column.priority == ALWAYS_SHOWN)
    }

    /// Formats the table with its header and all columns.
    pub(crate) fn wide_lines(&self) -> Vec<String> {
        self.format_columns(|_| true)
    }

    fn format_columns(&self, is_shown: impl Fn(&Column) -> bool) -> Vec<String> {
        let shown: Vec<_> = self
            .column_definitions
            .iter()
            .enumerate()
            .filter(|(_, column)| is_shown(column))
            .collect();
        let header = shown.iter().map(|(_, column)| column.name.to_uppercase());
        let mut lines: Vec<Vec<String>> = vec![header.collect()];
        lines.extend(self.rows.iter().flatten().map(|row| {
            let cells = shown
                .iter()
                .map(|(index, _)| cell_text(row.cells.get(*index)));
            cells.collect()
        }));
        let width = |index: usize| lines.iter().map(|line| columns(&line[index])).max();
        let widths: Vec<usize> = (0..shown.len())
            .map(|index| width(index).unwrap_or_default())
            .collect();
        let aligned = lines.iter().map(|line| {
            let cells: Vec<_> = line
                .iter()
                .zip(&widths)
                .map(|(cell, &width)| format!("{cell:width$}"))
                .collect();
            cells.join("   ").trim_end().to_owned()
        });
        aligned.collect()
    }
}

/// Pads all numbers in a text with zeros to the same width, so that `cp-2` sorts before `cp-10`.
fn natural_sort_key(text: &str) -> Vec<u8> {
    const NUMBER_WIDTH: usize = 20;
    let both_digits = |left: &u8, right: &u8| left.is_ascii_digit() && right.is_ascii_digit();
    let mut padded = Vec::new();
    for part in text.as_bytes().chunk_by(both_digits) {
        if part[0].is_ascii_digit() {
            padded.resize(padded.len() + NUMBER_WIDTH.saturating_sub(part.len()), b'0');
        }
        padded.extend(part);
    }
    padded
}

/// Returns the text of a cell, with hidden characters escaped. A missing value gives an empty text.
fn cell_text(cell: Option<&Value>) -> String {
    match cell {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => escape(text).into_owned(),
        Some(other) => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::REQUESTED_BY;
    use serde_json::json;

    #[test]
    fn columns_are_aligned_and_wide_tables_have_more() {
        let table = json!({
            "kind": "Table",
            "columnDefinitions": [
                {"name": "Name", "type": "string", "priority": 0},
                {"name": "Reason", "type": "string", "priority": 1},
                {"name": "Ready", "type": "string"},
                {"name": "Age", "type": "date"},
            ],
            "rows": [
                {"cells": ["prod", "Conflict", "False", "41d"], "object": {}},
                {"cells": ["a\u{202e}b", null, null, 5]},
            ],
        });
        let table: Table = serde_json::from_value(table).expect("a table");
        assert!(!table.is_empty());
        let narrow = [
            "NAME         READY   AGE",
            "prod         False   41d",
            r"a\u{202e}b           5",
        ];
        assert_eq!(table.lines(), narrow);
        let wide = [
            "NAME         REASON     READY   AGE",
            "prod         Conflict   False   41d",
            r"a\u{202e}b                      5",
        ];
        assert_eq!(table.wide_lines(), wide);
    }

    #[test]
    fn rows_are_sorted_as_people_count() {
        let rows = [
            ["lab", ""],
            ["prod", "cp-10"],
            ["prod", "cp-2"],
            ["lab", "w"],
        ];
        let table = json!({
            "columnDefinitions": [{"name": "Cluster", "priority": 1}, {"name": "Host"}],
            "rows": rows.map(|cells| json!({"cells": cells})),
        });
        let mut table: Table = serde_json::from_value(table).expect("a table");
        table.sort_by(&["Cluster", "Unknown", "Host"]);
        assert_eq!(table.lines(), ["HOST", "w", "", "cp-2", "cp-10"]);
        table.show_if_different("Cluster");
        assert_eq!(table.lines()[4], "prod      cp-10");
    }

    #[test]
    fn rows_are_sorted_by_time_and_say_who_asked() {
        let table = json!({
            "columnDefinitions": [{"name": "Name"}],
            "rows": [
                {"cells": ["reboot"], "object": {"metadata": {"creationTimestamp": "2026-12-02T08:00:00Z", "annotations": {REQUESTED_BY: "alice"}}}},
                {"cells": ["upgrade"], "object": {"metadata": {"creationTimestamp": "2026-12-01T09:00:00Z"}}},
            ],
        });
        let mut table: Table = serde_json::from_value(table).expect("a table");
        table.sort_by_creation();
        table.add_requesters(RequesterFormat::UserName);
        let want = ["NAME      REQUESTER", "upgrade", "reboot    alice"];
        assert_eq!(table.lines(), want);
    }

    #[test]
    fn a_table_may_have_no_rows() {
        for rows in [json!(null), json!([])] {
            let table = json!({"columnDefinitions": [{"name": "Name"}], "rows": rows});
            let table: Table = serde_json::from_value(table).expect("a table");
            assert!(table.is_empty());
        }
    }
}
