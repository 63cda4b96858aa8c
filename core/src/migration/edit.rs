//! Changes single fields in the text of a patch, and keeps all other text with its comments.

use super::outline::{
    Block, Entry, documents, indent_of, indented, is_blank_or_comment, outdent, split_marker,
};
use super::rewrite::named_documents;
use serde_json::{Value, json};

/// Edits the body of each document with a kind for which `edit` returns a new text. `edit` also gets
/// the document's `Kind` or `Kind name`, and whether no later document has the same.
pub(super) fn edit_documents(
    text: &str,
    mut edit: impl FnMut(&str, bool, &str) -> Option<String>,
) -> String {
    let whole = text.to_owned() + if text.ends_with('\n') { "" } else { "\n" };
    let documents = documents(&whole);
    let ids: Vec<Option<String>> = documents
        .iter()
        .map(|document| {
            named_documents(document)
                .pop()
                .filter(|named| !named.is_deleted)
        })
        .map(|named| Some(named?.id))
        .collect();
    let mut edited = String::new();
    for (index, document) in documents.iter().enumerate() {
        let (marker, body) = split_marker(document);
        let is_last = !ids[index + 1..].contains(&ids[index]);
        let new = ids[index].as_deref().and_then(|id| edit(id, is_last, body));
        edited.extend([marker, new.as_deref().unwrap_or(body)]);
    }
    if edited == whole {
        text.to_owned()
    } else {
        edited
    }
}

/// Replaces the field at a path in a map. `lines` gets the field if it exists, and returns the new
/// lines without indentation. Missing parents are created, and emptied ones are removed. Returns
/// `None` if a parent is no map, such as an alias.
pub(super) fn replace_field(
    map: &str,
    path: &[&str],
    lines: &mut dyn FnMut(Option<&Entry>) -> String,
) -> Option<String> {
    let (key, below) = path.split_first()?;
    let block = Block::parse(map)?;
    let margin = block
        .entries
        .first()
        .map_or(0, |entry| indent_of(&entry.text));
    let old = block.get(key);
    let new = if below.is_empty() {
        lines(old)
    } else {
        let children = match old {
            Some(entry) => text_of(&entry.children()?),
            None => String::new(),
        };
        let depth = children
            .lines()
            .find(|line| !is_blank_or_comment(line))
            .map(indent_of);
        let inner = replace_field(&outdent(&children, depth.unwrap_or_default()), below, lines)?;
        let key_line = old.map_or_else(
            || format!("{key}:"),
            |entry| entry.key_line().trim_start().to_owned(),
        );
        if inner.lines().all(is_blank_or_comment) {
            inner
        } else {
            let step = depth.map_or(2, |depth| depth.saturating_sub(margin).max(2));
            format!("{key_line}\n{}", indented(&inner, step))
        }
    };
    let new = indented(&new, margin);
    let mut text = String::new();
    for entry in &block.entries {
        let is_replaced = entry.key.as_deref() == Some(key);
        text.extend([
            entry.above.as_str(),
            if is_replaced { &new } else { &entry.text },
        ]);
    }
    if old.is_none() {
        text.push_str(&new);
    }
    Some(text + &block.below)
}

/// Moves a field of a map to another path. Returns `None` if the field is missing, or if the other
/// path has a value.
pub(super) fn move_field(map: &str, from: &[&str], to: &[&str]) -> Option<String> {
    let mut moved = None;
    let rest = replace_field(map, from, &mut |entry| {
        moved =
            entry.map(|entry| entry.with_key_replaced(&format!("{}:", to.last().unwrap_or(&""))));
        String::new()
    })?;
    let moved = moved?;
    let mut is_taken = false;
    let text = replace_field(&rest, to, &mut |entry| {
        is_taken = entry.is_some();
        moved.clone()
    });
    text.filter(|_| !is_taken)
}

/// Gives the field at a path a value. Of a map, only the fields that differ are written, each after
/// `comment`.
pub(super) fn set_field(map: &str, path: &[&str], value: &Value, comment: &str) -> Option<String> {
    let mut current = None;
    replace_field(map, path, &mut |entry| {
        current = entry.and_then(Entry::value);
        String::new()
    })?;
    if current.as_ref() == Some(value) {
        return Some(map.to_owned());
    }
    if let (Some(Value::Object(old)), Value::Object(new)) = (&current, value)
        && old.keys().all(|key| new.contains_key(key))
    {
        return new.iter().try_fold(map.to_owned(), |map, (key, inner)| {
            set_field(&map, &[path, &[key.as_str()]].concat(), inner, comment)
        });
    }
    let field = serde_saphyr::to_string(&json!({*path.last()?: value})).ok()?;
    replace_field(map, path, &mut |_| format!("{comment}{field}"))
}

fn text_of(block: &Block) -> String {
    let entries = block
        .entries
        .iter()
        .flat_map(|entry| [entry.above.as_str(), &entry.text]);
    entries.chain([block.below.as_str()]).collect()
}
