//! Reads who owns the fields of an object [git-wins]. Server-side apply removes a field that has left a file only if nobody else owns it.
//!
//! An entry of `managedFields` has a tree in `fieldsV1`. Its keys are `f:NAME` for a field, `v:VALUE` and `k:KEYS` for an item of a list, and
//! `.` for the parent itself.

use super::tools::{Tool, is_ichor};
use crate::common::applied::LAST_APPLIED;
use serde_json::{Map, Value};

/// The field manager of `kubectl apply --server-side`. It is no [`Tool`], because it neither prunes nor reverts an edit by itself.
const KUBECTL: &str = "kubectl";

/// Whether Ichor gives up the fields that this manager applies.
pub fn takes_over(manager: &str) -> bool {
    manager == KUBECTL || Tool::of_manager(manager).is_some()
}

/// Removes the claims of Ichor's programs on the fields that a tool or kubectl applies. Returns whether there were any.
pub fn hand_over(entries: &mut Vec<Value>) -> bool {
    let before = entries.clone();
    let applied = before
        .iter()
        .filter(|entry| entry["operation"] == "Apply" && takes_over(manager(entry)));
    for tool in applied {
        entries.retain_mut(|entry| {
            !is_own(entry) || subtract(&mut entry["fieldsV1"], &tool["fieldsV1"])
        });
    }
    *entries != before
}

/// Returns whether a claim is left.
fn subtract(own: &mut Value, other: &Value) -> bool {
    let Some(claims) = own.as_object_mut() else {
        return false;
    };
    claims.retain(|key, below| {
        key != "." && other.get(key).is_none_or(|shared| subtract(below, shared))
    });
    !claims.is_empty()
}

/// Returns the JSON pointers of the settings that only Ichor's programs own, in an order in which they can be removed.
pub fn outside_git(object: &Value) -> Vec<String> {
    let entries = object["metadata"]["managedFields"]
        .as_array()
        .into_iter()
        .flatten();
    let applied = entries
        .clone()
        .find_map(|entry| applied_by_client(object, entry))
        .unwrap_or_default();
    let claims = entries.map(|entry| (is_own(entry), &entry["fieldsV1"]));
    let mut found = Vec::new();
    collect(
        object,
        &applied,
        "",
        &claims.collect::<Vec<_>>(),
        &mut found,
    );
    // Admission keeps the identity of a machine as it is, and the file of a patch always has its text.
    found.retain(|path| {
        (path.starts_with("/spec/") || path.starts_with("/metadata/labels"))
            && !path.starts_with("/spec/identity")
            && path != "/spec/patch"
    });
    found
}

/// Returns the file that the tool of this entry has applied on the client side, as Argo CD does by default. Such a tool owns only the fields
/// whose values it has changed.
fn applied_by_client(object: &Value, entry: &Value) -> Option<Value> {
    let annotations = &entry["fieldsV1"]["f:metadata"]["f:annotations"];
    if Tool::of_manager(manager(entry)).is_none()
        || annotations[format!("f:{LAST_APPLIED}")].is_null()
    {
        return None;
    }
    serde_json::from_str(object["metadata"]["annotations"][LAST_APPLIED].as_str()?).ok()
}

/// Each claim says whether it is Ichor's, and has its tree for this value. `applied` is the same place in the file of [`applied_by_client`].
fn collect(
    value: &Value,
    applied: &Value,
    path: &str,
    claims: &[(bool, &Value)],
    found: &mut Vec<String>,
) {
    // Client-side apply merges maps, and replaces whole lists.
    let is_replaced = !applied.is_null() && !applied.is_object();
    if is_replaced || !claims.iter().any(|(is_own, _)| *is_own) {
        return;
    }
    if applied.is_null() && claims.iter().all(|(is_own, _)| *is_own) {
        return found.push(path.to_owned());
    }
    let mut visit = |name: &str, child: &Value, names_it: &dyn Fn(&str) -> bool| {
        let below = claims.iter().filter_map(|(is_own, tree)| {
            Some((
                *is_own,
                tree.as_object()?.iter().find(|(key, _)| names_it(key))?.1,
            ))
        });
        collect(
            child,
            &applied[name],
            &format!("{path}/{}", name.replace('~', "~0").replace('/', "~1")),
            &below.collect::<Vec<_>>(),
            found,
        );
    };
    for (name, field) in value.as_object().into_iter().flatten() {
        visit(name, field, &|key| key.strip_prefix("f:") == Some(name));
    }
    for (index, item) in value
        .as_array()
        .into_iter()
        .flat_map(|items| items.iter().enumerate().rev())
    {
        visit(&index.to_string(), item, &|key| names_item(key, item));
    }
}

fn names_item(key: &str, item: &Value) -> bool {
    match key.split_once(':') {
        Some(("v", text)) => serde_json::from_str::<Value>(text).is_ok_and(|value| value == *item),
        Some(("k", text)) => serde_json::from_str::<Map<String, Value>>(text)
            .is_ok_and(|keys| keys.iter().all(|(name, value)| item[name] == *value)),
        Some(_) | None => false,
    }
}

fn manager(entry: &Value) -> &str {
    entry["manager"].as_str().unwrap_or_default()
}

fn is_own(entry: &Value) -> bool {
    is_ichor(manager(entry)) && entry["subresource"].is_null()
}
