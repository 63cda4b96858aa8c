//! Checks an object from a file against its CRD, as the API server would.

#[cfg(test)]
mod editor_tests;
mod rules;
#[cfg(test)]
mod tests;

use crate::common::expression::with_stack;
use ichor_crds::text::quoted;
use ichor_crds::{is_object_name, kind_names};
use ichor_machineconfig::{is_label_key, is_label_value};
use rules::Rules;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Maximum number of characters of a name that are compared or quoted for a suggestion.
const NAME_MAX: usize = 64;
/// Maximum edit distance at which a known name is suggested for a wrong one.
const TYPOS_MAX: usize = 2;

/// Removes the labels and annotations whose value is null. The API server accepts them, but the
/// Rust types of the objects cannot be deserialized with them.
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
        Self {
            path: path.into(),
            text: text.into(),
        }
    }
}

/// The schemas of Ichor's kinds.
pub struct Schemas {
    by_kind: BTreeMap<String, Value>,
    rules: Rules,
}

impl Default for Schemas {
    fn default() -> Self {
        // Deriving a CRD takes longer than the rest of a short command, so `make generate` stores the
        // schemas. A test proves that they are current.
        Self::of(serde_json::from_str(include_str!("generated.json")).unwrap_or_default())
    }
}

impl Schemas {
    /// Completes the schemas of the CRDs with the fields that every object has.
    fn of(mut by_kind: BTreeMap<String, Value>) -> Self {
        for schema in by_kind.values_mut() {
            let fields = &mut schema["properties"];
            fields["apiVersion"] = json!({});
            fields["kind"] = json!({});
            fields["metadata"] = metadata_schema();
        }
        let rules = Rules::default();
        Self { by_kind, rules }
    }

    /// Returns the mistakes in one of Ichor's objects.
    ///
    /// Also changes `object` as the API server would: sets the defaults, and removes the status,
    /// unknown fields and null fields.
    pub fn check(&mut self, object: &mut Value) -> Vec<Mistake> {
        let kind = object["kind"].as_str().unwrap_or_default();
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
        let mut mistakes = check_metadata(&object["metadata"]);
        let rules = &mut self.rules;
        let walked = with_stack(|| check_value(schema, "", object, rules, &mut mistakes));
        if walked.is_none() {
            mistakes.push(Mistake::new("", "cannot be checked"));
        }
        mistakes
    }

    /// Returns the mistakes that only an update can have, such as a change of an immutable field.
    /// [`Self::check`] finds all other mistakes.
    pub fn check_update(&mut self, old: &Value, new: &Value) -> Vec<Mistake> {
        let kind = new["kind"].as_str().unwrap_or_default();
        let schema = self.by_kind.get(kind);
        let rules = &mut self.rules;
        let found =
            schema.and_then(|schema| with_stack(|| check_transition(schema, "", old, new, rules)));
        found.unwrap_or_else(|| vec![Mistake::new("", "cannot be checked")])
    }
}

/// Checks the CEL transition rules of a changed value, and of the fields below it.
fn check_transition(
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
        mistakes.extend(check_transition(
            schema,
            &field_path(path, name),
            &old[name],
            &new[name],
            rules,
        ));
    }
    mistakes
}

/// Returns a schema for `metadata`, which a CRD does not describe.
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

/// Checks the syntax of an object's name, labels and annotations.
fn check_metadata(metadata: &Value) -> Vec<Mistake> {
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
            let has_bad_value =
                is_label && value.as_str().is_some_and(|text| !is_label_value(text));
            if !is_label_key(&name) || has_bad_value {
                let text = "a name after its prefix, and the value of a label, have at most 63 letters, digits, \"-\", \"_\" and \".\"";
                mistakes.push(Mistake::new(format!("metadata.{map}[{key}]"), text));
            }
        }
    }
    mistakes
}

/// Checks a value and everything below it, and sets defaults. Returns whether the value is
/// well-formed. CEL rules expect that, so they are evaluated only on well-formed values.
fn check_value(
    schema: &Value,
    path: &str,
    value: &mut Value,
    rules: &mut Rules,
    mistakes: &mut Vec<Mistake>,
) -> bool {
    if let Some(text) = wrong_type(schema, value).or_else(|| out_of_bounds(schema, value)) {
        // For a number in a string field, the usual advice is to quote it. But "1.32" is still not
        // a version, and "10" not a duration. If the quoted value would break a CEL rule, report
        // that rule instead.
        let quoted =
            (schema["type"] == "string" && value.is_number()).then(|| json!(value.to_string()));
        let broken = quoted.and_then(|quoted| rules.check(schema, path, &quoted).pop());
        mistakes.push(broken.unwrap_or_else(|| Mistake::new(path, text)));
        return false;
    }
    let mut is_well_formed = true;
    match value {
        Value::Object(fields) if schema["type"] == "object" => {
            let count = mistakes.len();
            normalize_fields(schema, path, fields, mistakes);
            is_well_formed = mistakes.len() == count;
            for (name, value) in fields {
                let (schema, path) = match schema["properties"].get(name) {
                    Some(schema) => (schema, field_path(path, name)),
                    None => (&schema["additionalProperties"], format!("{path}[{name}]")),
                };
                is_well_formed &= check_value(schema, &path, value, rules, mistakes);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                let path = format!("{path}[{index}]");
                is_well_formed &= check_value(&schema["items"], &path, item, rules, mistakes);
            }
            let text = "is in the list twice; remove one, or give it another name";
            let duplicates = duplicate_indices(schema, items);
            mistakes.extend(duplicates.map(|index| Mistake::new(format!("{path}[{index}]"), text)));
        }
        _ => {}
    }
    if is_well_formed {
        mistakes.extend(rules.check(schema, path, value));
    }
    is_well_formed
}

/// Sets the defaults of a map, and removes its unknown and null fields. Reports unknown fields,
/// null fields in the spec, and missing required fields.
fn normalize_fields(
    schema: &Value,
    path: &str,
    fields: &mut Map<String, Value>,
    mistakes: &mut Vec<Mistake>,
) {
    let count = mistakes.len();
    let mut misspelled = Vec::new();
    if let Some(known) = schema["properties"].as_object() {
        for name in fields.keys().filter(|name| !known.contains_key(*name)) {
            misspelled.extend(closest_name(name, known.keys().map(String::as_str)));
            let remedy = suggest(name, known.keys().map(String::as_str));
            mistakes.push(Mistake::new(
                field_path(path, name),
                format!("unknown field; {remedy}"),
            ));
        }
        fields.retain(|name, _| known.contains_key(name));
    }
    // Server-side apply rejects a null field. Client-side apply would drop it silently, so a list
    // of machines that is left blank would select all machines.
    for (name, _) in fields
        .iter()
        .filter(|(_, value)| value.is_null() && path.starts_with("spec"))
    {
        mistakes.push(Mistake::new(
            field_path(path, name),
            "has no value; give it one, or remove the field",
        ));
    }
    fields.retain(|_, value| !value.is_null());
    for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
        if let Some(default) = schema.get("default") {
            fields.entry(name).or_insert_with(|| default.clone());
        }
    }
    for name in strings_in(&schema["required"]).filter(|name| !fields.contains_key(*name)) {
        // A misspelled or null field is also missing, but has already been reported.
        let is_reported = |mistake: &Mistake| mistake.path == field_path(path, name);
        if !misspelled.contains(&name) && !mistakes.iter().skip(count).any(is_reported) {
            mistakes.push(Mistake::new(field_path(path, name), "is required"));
        }
    }
}

/// Returns a message if a value has the wrong type, or is not among the values of its enum.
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
            let allowed: Vec<_> = strings_in(&schema["enum"]).collect();
            return (!is_allowed).then(|| format!("must be one of {}", allowed.join(", ")));
        }
    };
    Some(format!("must be {wanted}"))
}

/// Returns a message if a value is too small, too large, or does not match its pattern.
fn out_of_bounds(schema: &Value, value: &Value) -> Option<String> {
    let count = |count: usize| Value::from(count).as_f64();
    let (size, [least, most], unit) = match value {
        Value::Number(number) => (number.as_f64(), ["minimum", "maximum"], ""),
        Value::String(text) => (
            count(text.chars().count()),
            ["minLength", "maxLength"],
            " characters",
        ),
        Value::Array(items) => (count(items.len()), ["minItems", "maxItems"], " items"),
        Value::Object(fields) => (
            count(fields.len()),
            ["minProperties", "maxProperties"],
            " fields",
        ),
        _ => return None,
    };
    let verb = if unit.is_empty() { "be" } else { "have" };
    if let Some(least) = schema[least].as_f64().filter(|limit| Some(*limit) > size) {
        return Some(format!("must {verb} at least {least}{unit}"));
    }
    if let Some(most) = schema[most].as_f64().filter(|limit| Some(*limit) < size) {
        return Some(format!("must {verb} at most {most}{unit}"));
    }
    pattern_mismatch(schema["pattern"].as_str()?, value.as_str()?)
}

/// Returns a message if `text` does not match `pattern`. Each pattern is compiled only once.
fn pattern_mismatch(pattern: &str, text: &str) -> Option<String> {
    static COMPILED: Mutex<BTreeMap<String, Option<regex::Regex>>> = Mutex::new(BTreeMap::new());
    let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = compiled.entry(pattern.to_owned());
    let regex = entry.or_insert_with(|| regex::Regex::new(pattern).ok());
    (!regex.as_ref()?.is_match(text)).then(|| format!("must match {pattern}"))
}

/// Returns the indices of duplicate items. In a list of type `set`, those equal an earlier item. In
/// a list of type `map`, they have the same keys as an earlier item.
fn duplicate_indices<'a>(schema: &'a Value, items: &'a [Value]) -> impl Iterator<Item = usize> {
    let is_same = |left: &Value, right: &Value| match schema["x-kubernetes-list-type"].as_str() {
        Some("set") => left == right,
        Some("map") => {
            strings_in(&schema["x-kubernetes-list-map-keys"]).all(|key| left[key] == right[key])
        }
        _ => false,
    };
    items
        .iter()
        .enumerate()
        .filter(move |(index, later)| {
            items
                .iter()
                .take(*index)
                .any(|earlier| is_same(earlier, later))
        })
        .map(|(index, _)| index)
}

/// Suggests the known name that is closest to `wrong`. If none is close, lists all known names.
fn suggest<'a>(wrong: &str, known: impl Iterator<Item = &'a str>) -> String {
    let known: Vec<_> = known.collect();
    match closest_name(wrong, known.iter().copied()) {
        Some(name) => format!("did you mean {}?", quoted(name, NAME_MAX)),
        None => format!("the known ones are {}", known.join(", ")),
    }
}

/// Returns the known name of which `wrong` is probably a misspelling.
fn closest_name<'a>(wrong: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wrong: String = wrong.to_lowercase().chars().take(NAME_MAX).collect();
    let (distance, name) = known
        .map(|name| (strsim::osa_distance(&wrong, &name.to_lowercase()), name))
        .min()?;
    (distance <= TYPOS_MAX).then_some(name)
}

fn strings_in(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

fn field_path(path: &str, name: &str) -> String {
    format!("{path}.{name}").trim_start_matches('.').to_owned()
}
