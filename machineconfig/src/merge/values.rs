//! Strategic merge of two documents like in Talos. Fields that are missing in the patch stay, maps are merged, and
//! lists are appended unless their field is replaced or their items have a merge key. Empty values change nothing,
//! except in fields that distinguish empty from missing (pointers in Talos's types).

use crate::Error;
use crate::parse::decode::below;
use crate::parse::leaf;
use crate::talos::schema::{self, Keyed, Leaf, Merging, Type};
use serde_json::{Map, Value};
use std::collections::HashMap;

type Merged = Result<Option<Value>, Error>;

/// Merges two values of a type. With `whole`, the right one replaces the left one.
pub(crate) fn merge(
    merging: Merging,
    ty: &Type,
    left: Option<Value>,
    right: Option<Value>,
    whole: bool,
    path: &str,
) -> Merged {
    match ty {
        Type::Pointer(inner) => match (left, right) {
            (left, None) => Ok(left),
            (None, right) => Ok(right),
            (Some(left), Some(right)) => pointed(merging, inner, left, right, whole, path),
        },
        // Talos copies a plain boolean from the patch, even if it is missing there.
        Type::Bool => Ok(right),
        // Talos did the same with these before v1.14.5 (talos#14584).
        Type::Leaf(Leaf::Cel | Leaf::ByteSize) if !merging.is_exact() => Ok(right),
        Type::Struct(name) => match (left, right) {
            (None, right) => Ok(right),
            (left, Some(right)) if whole && is_zero_struct(merging, name, &right) => Ok(left),
            (_, right @ Some(_)) if whole => Ok(right),
            (left, None) if whole => Ok(left),
            (Some(left), right) => structs(merging, name, left, right, path).map(Some),
        },
        _ => match (left, right) {
            (left, None) => Ok(left),
            (left, Some(right)) if is_zero(ty, &right) => Ok(left),
            // Items of the patch with the same key are merged with each other.
            (None, Some(right)) if matches!(ty, Type::Keyed(_)) => {
                values(merging, ty, Value::Array(Vec::new()), right, path).map(Some)
            }
            (None, right) => Ok(right),
            (_, right) if whole => Ok(right),
            (Some(left), Some(right)) => values(merging, ty, left, right, path).map(Some),
        },
    }
}

/// Both pointers are set, so even a zero replaces a plain value.
fn pointed(
    merging: Merging,
    ty: &Type,
    left: Value,
    right: Value,
    whole: bool,
    path: &str,
) -> Merged {
    match ty {
        Type::Text | Type::Int { .. } | Type::Float | Type::Enum(_) => Ok(Some(right)),
        Type::Leaf(Leaf::Duration | Leaf::Octal) if merging.is_exact() => Ok(Some(right)),
        Type::Leaf(Leaf::DiskMatcher) => Err(fixed(path)),
        _ => merge(merging, ty, Some(left), Some(right), whole, path),
    }
}

fn structs(
    merging: Merging,
    name: &str,
    left: Value,
    right: Option<Value>,
    path: &str,
) -> Result<Value, Error> {
    let (mut left, mut right) = (object(left), right.map_or_default(object));
    for (key, field) in schema::fields(name) {
        let Some((ty, replace)) = field.merged_as(merging) else {
            continue;
        };
        let old = left.remove(key);
        let merged = match (ty, right.remove(key).filter(|new| !new.is_null())) {
            // A patch leaves out most fields, and building their paths would take most of the time.
            (Type::Pointer(_) | Type::Text | Type::List(_) | Type::Map(_), None) => old,
            (ty, new) => merge(merging, ty, old, new, replace, &below(path, key))?,
        };
        if let Some(value) = merged {
            left.insert(key.clone(), value);
        }
    }
    // The fields that remain have no type.
    anything(Value::Object(left), Value::Object(right), path)
}

fn values(
    merging: Merging,
    ty: &Type,
    left: Value,
    right: Value,
    path: &str,
) -> Result<Value, Error> {
    match ty {
        Type::List(_) => Ok(appended(left, right)),
        Type::Keyed(name) => match schema::keyed(name) {
            Some(keyed) => by_key(merging, keyed, left, right, path),
            None => Ok(right),
        },
        Type::Map(of) => {
            let mut merged = object(left);
            for (key, new) in object(right) {
                let old = merged.remove(&key).filter(|it| !it.is_null());
                let value = match old {
                    Some(old) => {
                        merge(merging, of, Some(old), Some(new), false, &below(path, &key))?
                    }
                    None => Some(new),
                };
                merged.extend(value.map(|value| (key, value)));
            }
            Ok(Value::Object(merged))
        }
        Type::Args => {
            let mut merged = object(left);
            merged.extend(object(right));
            Ok(Value::Object(merged))
        }
        Type::Object | Type::Any => anything(left, right, path),
        Type::Leaf(Leaf::Url) => Ok(match (left.as_str(), right.as_str()) {
            (Some(old), Some(new)) => leaf::merge_urls(old, new).into(),
            _ => right,
        }),
        // In older releases of Talos, a size in bytes takes precedence over a percentage.
        Type::Leaf(Leaf::Size) if !merging.is_exact() => {
            let percent = |it: &Value| it.as_str().is_some_and(|it| it.contains('%'));
            let hidden = percent(&right) && !percent(&left) && !is_zero(ty, &left);
            Ok(if hidden { left } else { right })
        }
        _ => Ok(right),
    }
}

/// Whether Talos treats the value as missing.
pub(crate) fn is_zero(ty: &Type, value: &Value) -> bool {
    match (ty, value) {
        (Type::Leaf(Leaf::Bytes | Leaf::HardwareAddress), _) => false,
        (Type::Leaf(Leaf::Duration), Value::String(text)) => leaf::duration(text) == Some(0),
        (Type::Enum(name), Value::String(text)) => schema::names(name)
            .first()
            .is_some_and(|zero| zero.eq_ignore_ascii_case(text)),
        (_, Value::String(text)) => text.is_empty(),
        (_, Value::Number(number)) => number.as_f64() == Some(0.0),
        (Type::Args | Type::Object, Value::Object(fields)) => fields.is_empty(),
        _ => false,
    }
}

/// Whether a struct has only values that Talos treats as missing.
fn is_zero_struct(merging: Merging, name: &str, value: &Value) -> bool {
    let Some(fields) = value.as_object() else {
        return value == "";
    };
    fields.iter().all(|(key, value)| {
        let field = schema::fields(name)
            .get(key)
            .and_then(|field| field.merged_as(merging));
        let is_set = |ty: &Type| matches!(ty, Type::Pointer(_)) || !is_zero(ty, value);
        merging.is_exact() && (value.is_null() || field.is_some_and(|(ty, _)| !is_set(ty)))
    })
}

fn fixed(path: &str) -> Error {
    Error::Unmergeable {
        path: path.to_owned(),
        reason: "Talos cannot merge into the parent of this value; delete the parent in a separate patch ($patch: delete), and add it again in a later one",
    }
}

fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

fn appended(left: Value, right: Value) -> Value {
    match (left, right) {
        (Value::Array(mut items), Value::Array(more)) => {
            items.extend(more);
            Value::Array(items)
        }
        (_, right) => right,
    }
}

fn by_key(
    merging: Merging,
    keyed: &Keyed,
    left: Value,
    right: Value,
    path: &str,
) -> Result<Value, Error> {
    let (Value::Array(mut items), Value::Array(more)) = (left, right) else {
        return Ok(Value::Null);
    };
    let mut index = Index::default();
    for (at, item) in items.iter().enumerate() {
        index.add(keyed, item, at);
    }
    for new in more {
        let found = index.find(keyed, &items, &new);
        match found.and_then(|at| Some((at, items.get_mut(at)?))) {
            Some((_, old)) if keyed.replace => *old = new,
            Some((at, old)) => {
                let path = format!("{path}[]");
                if let Some(merged) = merge(
                    merging,
                    &keyed.of,
                    Some(old.take()),
                    Some(new),
                    false,
                    &path,
                )? {
                    *old = merged;
                }
                index.add(keyed, old, at);
            }
            None => {
                // Rules replace only old rules, not those of the same patch.
                if !keyed.replace {
                    index.add(keyed, &new, items.len());
                }
                items.push(new);
            }
        }
    }
    Ok(Value::Array(items))
}

/// Finds the items of a list by their merge keys.
#[derive(Default)]
struct Index(HashMap<(usize, String), usize>);

impl Index {
    /// Adds an item. If several items have the same key, the first one is found; for replaced rules, the last one.
    fn add(&mut self, keyed: &Keyed, item: &Value, at: usize) {
        for key in keys(keyed, item) {
            let first = self.0.entry(key).or_insert(at);
            *first = if keyed.replace { at } else { at.min(*first) };
        }
    }

    /// An item is identified by its first key. An item that was found earlier may have a new key now.
    fn find(&self, keyed: &Keyed, items: &[Value], new: &Value) -> Option<usize> {
        let key = keys(keyed, new).next()?;
        let at = *self.0.get(&key)?;
        let mut current = keys(keyed, items.get(at)?);
        current.any(|it| it == key).then_some(at)
    }
}

/// The keys of an item. In most lists, an empty key is a key, too.
pub(crate) fn keys<'a>(
    keyed: &'a Keyed,
    item: &'a Value,
) -> impl Iterator<Item = (usize, String)> + 'a {
    let empty = |it: &Value| it.is_null() || it.as_str() == Some("") || it.as_u64() == Some(0);
    let fields = keyed.by.iter().enumerate();
    fields.filter_map(move |(number, field)| match &item[field] {
        value if !empty(value) => Some((number, value.to_string())),
        _ => (!keyed.allows_unnamed).then(|| (number, String::new())),
    })
}

/// Merges values without a type. Their JSON types must match.
fn anything(left: Value, right: Value, path: &str) -> Result<Value, Error> {
    let differ = |reason| Error::Unmergeable {
        path: path.to_owned(),
        reason,
    };
    match (left, right) {
        (Value::Object(mut merged), Value::Object(more)) => {
            for (key, new) in more {
                let value = match merged.remove(&key) {
                    None | Some(Value::Null) => new,
                    Some(old) => anything(old, new, &below(path, &key))?,
                };
                merged.insert(key, value);
            }
            Ok(Value::Object(merged))
        }
        (left @ Value::Array(_), right @ Value::Array(_)) => Ok(appended(left, right)),
        (Value::Bool(_), right @ Value::Bool(_)) => Ok(right),
        (Value::String(old), Value::String(new)) => {
            Ok(Value::String(if new.is_empty() { old } else { new }))
        }
        (Value::Number(old), Value::Number(new)) if old.is_f64() == new.is_f64() => {
            let zero = new.as_f64() == Some(0.0);
            Ok(Value::Number(if zero { old } else { new }))
        }
        (_, Value::Null) => Err(differ("null does not delete a value; use $patch: delete")),
        _ => Err(differ(
            "an earlier patch or the base configuration gives it another type; correct the one that is wrong, or delete the value first in a separate patch ($patch: delete)",
        )),
    }
}
