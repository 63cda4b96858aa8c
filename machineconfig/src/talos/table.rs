//! The forms of the files in `data`.

use serde::Deserialize;
use std::collections::BTreeMap;

/// A map by the names in a file.
pub(crate) type Named<T> = BTreeMap<&'static str, T>;

/// A table that `tests/go/oracle` has generated.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Table {
    /// The version of Talos's library.
    pub library: &'static str,
    pub kinds: Named<KindEntry>,
    /// The type of each field, followed by its tags.
    pub structs: Named<Named<&'static str>>,
    pub lists: Named<ListEntry>,
    pub enums: Named<Vec<String>>,
    /// The structs that may be written as the value of one field.
    pub shorthands: Named<&'static str>,
    /// The switches of the generator, each with the contracts that change it.
    pub switches: Named<Vec<&'static str>>,
    /// The types that merge or read YAML in a way for which the table has no word.
    pub unknown: Vec<&'static str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct KindEntry {
    pub r#type: &'static str,
    pub named: bool,
    pub conflicts: Vec<String>,
    pub control_plane_only: bool,
    pub replaces_fields: bool,
    pub redacted: Vec<Redacted>,
}

/// A field in which Talos hides a secret.
#[derive(Clone, Deserialize)]
pub(crate) struct Redacted {
    /// The dotted path, with `*` for any item of a list and any key of a map.
    pub path: String,
    /// A field at the top of the document that must be true.
    pub r#if: Option<String>,
    /// If Talos hides only a part of some values, such a value.
    pub example: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ListEntry {
    pub of: &'static str,
    pub by: Vec<String>,
    pub replace: bool,
    pub unnamed: bool,
}

/// What release 0.12.0 has read and merged differently than Talos. Stored patches rely on it
/// [same-input-same-bytes].
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "'de: 'static"))]
pub(crate) struct Stored {
    pub unknown_kinds: Vec<&'static str>,
    /// The kinds whose documents may have the name of another kind's.
    pub kinds_without_conflicts: Vec<&'static str>,
    /// The type of each such field, by `package.Struct.field`; `None` if it was unknown.
    pub fields: Named<Option<&'static str>>,
}

/// Parses a file. An invalid one is empty, so that no kind is known and everything is rejected. The
/// tests load each file.
fn read<T: Deserialize<'static> + Default>(text: &'static str) -> T {
    serde_json::from_str(text).unwrap_or_default()
}

pub(crate) fn talos() -> Table {
    read(include_str!("../../data/talos.json"))
}

pub(crate) fn kubelet() -> Table {
    read(include_str!("../../data/kubelet.json"))
}

pub(crate) fn stored() -> Stored {
    read(include_str!("../../data/stored.json"))
}

/// Returns the kinds, and the fields as `package.Struct.field`, that each release has introduced.
pub(crate) fn introductions() -> Named<Vec<&'static str>> {
    read(include_str!("../../data/since.json"))
}
