//! Splits YAML into documents, fields and list items, and keeps their exact text and comments.
//!
//! A YAML parser would lose the comments, and may reject a `${VARIABLE}`. If a wrong split changes
//! the meaning of a patch, the migration notices, because it compares the settings of each machine
//! before and after.

use super::variables::mask_variables;
use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser, Span};
use std::ops::Range;

/// The fields of a map, or the items of a list.
pub(super) struct Block {
    pub entries: Vec<Entry>,
    /// The comments and empty lines after the last entry.
    pub below: String,
}

/// A field of a map, or an item of a list.
pub(super) struct Entry {
    /// The comments and empty lines before the entry.
    pub above: String,
    /// The lines of the entry, including its value.
    pub text: String,
    /// The name of the field; `None` for an item.
    pub key: Option<String>,
    indent: usize,
    /// The byte offset in `text` after the colon or the dash.
    value_at: usize,
}

/// Splits a text into YAML documents. Each keeps its leading `---` line.
pub(super) fn documents(text: &str) -> Vec<String> {
    let lines: Vec<_> = text.split_inclusive('\n').collect();
    let documents = lines.chunk_by(|_, next| !is_marker(next));
    documents.map(<[&str]>::concat).collect()
}

/// Splits a document into its leading `---` line, which is empty if missing, and the rest.
pub(super) fn split_marker(document: &str) -> (&str, &str) {
    let first = document.split_inclusive('\n').next();
    document.split_at(first.filter(|line| is_marker(line)).map_or(0, str::len))
}

fn is_marker(line: &str) -> bool {
    line.strip_prefix("---")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\n']))
}

impl Block {
    /// Splits a map or a list into its entries. `text` must end with a line end. Flow style (`{…}`
    /// or `[…]`) is converted to block style first. Returns `None` for any other value.
    pub fn parse(text: &str) -> Option<Self> {
        let first = text
            .lines()
            .find(|line| !is_blank_or_comment(line))
            .unwrap_or_default();
        let indent = indent_of(first);
        if first.trim_start().starts_with(['{', '[']) {
            return Self::parse(&flow_to_block(text, indent)?);
        }
        let mut entries = Vec::<Entry>::new();
        // Comments and empty lines. The next line with content decides which entry gets them.
        let mut pending = String::new();
        for line in text.split_inclusive('\n') {
            let is_deeper = indent_of(line) > indent && !line.trim().is_empty();
            match entries.last_mut() {
                Some(last) if is_deeper || last.continues_with(line) => {
                    last.text.push_str(&std::mem::take(&mut pending));
                    last.text.push_str(line);
                }
                _ if is_blank_or_comment(line) => pending.push_str(line),
                _ => entries.push(Entry::start(line, std::mem::take(&mut pending))?),
            }
        }
        Some(Self {
            entries,
            below: pending,
        })
    }

    /// Returns the field with this key.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries
            .iter()
            .find(|entry| entry.key.as_deref() == Some(key))
    }
}

impl Entry {
    /// Starts an entry from its first line; `None` if the line is neither a field nor a list item.
    fn start(line: &str, above: String) -> Option<Self> {
        let indent = indent_of(line);
        let content = &line[indent..];
        let (key, length) = if is_item(content) {
            (None, 1)
        } else {
            let mut colons = content.match_indices(':').map(|(at, _)| at);
            let colon = colons.find(|at| content[at + 1..].starts_with([' ', '\t', '\n']))?;
            let key = content[..colon].trim_end().trim_matches(['"', '\'']);
            (Some(key.to_owned()), colon + 1)
        };
        Some(Self {
            above,
            text: line.to_owned(),
            key,
            indent,
            value_at: indent + length,
        })
    }

    /// Whether a line belongs to this entry although it is not indented further. YAML allows that
    /// for a closing bracket, and for the list items below a key.
    fn continues_with(&self, line: &str) -> bool {
        let content = line.trim_start();
        content.starts_with(['}', ']']) || (self.key.is_some() && is_item(content))
    }

    /// Returns the rest of the first line, after the colon or the dash.
    fn rest_of_first_line(&self) -> &str {
        let rest = &self.text[self.value_at..];
        rest.lines().next().unwrap_or_default().trim()
    }

    /// Returns the comment after a key whose value starts on the next line.
    pub(crate) fn comment(&self) -> Option<&str> {
        Some(self.rest_of_first_line()).filter(|rest| self.key.is_some() && rest.starts_with('#'))
    }

    /// Returns the first line without any value on it: the key, and the comment after the key.
    pub(crate) fn key_line(&self) -> &str {
        let end = match self.rest_of_first_line() {
            inline if is_blank_or_comment(inline) => self.text.find('\n').unwrap_or(self.value_at),
            _ => self.value_at,
        };
        &self.text[..end]
    }

    /// Returns the fields or items of the entry's value. A null value has none. Returns `None` for
    /// any other value that is not a map or a list.
    pub(crate) fn children(&self) -> Option<Block> {
        let rest = &self.text[self.value_at..];
        match &self.key {
            None => Block::parse(&(" ".repeat(self.value_at) + rest)),
            Some(_) if is_blank_or_comment(self.rest_of_first_line()) => {
                Block::parse(rest.split_once('\n')?.1)
            }
            Some(_) if self.rest_of_first_line().starts_with(['{', '[']) => {
                Block::parse(&(" ".repeat(self.indent + 2) + rest.trim_start()))
            }
            Some(_) => self.value()?.is_null().then(|| Block::parse(""))?,
        }
    }

    /// Parses the entry's value; `None` if it cannot be parsed without the rest of the document.
    pub fn value(&self) -> Option<Value> {
        // Use a fixed key, so that the value can be found in the parsed map.
        let text = self.with_key_replaced(if self.key.is_some() { "it:" } else { "-" });
        let read = |text: &str| serde_saphyr::from_str::<Value>(text).ok();
        match read(&text).or_else(|| read(&mask_variables(&text)))? {
            Value::Object(mut fields) => fields.remove("it"),
            Value::Array(mut items) => items.pop(),
            _ => None,
        }
    }

    /// Whether the entry's value is `$patch: delete`.
    pub(crate) fn is_deletion(&self) -> bool {
        self.text.contains("$patch")
            && self
                .value()
                .is_some_and(|value| value["$patch"] == "delete")
    }

    /// Returns the entry's unindented lines, with `start` instead of the key and colon, or the
    /// dash.
    pub(crate) fn with_key_replaced(&self, start: &str) -> String {
        let lines = outdent(&self.text, self.indent);
        start.to_owned() + &lines[self.value_at - self.indent..]
    }

    /// Returns the entry's unindented lines.
    pub(crate) fn outdented(&self) -> String {
        outdent(&self.text, self.indent)
    }
}

/// Converts a map or list from flow style to block style. The values keep their text.
fn flow_to_block(text: &str, indent: usize) -> Option<String> {
    let Flow {
        is_map,
        parts,
        rest_at,
    } = parse_flow(text)?;
    let mut block = String::new();
    let mut end = 0;
    for entry in parts.chunks(if is_map { 2 } else { 1 }) {
        let first = entry.first()?;
        let value = entry.last()?;
        block.push_str(&comments_in(text.get(end..first.start)?));
        let key = text.get(first.clone())?;
        let start = if is_map { [key, ": "] } else { ["-", " "] };
        block.extend(start);
        block.push_str(&text.get(value.clone())?.replace('\n', "\n  "));
        block.push('\n');
        end = value.end;
    }
    let after = text.get(rest_at..)?;
    if !after.lines().all(is_blank_or_comment) {
        return None;
    }
    block.push_str(&comments_in(text.get(end..)?));
    Some(indented(&block, indent))
}

/// The layout of a map or list in flow style.
struct Flow {
    is_map: bool,
    /// The byte ranges of a list's items, or of a map's keys and values in turn.
    parts: Vec<Range<usize>>,
    /// The byte offset after the closing bracket.
    rest_at: usize,
}

/// Finds the parts of the outermost map or list in a text in flow style.
fn parse_flow(text: &str) -> Option<Flow> {
    let masked = mask_variables(text);
    let mut is_map = false;
    let mut parts = Vec::<Range<usize>>::new();
    let mut depth = 0;
    for next in Parser::new_from_str(&masked) {
        let (event, span) = next.ok()?;
        match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => {
                is_map |= depth == 0 && matches!(event, Event::MappingStart(..));
                if depth == 1 {
                    parts.push(span.byte_range()?);
                }
                depth += 1;
            }
            Event::MappingEnd | Event::SequenceEnd if depth == 1 => {
                return Some(Flow {
                    is_map,
                    parts,
                    rest_at: after_bracket(span)?,
                });
            }
            Event::MappingEnd | Event::SequenceEnd => {
                depth -= 1;
                parts.last_mut()?.end = after_bracket(span)?;
            }
            Event::Scalar(..) | Event::Alias(_) if depth == 1 => parts.push(span.byte_range()?),
            _ => {}
        }
    }
    None
}

fn after_bracket(span: Span) -> Option<usize> {
    Some(span.start.byte_offset()? + 1)
}

/// Returns the comments in a text without values, each on its own line.
pub(super) fn comments_in(text: &str) -> String {
    text.lines()
        .filter_map(|line| line.get(line.find('#')?..))
        .flat_map(|comment| [comment, "\n"])
        .collect()
}

fn is_item(content: &str) -> bool {
    content
        .strip_prefix('-')
        .is_some_and(|rest| rest.starts_with([' ', '\t', '\n']))
}

/// Whether a line is empty, a comment, or the end of a document.
pub(super) fn is_blank_or_comment(line: &str) -> bool {
    matches!(line.trim(), "" | "...") || line.trim_start().starts_with('#')
}

pub(super) fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

pub(super) fn outdent(text: &str, columns: usize) -> String {
    text.split_inclusive('\n')
        .map(|line| &line[indent_of(line).min(columns)..])
        .collect()
}

/// Indents every line that is not empty.
pub(super) fn indented(text: &str, columns: usize) -> String {
    let margin = " ".repeat(columns);
    text.split_inclusive('\n')
        .flat_map(|line| [if line == "\n" { "" } else { &margin }, line])
        .collect()
}
