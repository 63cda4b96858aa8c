//! Reads the YAML and JSON documents of a file, with the line of each field.

use ichor_certs::file::{self, FileError};
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};
use std::collections::HashMap;

/// The advice for a mistake near a variable or a template.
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
    /// Whether the value is a text whose lines follow this one unchanged.
    is_literal: bool,
    /// Whether the value is a text with a variable or a template.
    is_template: bool,
}

/// A document that cannot be read.
#[derive(Debug)]
pub(super) struct Unreadable {
    pub(super) line: usize,
    pub(super) why: String,
    /// Whether it only exceeds the limits of the parser.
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
    /// Returns the line of a field, or of the closest field around it.
    pub(super) fn line(&self, path: &str) -> usize {
        let mut path = dotted(path);
        loop {
            match (self.positions.get(&path), path.rfind('.')) {
                (Some(position), _) => return position.line,
                (None, Some(end)) => path.truncate(end),
                (None, None) => return 1,
            }
        }
    }

    /// Whether a field, or one inside it, has a variable or a template.
    pub(super) fn has_template(&self, path: &str) -> bool {
        let start = format!("{}.", dotted(path));
        let mut templates = self.positions.iter().filter(|(_, it)| it.is_template);
        templates.any(|(path, _)| format!("{path}.").starts_with(&start))
    }

    /// Returns the line of the file for a line of `spec.patch`.
    pub(super) fn line_of_patch(&self, line: usize) -> Option<usize> {
        let position = self.positions.get(".spec.patch")?;
        let lines = self.value["spec"]["patch"].as_str()?.lines().count();
        (position.is_literal && line <= lines + 1).then(|| position.line + line)
    }

    /// Returns the line of a field of Talos in `spec.patch`, such as `machine.time.servers`, if one document of the patch has it.
    pub(super) fn line_in_patch(&self, path: &str) -> Option<usize> {
        let path = dotted(path);
        let parts = split(self.value["spec"]["patch"].as_str()?);
        let lines =
            parts.filter_map(|(before, text)| Some(positions(text, before).get(&path)?.line));
        let [line] = lines.collect::<Vec<_>>().try_into().ok()?;
        self.line_of_patch(line)
    }

    /// Replaces a List with its items.
    fn items(mut self) -> Vec<Self> {
        let is_list = self.value["kind"]
            .as_str()
            .is_some_and(|it| it.ends_with("List"));
        let Some(Value::Array(items)) = self.value.get_mut("items").filter(|_| is_list) else {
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
            if let Some(item) = index.parse().ok().and_then(|it: usize| items.get_mut(it)) {
                item.positions.insert(path.to_owned(), position);
            }
        }
        items
    }
}

/// Writes the path of a field as the keys of `positions` have it.
fn dotted(path: &str) -> String {
    format!(".{}", path.replace('[', ".").replace(']', ""))
}

/// Reads each document by itself, so that one mistake hides no other. As in kubectl (`YAMLOrJSONDecoder`), a file that starts with `{` may
/// have several JSON values in a row, or one that YAML follows.
pub(super) fn read(text: &str) -> impl Iterator<Item = Result<Document, Unreadable>> {
    let (mut parts, lines, rest) = split_json(text);
    let mut after_json = None;
    if parts.len() < 2 {
        parts.extend(split(rest).map(|(before, text)| (lines + before, text)));
    } else if !rest.trim().is_empty() {
        let line = lines + 1 + rest.lines().take_while(|it| it.trim().is_empty()).count();
        let why = "after two JSON objects in a row, kubectl reads only JSON; correct this one, or put --- between all objects";
        after_json = Some(Err(Unreadable::new(line, why)));
    }
    let documents = parts
        .into_iter()
        .flat_map(|(before, text)| match parse(text, before) {
            Ok(document) => document.items().into_iter().map(Ok).collect(),
            Err(unreadable) => vec![Err(unreadable)],
        });
    documents.chain(after_json)
}

fn parse(text: &str, before: usize) -> Result<Document, Unreadable> {
    let value = serde_saphyr::from_str(text).map_err(|error| {
        let (line, mut why) = explain(text, &error);
        let is_too_large = matches!(error.without_snippet(), serde_saphyr::Error::Budget { .. });
        if !is_too_large && is_template(text) {
            why = format!("{why}. {RENDER_FIRST}");
        }
        let line = before + line;
        Unreadable {
            line,
            why,
            is_too_large,
        }
    })?;
    if has_text_after_marker(text) {
        let why = "kubectl allows only a comment after ---; move the rest to the next line";
        return Err(Unreadable::new(before + 1, why));
    }
    let positions = positions(text, before);
    Ok(Document { value, positions })
}

fn is_template(text: &str) -> bool {
    text.contains("${") || text.contains("{{")
}

/// Returns the JSON values at the start of a file like [`split`], then the number of lines before the rest, and the rest.
fn split_json(text: &str) -> (Vec<(usize, &str)>, usize, &str) {
    let (mut parts, mut lines, mut start) = (Vec::new(), 0, 0);
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let is_json = text.trim_start().starts_with('{');
    while is_json && matches!(values.next(), Some(Ok(_))) {
        let part = &text[start..values.byte_offset()];
        let value = part.trim_start();
        (start, lines) = (start + part.len(), lines + part.matches('\n').count());
        parts.push((lines - value.matches('\n').count(), value));
    }
    (parts, lines, &text[start..])
}

fn has_text_after_marker(document: &str) -> bool {
    let rest = document
        .lines()
        .next()
        .and_then(|it| it.strip_prefix("---"));
    rest.map(str::trim)
        .is_some_and(|it| !it.is_empty() && !it.starts_with('#'))
}

/// Returns the line and the cause of an error, whose own text may quote a secret.
fn explain(text: &str, error: &serde_saphyr::Error) -> (usize, String) {
    if let Err(FileError::Pasted {
        line,
        cause,
        remedy,
    }) = file::read(text.as_bytes())
    {
        return (
            line,
            format!("this line has {cause}, which YAML does not allow; {remedy}"),
        );
    }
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
        .and_then(|it| usize::try_from(it.line()).ok());
    (line.unwrap_or(1).max(1), why.to_owned())
}

/// Returns the text of each document, with the number of lines before it.
fn split(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_marker = |at: &usize| {
        text.get(at + 3..)
            .is_some_and(|it| it.starts_with([' ', '\t', '\n']))
    };
    let starts = text
        .match_indices("\n---")
        .map(|(at, _)| at + 1)
        .filter(is_marker);
    let (mut start, mut before) = (0, 0);
    starts.chain([text.len()]).map(move |end| {
        let document = (before, &text[start..end]);
        (start, before) = (end, before + document.1.matches('\n').count());
        document
    })
}

/// What the parser expects next in a list or a map.
enum Next {
    Item(usize),
    Key,
    Value(String),
}

fn positions(text: &str, before: usize) -> HashMap<String, Position> {
    let (mut positions, mut open) = (HashMap::new(), Vec::<(String, Next)>::new());
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let inner = match event {
            Event::MappingStart(..) => Some(Next::Key),
            Event::SequenceStart(..) => Some(Next::Item(0)),
            Event::Scalar(..) | Event::Alias(_) => None,
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop();
                continue;
            }
            _ => continue,
        };
        let path = open.last_mut().map_or_else(String::new, |(outer, next)| {
            let (name, then) = match (&*next, &event) {
                (Next::Item(index), _) => (index.to_string(), Next::Item(index + 1)),
                (Next::Key, Event::Scalar(key, ..)) => {
                    (key.to_string(), Next::Value(key.to_string()))
                }
                (Next::Key, _) => (String::new(), Next::Value(String::new())),
                (Next::Value(key), _) => (key.clone(), Next::Key),
            };
            *next = then;
            format!("{outer}.{name}")
        });
        let line = before + span.start.line();
        let position = positions.entry(path.clone()).or_insert(Position {
            line,
            is_literal: false,
            is_template: false,
        });
        position.is_literal = matches!(event, Event::Scalar(_, ScalarStyle::Literal, ..));
        position.is_template = matches!(&event, Event::Scalar(text, ..) if is_template(text));
        open.extend(inner.map(|next| (path, next)));
    }
    positions
}
