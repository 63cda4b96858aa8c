//! Finds the values that Talos itself hides as secrets [never-show-secrets].

use super::schema::{self, MAIN, Type};
use serde_json::Value;

/// A text or a number in a field that Talos redacts.
pub struct Secret<'a> {
    /// The name of the field.
    pub field: &'static str,
    /// The value.
    pub value: &'a Value,
}

/// Returns the values that Talos redacts as a whole in a document, which may also be a part of a
/// patch. `beside` are the documents of that patch, one of which may mark this one as secret.
pub fn secrets_in<'a>(document: &'a Value, beside: &[Value]) -> Vec<Secret<'a>> {
    let Some(kind) = schema::kind(document["kind"].as_str().unwrap_or(MAIN)) else {
        return Vec::new();
    };
    let is_same = |other: &&Value| {
        ["kind", "name"]
            .iter()
            .all(|key| other[key] == document[key])
    };
    let mut found = Vec::new();
    for redacted in &kind.redacted {
        // YAML has many words for true, and a variable may become any of them.
        let is_off = |switch: &String| {
            let mut parts = beside.iter().filter(is_same).chain([document]);
            parts.all(|part| [Value::Null, false.into()].contains(&part[switch]))
        };
        if redacted.example.is_some() || redacted.r#if.as_ref().is_some_and(is_off) {
            continue;
        }
        let path: Vec<&str> = redacted.path.split('.').collect();
        let field = path.last().copied().unwrap_or_default();
        visit(document, &kind.ty, &path, &mut |value| {
            found.push(Secret { field, value });
        });
    }
    found
}

/// Whether a document has a field that Talos redacts if another patch turns on a switch, such as files
/// without `secret: false`.
pub fn may_become_secret(document: &Value) -> bool {
    let kind = document["kind"].as_str().and_then(schema::kind);
    kind.into_iter()
        .flat_map(|kind| &kind.redacted)
        .any(|field| {
            let is_open = |switch: &String| document[switch] != false;
            field.r#if.as_ref().is_some_and(is_open) && !document[&field.path].is_null()
        })
}

/// Returns the field that Talos redacts because a switch of the document is on, such as the files of
/// a secret volume. Talos then hides its keys, too.
pub(crate) fn switched_field(document: &Value) -> Option<&'static str> {
    let kind = schema::kind(document["kind"].as_str()?)?;
    let is_on = |switch: &String| document[switch] == true;
    let found = kind
        .redacted
        .iter()
        .find(|field| field.r#if.as_ref().is_some_and(is_on))?;
    Some(&found.path)
}

/// Visits each text and number at or below a path.
fn visit<'a>(
    value: &'a Value,
    ty: &'static Type,
    path: &[&str],
    visitor: &mut dyn FnMut(&'a Value),
) {
    let (step, rest) = path
        .split_first()
        .map_or(("*", path), |(step, rest)| (*step, rest));
    match value {
        Value::Array(items) if step == "*" => {
            for item in items {
                visit(item, ty.item(), rest, visitor);
            }
        }
        Value::Object(fields) => {
            for (key, inner) in fields {
                if (step == "*" || step == key) && key != "$patch" {
                    visit(inner, ty.field(key).unwrap_or(&Type::Any), rest, visitor);
                }
            }
        }
        // Talos keeps the mode of a secret file.
        _ if matches!(ty.without_pointer(), Type::Int { .. }) => {}
        Value::String(_) | Value::Number(_) if path.is_empty() => visitor(value),
        _ => {}
    }
}
