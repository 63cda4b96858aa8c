//! Reads the YAML and JSON documents of a file, with the line of each field.

use serde::de::IgnoredAny;
use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};
use std::collections::HashMap;

/// The advice that is appended to an error if the text has a variable or a template.
pub(super) const RENDER_FIRST: &str = "If ${…} or {{…}} is to be replaced, render the file first, for example with envsubst or helm template";

/// A document, or an item of a List.
#[derive(Debug)]
pub(super) struct Document {
    pub(super) value: Value,
    /// The positions of the fields and items, by paths such as `.spec.volumes.0.name`.
    positions: HashMap<String, Position>,
}

#[derive(Clone, Copy, Debug)]
struct Position {
    line: usize,
    /// Whether the value is a literal block (`|`), whose lines follow the field's line unchanged.
    is_literal: bool,
    /// Whether the value is a text with a variable or a template.
    is_template: bool,
}

/// A document that cannot be read.
#[derive(Debug)]
pub(super) struct Unreadable {
    pub(super) line: usize,
    pub(super) why: String,
    /// Whether the document exceeds the limits of the parser. It may still be valid YAML.
    pub(super) is_too_large: bool,
}

impl Unreadable {
    fn new(line: usize, why: impl Into<String>) -> Self {
        Self {
            line,
            why: why.into(),
            is_too_large: false,
        }
    }
}

impl Document {
    /// Returns the line of a field. If the field is absent, returns the line of its closest parent.
    pub(super) fn line(&self, path: &str) -> usize {
        let mut path = position_key(path);
        loop {
            match (self.positions.get(&path), path.rfind('.')) {
                (Some(position), _) => return position.line,
                (None, Some(end)) => path.truncate(end),
                (None, None) => return 1,
            }
        }
    }

    /// Whether a field or any of its children contains a variable or a template.
    pub(super) fn has_template(&self, path: &str) -> bool {
        let start = format!("{}.", position_key(path));
        let mut templates = self
            .positions
            .iter()
            .filter(|(_, position)| position.is_template);
        templates.any(|(path, _)| format!("{path}.").starts_with(&start))
    }

    /// Converts a line number within `spec.patch` into a line number of the file. This is only
    /// possible if the patch is a literal block.
    pub(super) fn file_line_of_patch_line(&self, line: usize) -> Option<usize> {
        let position = self.positions.get(".spec.patch")?;
        let lines = self.value["spec"]["patch"].as_str()?.lines().count();
        (position.is_literal && line <= lines + 1).then(|| position.line + line)
    }

    /// Returns the line of the file that has a Talos field of `spec.patch`, such as
    /// `machine.time.servers`. Returns `None` unless exactly one document of the patch has the
    /// field.
    pub(super) fn file_line_of_patch_field(&self, path: &str) -> Option<usize> {
        let path = position_key(path);
        let parts = split_yaml(self.value["spec"]["patch"].as_str()?);
        let lines = parts.filter_map(|(preceding_lines, text)| {
            Some(positions(text, preceding_lines).get(&path)?.line)
        });
        let [line] = lines.collect::<Vec<_>>().try_into().ok()?;
        self.file_line_of_patch_line(line)
    }

    /// Returns the items if the document is a List, and otherwise the document itself.
    fn items(mut self) -> Vec<Self> {
        let is_list = self.value["kind"]
            .as_str()
            .is_some_and(|kind| kind.ends_with("List"));
        if !is_list {
            return vec![self];
        }
        let Some(Value::Array(items)) = self.value.get_mut("items") else {
            return vec![self];
        };
        let item = |value| Self {
            value,
            positions: HashMap::new(),
        };
        let mut items: Vec<_> = items.drain(..).map(item).collect();
        for (path, position) in self.positions {
            let rest = path.strip_prefix(".items.").unwrap_or_default();
            let (index, path) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
            if let Ok(index) = index.parse::<usize>()
                && let Some(item) = items.get_mut(index)
            {
                item.positions.insert(path.to_owned(), position);
            }
        }
        items
    }
}

/// Converts a field path into a key of `positions`: `a[0].b` becomes `.a.0.b`.
fn position_key(path: &str) -> String {
    format!(".{}", path.replace('[', ".").replace(']', ""))
}

/// Parses each document of a file separately, so that an error in one document does not hide the
/// others.
///
/// As in kubectl's `YAMLOrJSONDecoder`, a file that starts with `{` may contain several JSON values
/// in a row, or a single JSON value followed by YAML.
pub(super) fn read(text: &str) -> impl Iterator<Item = Result<Document, Unreadable>> {
    let (mut parts, lines, rest) = split_json(text);
    let mut after_json = None;
    // After two or more JSON values, kubectl no longer falls back to YAML.
    if parts.len() < 2 {
        parts.extend(
            split_yaml(rest).map(|(preceding_lines, text)| (lines + preceding_lines, text)),
        );
    } else if !rest.trim().is_empty() {
        let blank_lines = rest
            .lines()
            .take_while(|line| line.trim().is_empty())
            .count();
        let line = lines + 1 + blank_lines;
        let why = "after two JSON objects in a row, kubectl reads only JSON; correct this one, or put --- between all objects";
        after_json = Some(Err(Unreadable::new(line, why)));
    }
    let documents =
        parts.into_iter().flat_map(
            |(preceding_lines, text)| match parse(text, preceding_lines) {
                Ok(document) => document.items().into_iter().map(Ok).collect(),
                Err(unreadable) => vec![Err(unreadable)],
            },
        );
    documents.chain(after_json)
}

/// Parses one document. `preceding_lines` is the number of lines that precede it in the file.
fn parse(text: &str, preceding_lines: usize) -> Result<Document, Unreadable> {
    let value = serde_saphyr::from_str(text).map_err(|error| {
        let (line, mut why) = describe_error(&error);
        let is_too_large = matches!(error.without_snippet(), serde_saphyr::Error::Budget { .. });
        if !is_too_large && is_template(text) {
            why = format!("{why}. {RENDER_FIRST}");
        }
        let line = preceding_lines + line;
        Unreadable {
            line,
            why,
            is_too_large,
        }
    })?;
    if has_text_after_marker(text) {
        let why = "kubectl allows only a comment after ---; move the rest to the next line";
        return Err(Unreadable::new(preceding_lines + 1, why));
    }
    let positions = positions(text, preceding_lines);
    Ok(Document { value, positions })
}

fn is_template(text: &str) -> bool {
    text.contains("${") || text.contains("{{")
}

/// Splits off the JSON values at the start of a file. Returns those values in the form of
/// [`split_yaml`], the number of lines before the remaining text, and the remaining text.
fn split_json(text: &str) -> (Vec<(usize, &str)>, usize, &str) {
    let mut parts = Vec::new();
    let mut lines = 0;
    let mut start = 0;
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let is_json = text.trim_start().starts_with('{');
    while is_json && matches!(values.next(), Some(Ok(_))) {
        let part = &text[start..values.byte_offset()];
        let value = part.trim_start();
        start += part.len();
        lines += part.matches('\n').count();
        parts.push((lines - value.matches('\n').count(), value));
    }
    (parts, lines, &text[start..])
}

/// Whether the document's first line has anything but a comment after its `---`.
fn has_text_after_marker(document: &str) -> bool {
    document
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("---"))
        .map(str::trim)
        .is_some_and(|rest| !rest.is_empty() && !rest.starts_with('#'))
}

/// Returns the line and the cause of a parse error. The parser's own message is not used, because
/// it may quote a secret.
fn describe_error(error: &serde_saphyr::Error) -> (usize, String) {
    let why = match error.without_snippet() {
        serde_saphyr::Error::DuplicateMappingKey { .. } => {
            "this field occurs twice; remove one, or put --- between two objects"
        }
        serde_saphyr::Error::Budget { .. } => {
            "the document is too large or nested too deeply; split it"
        }
        _ => {
            "not valid YAML; check quotes, brackets, tabs and indentation in this line and those around it"
        }
    };
    let line = error
        .location()
        .and_then(|location| usize::try_from(location.line()).ok());
    (line.unwrap_or(1).max(1), why.to_owned())
}

/// Returns the text of each document, with the number of lines before it.
fn split_yaml(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_marker = |at: &usize| {
        text.get(at + 3..)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\n']))
    };
    let starts = text
        .match_indices("\n---")
        .map(|(at, _)| at + 1)
        .filter(is_marker);
    let mut start = 0;
    let mut preceding_lines = 0;
    starts.chain([text.len()]).map(move |end| {
        let document = &text[start..end];
        let document_offset = preceding_lines;
        start = end;
        preceding_lines += document.matches('\n').count();
        (document_offset, document)
    })
}

/// What the parser expects next in a list or a map.
enum Expected {
    Item(usize),
    Key,
    Value(String),
}

/// Returns the position of every field and list item of a document, by its path. `preceding_lines`
/// is the number of lines that precede the document in the file.
fn positions(text: &str, preceding_lines: usize) -> HashMap<String, Position> {
    let mut positions = HashMap::new();
    // The maps and lists that enclose the current event, each with its path. The innermost is last.
    let mut open: Vec<(String, Expected)> = Vec::new();
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let opened = match event {
            Event::MappingStart(..) => Some(Expected::Key),
            Event::SequenceStart(..) => Some(Expected::Item(0)),
            Event::Scalar(..) | Event::Alias(_) => None,
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop();
                continue;
            }
            _ => continue,
        };
        let path = open.last_mut().map_or_else(String::new, |(outer, next)| {
            let (name, following) = match (&*next, &event) {
                (Expected::Item(index), _) => (index.to_string(), Expected::Item(index + 1)),
                (Expected::Key, Event::Scalar(key, ..)) => {
                    (key.to_string(), Expected::Value(key.to_string()))
                }
                (Expected::Key, _) => (String::new(), Expected::Value(String::new())),
                (Expected::Value(key), _) => (key.clone(), Expected::Key),
            };
            *next = following;
            format!("{outer}.{name}")
        });
        let line = preceding_lines + span.start.line();
        let position = positions.entry(path.clone()).or_insert(Position {
            line,
            is_literal: false,
            is_template: false,
        });
        position.is_literal = matches!(event, Event::Scalar(_, ScalarStyle::Literal, ..));
        position.is_template = matches!(&event, Event::Scalar(text, ..) if is_template(text));
        if let Some(next) = opened {
            open.push((path, next));
        }
    }
    positions
}
