//! Checks a new object against its CRD as the API server does, for files that no API server has seen.

#[cfg(test)]
mod editor_tests;
mod rules;
#[cfg(test)]
mod tests;

use crate::common::expression::with_stack;
use ichor_crds::text::quoted;
use ichor_crds::{crd_of, is_object_name, kind_names};
use ichor_machineconfig::{is_label_key, is_label_value};
use rules::Rules;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Maximum number of characters that a mistake repeats of a name.
const SHOWN: usize = 64;

/// Removes the labels and annotations that have no value. The API server accepts them, but the types of the objects do not.
pub fn without_empty_metadata(mut object: Value) -> Value {
    for pointer in ["/metadata/annotations", "/metadata/labels"] {
        if let Some(Value::Object(entries)) = object.pointer_mut(pointer) {
            entries.retain(|_, value| !value.is_null());
        }
    }
    object
}

/// What is wrong with a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The field, such as `spec.volumes[0].name`; empty for the whole object.
    pub path: String,
    /// The cause and the remedy. It does not repeat the value.
    pub text: String,
}

impl Mistake {
    /// Creates a mistake in a field.
    pub fn new(path: impl Into<String>, text: impl Into<String>) -> Self {
        let (path, text) = (path.into(), text.into());
        Self { path, text }
    }
}

/// The schemas of Ichor's kinds.
#[derive(Default)]
pub struct Schemas {
    /// Those that were needed so far.
    by_kind: BTreeMap<String, Value>,
    rules: Rules,
}

impl Schemas {
    fn load(&mut self, kind: &str) {
        if !self.by_kind.contains_key(kind)
            && let Some(crd) = crd_of(kind)
        {
            let mut schema = json!(crd.spec.versions)[0]["schema"]["openAPIV3Schema"].take();
            let fields = &mut schema["properties"];
            (fields["apiVersion"], fields["kind"]) = (json!({}), json!({}));
            fields["metadata"] = metadata_schema();
            self.by_kind.insert(kind.to_owned(), schema);
        }
    }

    #[cfg(test)]
    fn of_all_kinds() -> Self {
        let mut schemas = Self::default();
        for (kind, _) in kind_names() {
            schemas.load(kind);
        }
        schemas
    }

    /// Returns the mistakes in an object of Ichor. As in the API server, the object gets its defaults, and loses its status, its unknown fields
    /// and those without a value.
    pub fn check(&mut self, object: &mut Value) -> Vec<Mistake> {
        let kind = object["kind"].as_str().unwrap_or_default();
        self.load(kind);
        let Some(schema) = self.by_kind.get(kind) else {
            let mut known: Vec<&str> = kind_names().map(|(name, _)| name).collect();
            known.sort_unstable();
            let text = format!(
                "is not a kind of Ichor; {}",
                suggest(kind, known.into_iter())
            );
            return vec![Mistake::new("kind", text)];
        };
        if let Some(fields) = object.as_object_mut() {
            fields.remove("status");
        }
        let mut mistakes = metadata(&object["metadata"]);
        let rules = &mut self.rules;
        let walked = with_stack(|| walk(schema, "", object, rules, &mut mistakes));
        mistakes.extend(
            walked
                .is_none()
                .then(|| Mistake::new("", "cannot be checked")),
        );
        mistakes
    }

    /// Returns the mistakes in the update of a stored object, apart from those of [`Self::check`].
    pub fn check_update(&mut self, old: &Value, new: &Value) -> Vec<Mistake> {
        let kind = new["kind"].as_str().unwrap_or_default();
        self.load(kind);
        let schema = self.by_kind.get(kind);
        let rules = &mut self.rules;
        let found =
            schema.and_then(|schema| with_stack(|| walk_update(schema, "", old, new, rules)));
        found.unwrap_or_else(|| vec![Mistake::new("", "cannot be checked")])
    }
}

fn walk_update(
    schema: &Value,
    path: &str,
    old: &Value,
    new: &Value,
    rules: &mut Rules,
) -> Vec<Mistake> {
    if old == new || old.is_null() || new.is_null() {
        return Vec::new();
    }
    let mut mistakes = rules.check_update(schema, path, old, new);
    for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
        mistakes.extend(walk_update(
            schema,
            &field(path, name),
            &old[name],
            &new[name],
            rules,
        ));
    }
    mistakes
}

/// A CRD has no schema for metadata.
fn metadata_schema() -> Value {
    let text = json!({"type": "string"});
    let list = json!({"type": "array"});
    let texts = json!({"type": "object", "additionalProperties": text});
    json!({"type": "object", "properties": {
        "name": text, "generateName": text, "namespace": text, "labels": texts, "annotations": texts,
        "uid": {}, "resourceVersion": {}, "generation": {}, "creationTimestamp": {},
        "finalizers": {"type": "array", "items": text}, "ownerReferences": list, "managedFields": list,
    }})
}

fn metadata(metadata: &Value) -> Vec<Mistake> {
    let mut mistakes = Vec::new();
    let name = metadata["name"].as_str();
    if !name.map_or(metadata["generateName"].is_string(), is_object_name) {
        let text = "must be a name of at most 253 lower-case letters, digits, \"-\" and \".\"";
        mistakes.push(Mistake::new("metadata.name", text));
    }
    for map in ["labels", "annotations"] {
        for (key, value) in metadata[map].as_object().into_iter().flatten() {
            let is_label = map == "labels";
            let name = if is_label {
                key.clone()
            } else {
                key.to_lowercase()
            };
            if !is_label_key(&name) || (is_label && !value.as_str().is_none_or(is_label_value)) {
                let text = "a name after its prefix, and the value of a label, have at most 63 letters, digits, \"-\", \"_\" and \".\"";
                mistakes.push(Mistake::new(format!("metadata.{map}[{key}]"), text));
            }
        }
    }
    mistakes
}

/// Checks a value and its parts. Returns whether it has the form that its rules expect.
fn walk(
    schema: &Value,
    path: &str,
    value: &mut Value,
    rules: &mut Rules,
    mistakes: &mut Vec<Mistake>,
) -> bool {
    if let Some(text) = wrong_type(schema, value).or_else(|| out_of_bounds(schema, value)) {
        // Quotes alone do not make a version of 1.32, or a duration of 10.
        let quoted =
            (schema["type"] == "string" && value.is_number()).then(|| json!(value.to_string()));
        let broken = quoted.and_then(|it| rules.check(schema, path, &it).pop());
        mistakes.push(broken.unwrap_or_else(|| Mistake::new(path, text)));
        return false;
    }
    let mut has_form = true;
    match value {
        Value::Object(fields) if schema["type"] == "object" => {
            let count = mistakes.len();
            complete(schema, path, fields, mistakes);
            has_form = mistakes.len() == count;
            for (name, value) in fields {
                let (schema, path) = match schema["properties"].get(name) {
                    Some(schema) => (schema, field(path, name)),
                    None => (&schema["additionalProperties"], format!("{path}[{name}]")),
                };
                has_form &= walk(schema, &path, value, rules, mistakes);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                let path = format!("{path}[{index}]");
                has_form &= walk(&schema["items"], &path, item, rules, mistakes);
            }
            let text = "is in the list twice; remove one, or give it another name";
            let twice = repeated(schema, items);
            mistakes.extend(twice.map(|index| Mistake::new(format!("{path}[{index}]"), text)));
        }
        _ => {}
    }
    if has_form {
        mistakes.extend(rules.check(schema, path, value));
    }
    has_form
}

/// Sets defaults, removes unknown fields, and reports those and the missing ones.
fn complete(
    schema: &Value,
    path: &str,
    fields: &mut Map<String, Value>,
    mistakes: &mut Vec<Mistake>,
) {
    let count = mistakes.len();
    if let Some(known) = schema["properties"].as_object() {
        for name in fields.keys().filter(|name| !known.contains_key(*name)) {
            let remedy = suggest(name, known.keys().map(String::as_str));
            mistakes.push(Mistake::new(
                field(path, name),
                format!("unknown field; {remedy}"),
            ));
        }
        fields.retain(|name, _| known.contains_key(name));
    }
    // Client-side apply would drop such a field, so that an empty list of machines means all of them. Server-side apply refuses it.
    for (name, _) in fields
        .iter()
        .filter(|(_, value)| value.is_null() && path.starts_with("spec"))
    {
        mistakes.push(Mistake::new(
            field(path, name),
            "has no value; give it one, or remove the field",
        ));
    }
    fields.retain(|_, value| !value.is_null());
    for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
        if let Some(default) = schema.get("default") {
            fields.entry(name).or_insert_with(|| default.clone());
        }
    }
    for name in texts(&schema["required"]).filter(|name| !fields.contains_key(*name)) {
        // A misspelled field is also a missing one.
        let guess = guess(name);
        let is_said = |it: &Mistake| it.text.ends_with(&guess) || it.path == field(path, name);
        if !mistakes.iter().skip(count).any(is_said) {
            mistakes.push(Mistake::new(field(path, name), "is required"));
        }
    }
}

fn wrong_type(schema: &Value, value: &Value) -> Option<String> {
    let wanted = match (schema["type"].as_str()?, value) {
        ("string", Value::Bool(_) | Value::Number(_)) => "text; put it in quotes",
        ("string", _) if !value.is_string() => "text; for several lines, write | after the colon",
        ("integer", _) if !value.is_i64() => "a whole number without quotes",
        ("boolean", _) if !value.is_boolean() => "true or false, without quotes",
        ("array", _) if !value.is_array() => "a list",
        ("object", _) if !value.is_object() => "a map of fields; check the indentation",
        _ => {
            let is_allowed = schema["enum"].as_array()?.contains(value);
            let allowed: Vec<_> = texts(&schema["enum"]).collect();
            return (!is_allowed).then(|| format!("must be one of {}", allowed.join(", ")));
        }
    };
    Some(format!("must be {wanted}"))
}

fn out_of_bounds(schema: &Value, value: &Value) -> Option<String> {
    let count = |count: usize| Value::from(count).as_f64();
    let (size, [least, most], unit) = match value {
        Value::Number(it) => (it.as_f64(), ["minimum", "maximum"], ""),
        Value::String(it) => (
            count(it.chars().count()),
            ["minLength", "maxLength"],
            " characters",
        ),
        Value::Array(it) => (count(it.len()), ["minItems", "maxItems"], " items"),
        Value::Object(it) => (
            count(it.len()),
            ["minProperties", "maxProperties"],
            " fields",
        ),
        _ => return None,
    };
    let verb = if unit.is_empty() { "be" } else { "have" };
    if let Some(least) = schema[least].as_f64().filter(|it| Some(*it) > size) {
        return Some(format!("must {verb} at least {least}{unit}"));
    }
    if let Some(most) = schema[most].as_f64().filter(|it| Some(*it) < size) {
        return Some(format!("must {verb} at most {most}{unit}"));
    }
    mismatch(schema["pattern"].as_str()?, value.as_str()?)
}

/// Each pattern of the CRDs is compiled once.
fn mismatch(pattern: &str, text: &str) -> Option<String> {
    static COMPILED: Mutex<BTreeMap<String, Option<regex::Regex>>> = Mutex::new(BTreeMap::new());
    let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = compiled.entry(pattern.to_owned());
    let regex = entry.or_insert_with(|| regex::Regex::new(pattern).ok());
    (!regex.as_ref()?.is_match(text)).then(|| format!("must match {pattern}"))
}

/// Returns the indices of the items that repeat an earlier one in a set, or its keys in a map.
fn repeated<'a>(schema: &'a Value, items: &'a [Value]) -> impl Iterator<Item = usize> {
    let is_same = |one: &Value, other: &Value| match schema["x-kubernetes-list-type"].as_str() {
        Some("set") => one == other,
        Some("map") => {
            texts(&schema["x-kubernetes-list-map-keys"]).all(|key| one[key] == other[key])
        }
        _ => false,
    };
    let indexed = items.iter().enumerate();
    let again =
        indexed.filter(move |(index, item)| items.iter().take(*index).any(|it| is_same(it, item)));
    again.map(|(index, _)| index)
}

/// Names the closest of the known names, or all of them.
fn suggest<'a>(wrong: &str, known: impl Iterator<Item = &'a str>) -> String {
    let known: Vec<_> = known.collect();
    let wrong: String = wrong.to_lowercase().chars().take(SHOWN).collect();
    let distances = known
        .iter()
        .map(|it| (strsim::osa_distance(&wrong, &it.to_lowercase()), it));
    match distances.min().filter(|(distance, _)| *distance <= 2) {
        Some((_, name)) => guess(name),
        None => format!("the known ones are {}", known.join(", ")),
    }
}

fn guess(name: &str) -> String {
    format!("did you mean {}?", quoted(name, SHOWN))
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

fn field(path: &str, name: &str) -> String {
    format!("{path}.{name}").trim_start_matches('.').to_owned()
}
