//! Compares configurations without empty fields.

use crate::config::{Config, Document};
use crate::talos::schema::{self, Type};
use serde_json::{Map, Value};

impl Config {
    /// Whether two configurations are equivalent. The order of documents does not matter, and neither do empty fields
    /// if Talos treats them as missing.
    pub fn same_meaning(&self, other: &Self) -> bool {
        let normalized = |config: &Self| {
            let documents = config.documents.iter();
            let mut all: Vec<_> = documents.map(|it| (it.id.to_string(), of(it))).collect();
            all.sort_by(|one, other| one.0.cmp(&other.0));
            all
        };
        normalized(self) == normalized(other)
    }
}

/// The fields of a document, without empty ones that Talos treats as missing.
pub(crate) fn of(document: &Document) -> Value {
    match document.kind_entry() {
        Some(kind) => strip(&kind.ty, &document.value).unwrap_or_default(),
        None => document.value.clone(),
    }
}

/// A value without its empty parts; `None` if nothing remains. A pointer to an empty value is kept.
pub(crate) fn strip(ty: &Type, value: &Value) -> Option<Value> {
    match (ty, value) {
        (Type::Pointer(inner), value) => {
            Some(strip(inner, value).unwrap_or_else(|| empty(inner, value)))
        }
        (Type::Struct(name), Value::Object(fields)) => {
            let known = schema::fields(name);
            let kept = fields.iter().filter_map(|(key, value)| {
                let value = match known.get(key) {
                    Some(field) if field.keeps_empty => {
                        strip(&field.ty, value).unwrap_or_else(|| value.clone())
                    }
                    Some(field) => strip(&field.ty, value)?,
                    // Only Talos knows whether it distinguishes empty from missing.
                    None => value.clone(),
                };
                Some((key.clone(), value))
            });
            let kept: Map<_, _> = kept.collect();
            (!kept.is_empty()).then_some(Value::Object(kept))
        }
        (Type::Map(of), Value::Object(fields)) => {
            let stripped = |value| strip(of, value).unwrap_or_else(|| empty(of, value));
            let kept = fields.iter().map(|(k, v)| (k.clone(), stripped(v)));
            (!fields.is_empty()).then(|| Value::Object(kept.collect()))
        }
        (Type::List(of), Value::Array(items)) => list(of, items),
        (Type::Keyed(name), Value::Array(items)) => list(
            &schema::keyed(name).map_or(Type::Any, |it| it.of.clone()),
            items,
        ),
        (Type::Bool, Value::Bool(false)) => None,
        (Type::Object | Type::Args, Value::Object(fields)) if fields.is_empty() => None,
        (ty, value) if crate::merge::values::is_zero(ty, value) => None,
        (Type::Leaf(_), Value::String(text)) if text.is_empty() => None,
        (_, value) => Some(value.clone()),
    }
}

fn list(of: &Type, items: &[Value]) -> Option<Value> {
    let stripped = items
        .iter()
        .map(|it| strip(of, it).unwrap_or_else(|| empty(of, it)));
    (!items.is_empty()).then(|| stripped.collect())
}

fn empty(ty: &Type, value: &Value) -> Value {
    match (ty, value) {
        (_, Value::Object(_)) => Value::Object(Map::new()),
        (_, Value::Array(_)) => Value::Array(Vec::new()),
        _ => value.clone(),
    }
}

/// Returns a value without its unknown fields, and without the empty ones.
pub(crate) fn known_part(ty: &'static Type, value: &Value) -> Value {
    let mut known = value.clone();
    retain_unknown(ty, &mut known, &|_| false);
    strip(ty, &known).unwrap_or_default()
}

/// Removes the unknown fields for which `stays` returns false.
pub(crate) fn retain_unknown(
    ty: &'static Type,
    value: &mut Value,
    stays: &dyn Fn(&mut Value) -> bool,
) {
    for item in value.as_array_mut().into_iter().flatten() {
        retain_unknown(ty.item(), item, stays);
    }
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|key, inner| {
            let Some(ty) = ty.field(key) else {
                return stays(inner);
            };
            retain_unknown(ty, inner, stays);
            true
        });
    }
}
