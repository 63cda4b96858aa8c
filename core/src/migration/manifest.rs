//! Edits fields of Kubernetes objects in a YAML document, and leaves all other text unchanged.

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
    /// The path of the file.
    pub path: PathBuf,
    /// The content of the file.
    pub text: String,
}

/// The location of an object's spec, or of a Secret's values, in the input files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Location {
    /// The index of the file.
    pub file: usize,
    /// The index of the YAML document in the file.
    pub document: usize,
    /// The JSON pointer within the document.
    pub pointer: String,
}

/// A new value for a field of a spec, or for a key of a Secret.
#[derive(PartialEq, Eq)]
pub(super) struct Edit {
    /// The JSON pointer of the map that has the field, such as `/items/3/spec`.
    pub pointer: String,
    pub field: String,
    /// The new value, which is a string or a number.
    pub value: Value,
}

/// The byte ranges of a field in the text of a document.
struct Position {
    key: Range<usize>,
    /// The range and style of the value, if it is a scalar.
    value: Option<(Range<usize>, ScalarStyle)>,
}

/// Parses a YAML document. The parser's size limits are lifted, because a List may have thousands
/// of objects. They stay in force if the document may have aliases.
pub(super) fn parse_value(document: &str) -> Option<Value> {
    let options = serde_saphyr::options! { budget: None };
    let has_aliases = document.contains(": *") || document.contains("- *");
    if has_aliases {
        return serde_saphyr::from_str(document).ok();
    }
    serde_saphyr::from_str_with_options(document, options).ok()
}

/// Applies the edits to the text of a document. Returns `None` if the edited text would not parse
/// to the intended object, for example because of an alias.
pub(super) fn edit(document: &str, edits: &[Edit]) -> Option<String> {
    let positions = positions(document)?;
    let mut wanted = parse_value(document)?;
    let mut replacements = Vec::new();
    for edit in edits {
        replacements.push(
            match positions.get(&format!("{}/{}", edit.pointer, edit.field)) {
                Some(position) => replacement(document, position, &edit.value)?,
                None => insertion(document, positions.get(&edit.pointer)?, edit)?,
            },
        );
        let spec = wanted.pointer_mut(&edit.pointer)?.as_object_mut()?;
        spec.insert(edit.field.clone(), edit.value.clone());
    }
    replacements.sort_by_key(|(range, _)| range.start);
    let mut text = String::new();
    let mut end = 0;
    for (range, new) in replacements {
        text.extend([document.get(end..range.start)?, &new]);
        end = range.end;
    }
    text.push_str(document.get(end..)?);
    let mut written = parse_value(&text)?;
    for edit in edits {
        // Ignore trailing line ends in the comparison. They depend on the header of a block scalar
        // (`|`, `|-` or `|+`), whose chomping indicator is not edited.
        let field = written.pointer_mut(&edit.pointer)?.get_mut(&edit.field)?;
        if let (Some(actual), Some(expected)) = (field.as_str(), edit.value.as_str())
            && actual.trim_end_matches('\n') == expected.trim_end_matches('\n')
        {
            *field = edit.value.clone();
        }
    }
    (written == wanted).then_some(text)
}

/// Returns the range to replace, and its new text, to give an existing field a new value.
fn replacement(
    document: &str,
    position: &Position,
    value: &Value,
) -> Option<(Range<usize>, String)> {
    let (range, style) = position.value.clone()?;
    let Some(value) = value.as_str() else {
        return Some((range, value.to_string()));
    };
    match style {
        ScalarStyle::Literal | ScalarStyle::Folded => {}
        ScalarStyle::Plain if !value.contains([' ', '\n']) => return Some((range, value.into())),
        _ => return Some((range, json!(value).to_string())),
    }
    // The value is a block scalar. Replace its lines at the same indentation, and turn a folded
    // block (`>`) into a literal one (`|`), so that the new line breaks are kept.
    let start = line_end(document, position.key.end)?;
    let lines = document[start..].split_inclusive('\n');
    let is_empty = |line: &str| line.trim().is_empty();
    let indent = indent_of(lines.clone().find(|line| !is_empty(line))?);
    let block = lines.take_while(|line| is_empty(line) || indent_of(line) >= indent);
    let block = &document[start..start + block.map(str::len).sum::<usize>()];
    let header = document[position.key.end..start].replacen(": >", ": |", 1);
    let text = header + &indented(value.trim_end(), indent);
    Some((position.key.end..start + block.trim_end().len(), text))
}

/// Returns the empty range and the text that add a field at the start of a spec.
fn insertion(document: &str, spec: &Position, edit: &Edit) -> Option<(Range<usize>, String)> {
    let Edit { field, value, .. } = edit;
    let rest = document[spec.key.end..].trim_start_matches([':', ' ', '\n']);
    if rest.starts_with('{') {
        let at = document.len() - rest.len() + 1;
        return Some((at..at, format!("\"{field}\": {value}, ")));
    }
    let at = line_end(document, spec.key.end)?;
    let mut lines = document[at..].lines();
    let first =
        lines.find(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'))?;
    let value = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    let line = indented(&format!("{field}: {value}\n"), indent_of(first));
    Some((at..at, line))
}

fn line_end(text: &str, from: usize) -> Option<usize> {
    Some(from + text.get(from..)?.find('\n')? + 1)
}

/// What the parser will return next in an open list or map.
enum Expected {
    /// The list item with this index.
    Item(usize),
    Key,
    /// The value of the field with this JSON pointer.
    Value(String),
}

/// Returns the positions of all fields of a document, by their JSON pointers.
fn positions(document: &str) -> Option<HashMap<String, Position>> {
    let mut positions = HashMap::new();
    // The lists and maps around the current event, each with its JSON pointer.
    let mut open = Vec::<(String, Expected)>::new();
    for parsed in Parser::new_from_str(document) {
        let (event, span) = parsed.ok()?;
        let expected_inside = match &event {
            Event::MappingStart(..) => Some(Expected::Key),
            Event::SequenceStart(..) => Some(Expected::Item(0)),
            Event::Scalar(..) | Event::Alias(_) => None,
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop();
                continue;
            }
            _ => continue,
        };
        let mut pointer = String::new();
        match (open.last_mut(), &event) {
            (Some((outer, Expected::Item(index))), _) => {
                pointer = format!("{outer}/{index}");
                *index += 1;
            }
            (Some((outer, expected @ Expected::Key)), Event::Scalar(name, ..)) => {
                let key = span.byte_range()?;
                let field = format!("{outer}/{name}");
                positions.insert(field.clone(), Position { key, value: None });
                *expected = Expected::Value(field);
            }
            (Some((_, expected)), _) => {
                let Expected::Value(field) = std::mem::replace(expected, Expected::Key) else {
                    return None;
                };
                if let Event::Scalar(_, style, ..) = &event {
                    positions.get_mut(&field)?.value = Some((span.byte_range()?, *style));
                }
                pointer = field;
            }
            (None, _) => {}
        }
        open.extend(expected_inside.map(|expected| (pointer, expected)));
    }
    Some(positions)
}

/// Returns the YAML manifest of a patch that the migration adds.
pub(super) fn patch_manifest(patch: &TalosConfigPatch, namespace: Option<&str>) -> String {
    let mut spec = json!(patch.spec);
    if let Some(fields) = spec.as_object_mut() {
        fields.remove("patch");
    }
    // Serializing plain values into memory cannot fail.
    let spec = serde_saphyr::to_string(&spec).unwrap_or_default();
    let namespace = namespace.map(|namespace| format!("  namespace: {namespace}\n"));
    format!(
        "apiVersion: {GROUP}/{VERSION}\nkind: TalosConfigPatch\nmetadata:\n  name: {}\n{}spec:\n{}  patch: |\n{}",
        patch.name_any(),
        namespace.unwrap_or_default(),
        indented(&spec, 2),
        indented(&patch.spec.patch, 4)
    )
}
