//! Finds, keeps and hides the settings that this version of Ichor does not know: documents of
//! unknown kinds, and unknown fields.
//!
//! Machines keep such settings [keep-unknown-documents]. A patch may contain them only if it
//! explicitly allows them by name [name-unknown-settings].

use crate::check::protect;
use crate::compare::conceal::HIDDEN;
use crate::config::{Config, Document, Id};
use crate::merge::normalize::{known_part, retain_unknown};
use crate::parse::allowed::{Allowed, without_indices};
use crate::parse::decode::below;
use crate::talos::schema::{self, OLDEST_MINOR, Type};
use serde_json::{Map, Value};
use std::collections::HashSet;
use std::fmt;

impl Allowed {
    /// Returns a copy that also allows the unknown settings that a document already has.
    pub(crate) fn with_unknown_settings_of(&self, document: &Document) -> Self {
        let mut allowed = self.clone();
        visit(document, &mut |path, introduced_in, _| {
            if introduced_in.is_none() {
                allowed.add(&path);
            }
        });
        allowed
    }
}

/// Whether the path of a [`Difference`](crate::Difference) is at or below the path of a setting
/// from [`Config::unknown_settings`] or [`Config::newer_settings`].
pub fn is_in_setting(difference: &str, setting: &str) -> bool {
    let path = without_indices(difference);
    let rest = path.strip_prefix(setting);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A document of an unknown kind, or an unknown field. `Debug` does not show its value.
#[derive(Clone, PartialEq, Eq)]
pub struct UnknownSetting<'a> {
    /// The path of the setting, as in a difference, but without the indices of list items.
    pub path: String,
    /// The value of the setting, which may be secret.
    pub value: &'a Value,
}

impl fmt::Debug for UnknownSetting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UnknownSetting({})", self.path)
    }
}

impl Config {
    /// The settings that Ichor does not know.
    pub fn unknown_settings(&self) -> Vec<UnknownSetting<'_>> {
        let mut found = Vec::new();
        for document in &self.documents {
            visit(document, &mut |path, introduced_in, value| {
                if introduced_in.is_none() {
                    found.push(UnknownSetting { path, value });
                }
            });
        }
        found
    }

    /// Returns the known settings that the oldest supported Talos lacks. Each has the minor version
    /// that introduced the setting, and its path.
    pub fn newer_settings(&self) -> Vec<(usize, String)> {
        let mut found = Vec::new();
        for document in &self.documents {
            visit(document, &mut |path, introduced_in, _| {
                found.extend(introduced_in.map(|minor| (minor, path)));
            });
        }
        found
    }

    /// Copies the unknown settings from a machine's current configuration, unless this
    /// configuration sets them itself.
    ///
    /// An unknown field is not copied if its document, list item or map entry was removed, or if it
    /// is inside a protected field. Its loss then shows up as a difference.
    #[must_use]
    pub fn keep_unknown(mut self, current: &Self) -> Self {
        for old in &current.documents {
            let new = self.documents.iter_mut().find(|new| new.id == old.id);
            match (old.kind_entry(), new) {
                (Some(kind), Some(new)) => {
                    let mut copier = UnknownFieldCopier {
                        kind: old.kind(),
                        path: Vec::new(),
                    };
                    copier.copy_unknown(&kind.ty, &old.value, &mut new.value);
                }
                (None, None) => self.documents.push(old.clone()),
                (Some(_), None) | (None, Some(_)) => {}
            }
        }
        self
    }

    /// Replaces the value of each unknown setting with `(hidden)`.
    #[must_use]
    pub fn hide_unknown(mut self) -> Self {
        for document in &mut self.documents {
            let hide = |value: &mut Value| {
                *value = HIDDEN.into();
                true
            };
            if let Some(kind) = document.kind_entry() {
                retain_unknown(&kind.ty, &mut document.value, &hide);
            } else if let Some(fields) = document.value.as_object_mut() {
                fields.retain(|key, value| Id::FIELDS.contains(&key.as_str()) || hide(value));
            }
        }
        self
    }
}

/// A callback that receives the path of a setting, the minor version of Talos that introduced the
/// setting (`None` for an unknown setting), and its value.
type Visitor<'a, 'v> = &'v mut dyn FnMut(String, Option<usize>, &'a Value);

/// Visits the settings that are unknown, or newer than the oldest supported Talos.
fn visit<'a>(document: &'a Document, visitor: Visitor<'a, '_>) {
    let kind = document.kind_entry();
    let since = kind.map(|kind| kind.since);
    if since != Some(OLDEST_MINOR) {
        visitor(format!("document {}", document.id), since, &document.value);
    }
    if let Some(kind) = kind {
        let path = &mut Vec::new();
        visit_value(&document.id, &kind.ty, &document.value, path, visitor);
    }
}

fn visit_value<'a>(
    id: &Id,
    ty: &'static Type,
    value: &'a Value,
    path: &mut Vec<&'a str>,
    visitor: Visitor<'a, '_>,
) {
    for element in value.as_array().into_iter().flatten() {
        visit_value(id, ty.item(), element, path, visitor);
    }
    for (key, inner) in value.as_object().into_iter().flatten() {
        path.push(key);
        let since = ty.field(key).map(|_| ty.since(key));
        if since != Some(OLDEST_MINOR) {
            let whole = path.iter().fold(id.prefix(), |all, key| below(&all, key));
            visitor(whole, since, inner);
        }
        if let Some(ty) = ty.field(key) {
            visit_value(id, ty, inner, path, visitor);
        }
        path.pop();
    }
}

/// Copies the unknown fields from the old version of a document into the new version.
struct UnknownFieldCopier<'a> {
    kind: &'a str,
    path: Vec<&'a str>,
}

impl<'a> UnknownFieldCopier<'a> {
    fn copy_unknown(&mut self, ty: &'static Type, old: &'a Value, new: &mut Value) {
        if *old == *new {
            return;
        }
        match (old, new) {
            (Value::Object(old), Value::Object(new)) => self.copy_in_fields(ty, old, new),
            (Value::Array(old), Value::Array(new)) => self.copy_in_items(ty, old, new),
            // A scalar has no fields.
            _ => {}
        }
    }

    fn copy_in_fields(
        &mut self,
        ty: &'static Type,
        old: &'a Map<String, Value>,
        new: &mut Map<String, Value>,
    ) {
        for (key, value) in old {
            self.path.push(key);
            match (ty.field(key), new.get_mut(key)) {
                (Some(inner), Some(new)) => self.copy_unknown(inner, value, new),
                (Some(inner), None) if ty.is_struct() && inner.is_struct() => {
                    let mut parent = Value::Object(Map::new());
                    self.copy_unknown(inner, value, &mut parent);
                    if parent.as_object().is_some_and(|kept| !kept.is_empty()) {
                        new.insert(key.clone(), parent);
                    }
                }
                (None, None) if !protect::covers(self.kind, &self.path) => {
                    new.insert(key.clone(), value.clone());
                }
                (Some(_) | None, None) | (None, Some(_)) => {}
            }
            self.path.pop();
        }
    }

    /// Copies the unknown fields of each old list item into the matching new item. Two items match
    /// if all their known fields are equal. Failing that, they match by their merge key or their
    /// name.
    fn copy_in_items(&mut self, list: &'static Type, old: &'a [Value], new: &mut [Value]) {
        let ty = list.item();
        let keys: Vec<&str> = match list {
            Type::Keyed(name) => schema::keyed(name).map_or_else(Vec::new, |keyed| {
                keyed.by.iter().map(String::as_str).collect()
            }),
            _ => vec!["name"],
        };
        // The known fields of each new item. Most lists never need them, so compute them lazily.
        let mut known: Option<Vec<Value>> = None;
        let mut matched: HashSet<usize> = HashSet::new();
        for old_item in old.iter().filter(|old_item| has_unknown(ty, old_item)) {
            let known =
                known.get_or_insert_with(|| new.iter().map(|new| known_part(ty, new)).collect());
            let wanted = known_part(ty, old_item);
            let has_same_key = |other: &Value| {
                keys.iter()
                    .any(|key| !wanted[key].is_null() && wanted[key] == other[key])
            };
            let unmatched = || {
                known
                    .iter()
                    .enumerate()
                    .filter(|(index, _)| !matched.contains(index))
            };
            let matching = unmatched()
                .find(|(_, other)| **other == wanted)
                .or_else(|| unmatched().find(|(_, other)| has_same_key(other)));
            if let Some((index, _)) = matching
                && let Some(new_item) = new.get_mut(index)
            {
                matched.insert(index);
                self.copy_unknown(ty, old_item, new_item);
            }
        }
    }
}

fn has_unknown(ty: &'static Type, value: &Value) -> bool {
    let mut items = value.as_array().into_iter().flatten();
    let mut fields = value.as_object().into_iter().flatten();
    items.any(|element| has_unknown(ty.item(), element))
        || fields.any(|(key, inner)| ty.field(key).is_none_or(|ty| has_unknown(ty, inner)))
}

/// Whether a configuration has any unknown setting.
pub(crate) fn has_unknown_settings(config: &Config) -> bool {
    config.documents.iter().any(|document| {
        let kind = document.kind_entry();
        kind.is_none_or(|kind| has_unknown(&kind.ty, &document.value))
    })
}
