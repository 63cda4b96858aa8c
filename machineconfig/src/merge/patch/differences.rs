//! Finds the settings for which two sets of rules merge the same patches differently
//! [patch-like-talos].

use super::{Form, Patch, Step, take_step};
use crate::config::{Config, Document};
use crate::merge::values::is_zero;
use crate::talos::schema::{self, Merging, Type};
use serde_json::Value;
use std::collections::BTreeSet;

/// A setting whose value depends on the rules of the merge.
pub(super) struct Place {
    pub path: Vec<String>,
    /// The type that Talos has for the setting.
    pub ty: &'static Type,
    /// Whether Talos replaces the whole value, or matches the items of a list.
    pub is_whole: bool,
}

/// A value that a patch must write to keep its result under other rules. There is no `Debug`,
/// because the value may be secret.
pub struct MergedValue {
    /// The kind of the document, followed by its name if it has one.
    pub document: String,
    /// The names of the fields from the top of the document.
    pub path: Vec<String>,
    /// `None` if the patch must delete the setting.
    pub value: Option<Value>,
}

impl Patch {
    /// Returns what the patch must write to give `config` the same result with the rules `new` as
    /// with `old`.
    pub fn merged_values(&self, config: &Config, [old, new]: [Merging; 2]) -> Vec<MergedValue> {
        let Form::Merge(steps) = &self.0 else {
            return Vec::new();
        };
        let results = [old, new].map(|merging| applied(config.documents(), steps, merging));
        let [Some(wanted), Some(actual)] = results else {
            return Vec::new();
        };
        let mut found = Vec::new();
        for wanted in &wanted {
            let Some(actual) = actual.iter().find(|actual| actual.id == wanted.id) else {
                continue;
            };
            for Place { path, ty, .. } in differing_places(wanted, actual) {
                // Talos ignores a zero in a patch, but treats a missing value as zero.
                let value = value_at(wanted, &path)
                    .filter(|value| matches!(ty, Type::Pointer(_)) || !is_zero(ty, value));
                found.push(MergedValue {
                    document: wanted.id.to_string(),
                    value: value.cloned(),
                    path,
                });
            }
        }
        found
    }
}

/// Returns the documents after these steps; `None` if a step fails, which a render reports.
pub(super) fn applied<'a>(
    documents: &[Document],
    steps: impl IntoIterator<Item = &'a Step>,
    merging: Merging,
) -> Option<Vec<Document>> {
    let mut documents = documents.to_vec();
    for step in steps {
        take_step(step, merging, &mut documents, &mut Vec::new()).ok()?;
    }
    Some(documents)
}

/// Returns the places in which two results for the same document differ.
pub(super) fn differing_places(one: &Document, other: &Document) -> Vec<Place> {
    let mut found = Vec::new();
    if let Some(kind) = one.kind_entry() {
        let top = Place {
            path: Vec::new(),
            ty: &kind.ty,
            is_whole: false,
        };
        compare(top, &one.value, &other.value, &mut found);
    }
    found
}

fn compare(place: Place, one: &Value, other: &Value, found: &mut Vec<Place>) {
    if one == other {
        return;
    }
    if place.is_whole || !(one.is_object() || other.is_object()) {
        found.push(place);
        return;
    }
    let keys: BTreeSet<&String> = [one, other]
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(serde_json::Map::keys)
        .collect();
    for key in keys {
        let (ty, replaces) = match place.ty.without_pointer() {
            Type::Struct(name) => schema::fields(name)
                .get(key)
                .and_then(|field| field.merged_as(Merging::TALOSCTL))
                .unwrap_or((&Type::Any, false)),
            Type::Map(of) => (&**of, false),
            _ => (&Type::Any, false),
        };
        let inner = Place {
            path: [place.path.as_slice(), std::slice::from_ref(key)].concat(),
            ty,
            is_whole: replaces || matches!(ty, Type::List(_) | Type::Keyed(_)),
        };
        compare(inner, &one[key], &other[key], found);
    }
}

pub(super) fn value_at<'a>(document: &'a Document, path: &[String]) -> Option<&'a Value> {
    let found = path.iter().try_fold(&document.value, Value::get);
    found.filter(|value| !value.is_null())
}
