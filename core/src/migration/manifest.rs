//! Changes the specs of Kubernetes objects in the text of a document, and leaves all other text as it is.

use super::outline::{indent_of, indented};
use ichor_crds::{GROUP, TalosConfigPatch, VERSION};
use kube::ResourceExt as _;
use serde_json::{Value, json};
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};
use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;

/// A file with Unix line ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its path.
    pub path: PathBuf,
    /// Its text.
    pub text: String,
}

/// Where the spec of an object is written, or the values of a Secret.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Place {
    pub file: usize,
    pub document: usize,
    /// The JSON pointer.
    pub spec: String,
}

/// A new value for a field of a spec.
#[derive(PartialEq, Eq)]
pub(super) struct Edit {
    /// The JSON pointer of the spec, such as `/items/3/spec`.
    pub spec: String,
    pub field: String,
    /// A text or a number.
    pub value: Value,
}

/// Where a field is written.
struct Position {
    key: Range<usize>,
    /// The value, if it is a text.
    value: Option<(Range<usize>, ScalarStyle)>,
}

/// Reads a document. A List may have thousands of objects.
pub(super) fn value(document: &str) -> Option<Value> {
    let options = serde_saphyr::options! { budget: None };
    let has_aliases = document.contains(": *") || document.contains("- *");
    if has_aliases {
        return serde_saphyr::from_str(document).ok();
    }
    serde_saphyr::from_str_with_options(document, options).ok()
}

/// Returns the document with the new values; `None` if it is written in a way that would give other values.
pub(super) fn edit(document: &str, edits: &[Edit]) -> Option<String> {
    let (places, mut wanted) = (places(document)?, value(document)?);
    let mut replacements = Vec::new();
    for edit in edits {
        replacements.push(match places.get(&format!("{}/{}", edit.spec, edit.field)) {
            Some(place) => replace(document, place, &edit.value)?,
            None => insert(document, places.get(&edit.spec)?, edit)?,
        });
        let spec = wanted.pointer_mut(&edit.spec)?.as_object_mut()?;
        spec.insert(edit.field.clone(), edit.value.clone());
    }
    replacements.sort_by_key(|it| it.0.start);
    let (mut text, mut end) = (String::new(), 0);
    for (range, new) in replacements {
        text.extend([document.get(end..range.start)?, &new]);
        end = range.end;
    }
    text.push_str(document.get(end..)?);
    let mut written = value(&text)?;
    for edit in edits {
        // The header of a block decides about the line ends after its last line.
        let field = written.pointer_mut(&edit.spec)?.get_mut(&edit.field)?;
        if let (Some(is), Some(should)) = (field.as_str(), edit.value.as_str())
            && is.trim_end_matches('\n') == should.trim_end_matches('\n')
        {
            *field = edit.value.clone();
        }
    }
    (written == wanted).then_some(text)
}

fn replace(document: &str, place: &Position, value: &Value) -> Option<(Range<usize>, String)> {
    let (range, style) = place.value.clone()?;
    let Some(value) = value.as_str() else {
        return Some((range, value.to_string()));
    };
    match style {
        ScalarStyle::Literal | ScalarStyle::Folded => {}
        ScalarStyle::Plain if !value.contains([' ', '\n']) => return Some((range, value.into())),
        _ => return Some((range, json!(value).to_string())),
    }
    let start = line_end(document, place.key.end)?;
    let lines = document[start..].split_inclusive('\n');
    let is_empty = |line: &str| line.trim().is_empty();
    let indent = indent_of(lines.clone().find(|it| !is_empty(it))?);
    let block = lines.take_while(|it| is_empty(it) || indent_of(it) >= indent);
    let block = &document[start..start + block.map(str::len).sum::<usize>()];
    let header = document[place.key.end..start].replacen(": >", ": |", 1);
    let text = header + &indented(value.trim_end(), indent);
    Some((place.key.end..start + block.trim_end().len(), text))
}

/// Adds a field at the start of a spec.
fn insert(document: &str, spec: &Position, edit: &Edit) -> Option<(Range<usize>, String)> {
    let Edit { field, value, .. } = edit;
    let rest = document[spec.key.end..].trim_start_matches([':', ' ', '\n']);
    if rest.starts_with('{') {
        let at = document.len() - rest.len() + 1;
        return Some((at..at, format!("\"{field}\": {value}, ")));
    }
    let at = line_end(document, spec.key.end)?;
    let mut lines = document[at..].lines();
    let first = lines.find(|it| !it.trim().is_empty() && !it.trim_start().starts_with('#'))?;
    let value = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    let line = indented(&format!("{field}: {value}\n"), indent_of(first));
    Some((at..at, line))
}

fn line_end(text: &str, from: usize) -> Option<usize> {
    Some(from + text.get(from..)?.find('\n')? + 1)
}

/// What comes next in a list or a map.
enum Next {
    Item(usize),
    Key,
    Value(String),
}

/// Returns the places of the fields, by their JSON pointers.
fn places(document: &str) -> Option<HashMap<String, Position>> {
    let (mut places, mut open) = (HashMap::new(), Vec::<(String, Next)>::new());
    for next in Parser::new_from_str(document) {
        let (event, span) = next.ok()?;
        let inner = match &event {
            Event::MappingStart(..) => Some(Next::Key),
            Event::SequenceStart(..) => Some(Next::Item(0)),
            Event::Scalar(..) | Event::Alias(_) => None,
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop();
                continue;
            }
            _ => continue,
        };
        let mut pointer = String::new();
        match (open.last_mut(), &event) {
            (Some((outer, Next::Item(index))), _) => {
                pointer = format!("{outer}/{index}");
                *index += 1;
            }
            (Some((outer, next @ Next::Key)), Event::Scalar(name, ..)) => {
                let (key, field) = (span.byte_range()?, format!("{outer}/{name}"));
                places.insert(field.clone(), Position { key, value: None });
                *next = Next::Value(field);
            }
            (Some((_, next)), _) => {
                let Next::Value(field) = std::mem::replace(next, Next::Key) else {
                    return None;
                };
                if let Event::Scalar(_, style, ..) = &event {
                    places.get_mut(&field)?.value = Some((span.byte_range()?, *style));
                }
                pointer = field;
            }
            (None, _) => {}
        }
        open.extend(inner.map(|next| (pointer, next)));
    }
    Some(places)
}

/// Writes a patch that the move adds.
pub(super) fn write(patch: &TalosConfigPatch, namespace: Option<&str>) -> String {
    let mut spec = json!(patch.spec);
    if let Some(fields) = spec.as_object_mut() {
        fields.remove("patch");
    }
    // Serializing plain values into memory cannot fail.
    let spec = serde_saphyr::to_string(&spec).unwrap_or_default();
    let namespace = namespace.map(|it| format!("  namespace: {it}\n"));
    format!(
        "apiVersion: {GROUP}/{VERSION}\nkind: TalosConfigPatch\nmetadata:\n  name: {}\n{}spec:\n{}  patch: |\n{}",
        patch.name_any(),
        namespace.unwrap_or_default(),
        indented(&spec, 2),
        indented(&patch.spec.patch, 4)
    )
}
