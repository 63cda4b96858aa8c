//! Finds, keeps and hides the settings that this version of Ichor does not know: documents of
//! unknown kinds, and unknown fields.
//!
//! Machines keep such settings [keep-unknown-documents]. A patch may contain them only if it
//! explicitly allows them by name [name-unknown-settings].

use crate::check::protect;
use crate::compare::conceal::HIDDEN;
use crate::config::{Config, Document, Id};
use crate::merge::normalize::{retain_unknown, strip};
use crate::parse::allowed::Allowed;
use crate::parse::decode::below;
use crate::talos::features::{Since, needed_by_value};
use crate::talos::releases::version::{Minor, OLDEST_TALOS};
use crate::talos::schema::{self, Type};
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

    /// Returns the known settings that the oldest supported Talos lacks. Each has the release
    /// that introduced the setting, and its path.
    pub fn newer_settings(&self) -> Vec<(Since, String)> {
        let mut found = Vec::new();
        for document in &self.documents {
            visit(document, &mut |path, introduced_in, _| {
                found.extend(introduced_in.map(|minor| (Since { minor, patch: 0 }, path)));
            });
            found
                .extend(needed_by_value(document.value()).map(|(field, feature)| {
                    (feature.since(), below(&document.id.prefix(), field))
                }));
        }
        found
    }

    /// Copies the unknown settings from a machine's current configuration, unless this
    /// configuration sets them itself.
    ///
    /// An unknown field is not copied if its document, list item or map entry was removed, or if it
    /// is inside a protected field. Its loss then shows up as a difference.
    #[must_use]
    pub fn keep_unknown(self, current: &Self) -> Self {
        self.keep_settings(current, &[])
    }

    /// Like [`Self::keep_unknown`], but also treats the settings at these paths as unknown. Where the
    /// two configurations differ only in whether such a setting is empty or missing, the result
    /// follows `current`, too.
    #[must_use]
    pub fn keep_settings(mut self, current: &Self, paths: &[String]) -> Self {
        for old in &current.documents {
            let new = self.documents.iter_mut().find(|new| new.id == old.id);
            // A setting cannot stay without its document.
            let is_kept = || {
                let (whole, inside) = (format!("document {}", old.id), old.id.prefix());
                paths
                    .iter()
                    .any(|path| *path == whole || path.starts_with(&inside))
            };
            match (old.kind_entry(), new) {
                (Some(kind), Some(new)) => {
                    let mut copier = UnknownFieldCopier {
                        document: &old.id,
                        kept: paths,
                        path: Vec::new(),
                    };
                    copier.copy_unknown(&kind.ty, &old.value, &mut new.value);
                }
                (None, None) => self.documents.push(old.clone()),
                (Some(_), None) if is_kept() => self.documents.push(old.clone()),
                (Some(_), None) | (None, Some(_)) => {}
            }
        }
        self
    }

    /// Returns the paths of the settings that are empty, where that differs from being missing. An
    /// example is an empty list of search domains, which switches off those from DHCP.
    pub fn empty_settings(&self) -> Vec<String> {
        let mut found = Vec::new();
        for document in &self.documents {
            if let Some(kind) = document.kind_entry() {
                find_empty(&kind.ty, &document.value, &document.id.prefix(), &mut found);
            }
        }
        found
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
type Visitor<'a, 'v> = &'v mut dyn FnMut(String, Option<Minor>, &'a Value);

/// Visits the settings that are unknown, or newer than the oldest supported Talos.
fn visit<'a>(document: &'a Document, visitor: Visitor<'a, '_>) {
    let kind = document.kind_entry();
    let since = kind.map(|kind| kind.origin.since);
    if since != Some(OLDEST_TALOS) {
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
        if since != Some(OLDEST_TALOS) {
            let whole = path.iter().fold(id.prefix(), |all, key| below(&all, key));
            visitor(whole, since, inner);
        }
        if let Some(ty) = ty.field(key) {
            visit_value(id, ty, inner, path, visitor);
        }
        path.pop();
    }
}

fn find_empty(ty: &'static Type, value: &Value, path: &str, found: &mut Vec<String>) {
    for (key, inner) in value.as_object().into_iter().flatten() {
        if is_empty_setting(ty, key, inner) {
            found.push(below(path, key));
        } else if let Some(ty) = ty.field(key).filter(|ty| ty.is_struct()) {
            find_empty(ty, inner, &below(path, key), found);
        }
    }
}

/// Whether the value of a field is empty, and means something else than a missing one.
fn is_empty_setting(parent: &'static Type, key: &str, value: &Value) -> bool {
    let Type::Struct(name) = parent.without_pointer() else {
        return false;
    };
    let field = schema::fields(name).get(key);
    field.is_some_and(|field| field.keeps_empty && strip(&field.ty, value).is_none())
}

/// Copies the unknown fields from the old version of a document into the new version.
struct UnknownFieldCopier<'a> {
    document: &'a Id,
    /// The paths of known settings that count as unknown.
    kept: &'a [String],
    path: Vec<String>,
}

impl UnknownFieldCopier<'_> {
    /// Whether the current path is among those to keep.
    fn is_kept(&self) -> bool {
        let whole = || {
            self.path
                .iter()
                .fold(self.document.prefix(), |all, key| below(&all, key))
        };
        !self.kept.is_empty() && self.kept.contains(&whole())
    }

    /// Calls `step` with the path of a field, and with its type unless it counts as unknown.
    fn in_field<T>(
        &mut self,
        parent: &'static Type,
        key: &str,
        step: impl FnOnce(&mut Self, Option<&'static Type>) -> T,
    ) -> T {
        self.path.push(key.to_owned());
        let ty = parent.field(key).filter(|_| !self.is_kept());
        let result = step(self, ty);
        self.path.pop();
        result
    }

    fn copy_unknown(&mut self, ty: &'static Type, old: &Value, new: &mut Value) {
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
        old: &Map<String, Value>,
        new: &mut Map<String, Value>,
    ) {
        for (key, value) in old {
            self.in_field(ty, key, |copier, inner| match (inner, new.get_mut(key)) {
                (Some(inner), Some(new)) => copier.copy_unknown(inner, value, new),
                (Some(inner), None) if ty.is_struct() && inner.is_struct() => {
                    let mut parent = Value::Object(Map::new());
                    copier.copy_unknown(inner, value, &mut parent);
                    if parent.as_object().is_some_and(|kept| !kept.is_empty()) {
                        new.insert(key.clone(), parent);
                    }
                }
                (None, None) if !protect::covers(&copier.document.kind, &copier.path) => {
                    new.insert(key.clone(), value.clone());
                }
                (Some(_) | None, None) | (None, Some(_)) => {}
            });
        }
        if !self.kept.is_empty() {
            new.retain(|key, value| old.contains_key(key) || !self.remove_empty(ty, key, value));
        }
    }

    /// Removes the empty settings to keep from a field that the old version lacks. Returns whether
    /// nothing else is in the field.
    fn remove_empty(&mut self, parent: &'static Type, key: &str, value: &mut Value) -> bool {
        self.in_field(parent, key, |copier, ty| match (ty, value) {
            (None, value) => is_empty_setting(parent, key, value),
            (Some(ty), Value::Object(fields)) if !fields.is_empty() => {
                fields.retain(|key, inner| !copier.remove_empty(ty, key, inner));
                fields.is_empty()
            }
            (Some(_), _) => false,
        })
    }

    /// Copies the unknown fields of each old list item into the matching new item. Two items match
    /// if all their known fields are equal. Failing that, they match by their merge key or their
    /// name.
    fn copy_in_items(&mut self, list: &'static Type, old: &[Value], new: &mut [Value]) {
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
        for old_item in old {
            if self.kept.is_empty() && !has_unknown(ty, old_item) {
                continue;
            }
            let known = known
                .get_or_insert_with(|| new.iter().map(|new| self.known_part(ty, new)).collect());
            let wanted = self.known_part(ty, old_item);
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

    /// Returns a value without the fields that count as unknown, and without the empty ones.
    fn known_part(&mut self, ty: &'static Type, value: &Value) -> Value {
        let mut known = value.clone();
        self.remove_unknown(ty, &mut known);
        strip(ty, &known).unwrap_or_default()
    }

    fn remove_unknown(&mut self, ty: &'static Type, value: &mut Value) {
        for item in value.as_array_mut().into_iter().flatten() {
            self.remove_unknown(ty.item(), item);
        }
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|key, inner| {
                self.in_field(ty, key, |copier, ty| {
                    ty.map(|ty| copier.remove_unknown(ty, inner)).is_some()
                })
            });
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
