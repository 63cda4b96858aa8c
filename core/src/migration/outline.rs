//! Cuts YAML into documents, fields and items that keep their text, with the comments above them. A parser would lose the comments, and may
//! reject a `${VARIABLE}`. A wrong cut changes the meaning of a patch, which the proof finds.

use super::variables::blanked;
use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser, Span};
use std::ops::Range;

/// The fields of a map, or the items of a list.
pub(super) struct Block {
    pub entries: Vec<Entry>,
    /// The comments and empty lines after the last entry.
    pub below: String,
}

/// A field or an item.
pub(super) struct Entry {
    /// The comments and empty lines before it.
    pub above: String,
    /// Its lines.
    pub text: String,
    /// The name of the field; `None` for an item.
    pub key: Option<String>,
    indent: usize,
    /// The position after the colon or the dash.
    value_at: usize,
}

/// Returns the documents of a text, each with its line `---`.
pub(super) fn documents(text: &str) -> Vec<String> {
    let lines: Vec<_> = text.split_inclusive('\n').collect();
    let documents = lines.chunk_by(|_, next| !is_marker(next));
    documents.map(<[&str]>::concat).collect()
}

/// Splits a document into its line `---`, which may be missing, and the rest.
pub(super) fn split_marker(document: &str) -> (&str, &str) {
    let first = document.split_inclusive('\n').next();
    document.split_at(first.filter(|it| is_marker(it)).map_or(0, str::len))
}

fn is_marker(line: &str) -> bool {
    let rest = line.strip_prefix("---");
    rest.is_some_and(|it| it.is_empty() || it.starts_with([' ', '\t', '\n']))
}

impl Block {
    /// Cuts a text that ends with a line end. A map or list in brackets gets a line for each entry. `None` for any other value.
    pub fn parse(text: &str) -> Option<Self> {
        let first = text.lines().find(|it| !is_filler(it)).unwrap_or_default();
        let indent = indent_of(first);
        if first.trim_start().starts_with(['{', '[']) {
            return Self::parse(&unfold(text, indent)?);
        }
        let (mut entries, mut pending) = (Vec::<Entry>::new(), String::new());
        for line in text.split_inclusive('\n') {
            let is_deeper = indent_of(line) > indent && !line.trim().is_empty();
            match entries.last_mut() {
                Some(last) if is_deeper || last.continues_with(line) => {
                    last.text.push_str(&std::mem::take(&mut pending));
                    last.text.push_str(line);
                }
                _ if is_filler(line) => pending.push_str(line),
                _ => entries.push(Entry::start(line, std::mem::take(&mut pending))?),
            }
        }
        let below = pending;
        Some(Self { entries, below })
    }

    pub fn get(&self, key: &str) -> Option<&Entry> {
        let mut entries = self.entries.iter();
        entries.find(|it| it.key.as_deref() == Some(key))
    }
}

impl Entry {
    fn start(line: &str, above: String) -> Option<Self> {
        let indent = indent_of(line);
        let content = &line[indent..];
        let (key, length) = if is_item(content) {
            (None, 1)
        } else {
            let mut colons = content.match_indices(':').map(|it| it.0);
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

    /// The items of a list and a closing bracket need not be indented.
    fn continues_with(&self, line: &str) -> bool {
        let content = line.trim_start();
        content.starts_with(['}', ']']) || (self.key.is_some() && is_item(content))
    }

    /// The rest of the first line.
    fn inline(&self) -> &str {
        let rest = &self.text[self.value_at..];
        rest.lines().next().unwrap_or_default().trim()
    }

    /// The comment after a key whose value starts on the next line.
    pub fn comment(&self) -> Option<&str> {
        Some(self.inline()).filter(|it| self.key.is_some() && it.starts_with('#'))
    }

    /// The first line, for a value that starts on the next one.
    pub fn head(&self) -> &str {
        let end = match self.inline() {
            inline if is_filler(inline) => self.text.find('\n').unwrap_or(self.value_at),
            _ => self.value_at,
        };
        &self.text[..end]
    }

    /// The fields or items of its value.
    pub fn children(&self) -> Option<Block> {
        let rest = &self.text[self.value_at..];
        match &self.key {
            None => Block::parse(&(" ".repeat(self.value_at) + rest)),
            Some(_) if is_filler(self.inline()) => Block::parse(rest.split_once('\n')?.1),
            Some(_) if self.inline().starts_with(['{', '[']) => {
                Block::parse(&(" ".repeat(self.indent + 2) + rest.trim_start()))
            }
            Some(_) => self.value()?.is_null().then(|| Block::parse(""))?,
        }
    }

    /// Its value; `None` if that cannot be read alone.
    pub fn value(&self) -> Option<Value> {
        let text = self.with_start(if self.key.is_some() { "it:" } else { "-" });
        let read = |text: &str| serde_saphyr::from_str::<Value>(text).ok();
        match read(&text).or_else(|| read(&blanked(&text)))? {
            Value::Object(mut fields) => fields.remove("it"),
            Value::Array(mut items) => items.pop(),
            _ => None,
        }
    }

    pub fn is_deletion(&self) -> bool {
        self.text.contains("$patch")
            && self
                .value()
                .is_some_and(|value| value["$patch"] == "delete")
    }

    /// Its lines without their indentation, with `start` in the place of its key and colon, or of its dash.
    pub fn with_start(&self, start: &str) -> String {
        let lines = outdent(&self.text, self.indent);
        start.to_owned() + &lines[self.value_at - self.indent..]
    }

    /// Its lines without their indentation.
    pub fn outdented(&self) -> String {
        outdent(&self.text, self.indent)
    }
}

/// Writes the entries of a map or list in brackets as a block. Their values keep their text.
fn unfold(text: &str, indent: usize) -> Option<String> {
    let (is_map, parts, rest) = parts_in_brackets(text)?;
    let (mut block, mut end) = (String::new(), 0);
    for entry in parts.chunks(if is_map { 2 } else { 1 }) {
        let (first, value) = (entry.first()?, entry.last()?);
        block.push_str(&comments_in(text.get(end..first.start)?));
        let key = text.get(first.clone())?;
        let start = if is_map { [key, ": "] } else { ["-", " "] };
        block.extend(start);
        block.push_str(&text.get(value.clone())?.replace('\n', "\n  "));
        block.push('\n');
        end = value.end;
    }
    let after = text.get(rest..)?;
    after.lines().all(is_filler).then_some(())?;
    block.push_str(&comments_in(text.get(end..)?));
    Some(indented(&block, indent))
}

/// Returns whether the outer brackets are those of a map, the places of its keys and values or of its items, and their end.
fn parts_in_brackets(text: &str) -> Option<(bool, Vec<Range<usize>>, usize)> {
    let blanked = blanked(text);
    let (mut is_map, mut parts, mut depth) = (false, Vec::<Range<usize>>::new(), 0);
    for next in Parser::new_from_str(&blanked) {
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
                return Some((is_map, parts, after_bracket(span)?));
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
    let comments = text.lines().filter_map(|it| it.get(it.find('#')?..));
    comments.flat_map(|it| [it, "\n"]).collect()
}

fn is_item(content: &str) -> bool {
    let rest = content.strip_prefix('-');
    rest.is_some_and(|it| it.starts_with([' ', '\t', '\n']))
}

/// Whether a line is empty, a comment, or the end of a document.
pub(super) fn is_filler(line: &str) -> bool {
    matches!(line.trim(), "" | "...") || line.trim_start().starts_with('#')
}

pub(super) fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn outdent(text: &str, columns: usize) -> String {
    let lines = text.split_inclusive('\n');
    lines.map(|it| &it[indent_of(it).min(columns)..]).collect()
}

pub(super) fn indented(text: &str, columns: usize) -> String {
    let margin = " ".repeat(columns);
    let lines = text.split_inclusive('\n');
    let lines = lines.flat_map(|it| [if it == "\n" { "" } else { &margin }, it]);
    lines.collect()
}
