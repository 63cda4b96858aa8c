//! Reads and edits the `managedFields` of an object, so that Git wins over Ichor's own edits
//! [git-wins].
//!
//! When a field is removed from a file, server-side apply removes it from the object only if no
//! other field manager owns it. So Ichor must give up its claims on the fields that come from Git.
//!
//! Each entry of `managedFields` has its claims as a tree in `fieldsV1`. The keys of the tree are
//! `f:NAME` for a field, `v:VALUE` and `k:KEYS` for an item of a list, and `.` for the parent
//! itself.

use super::tools::{Tool, is_ichor};
use crate::common::applied::LAST_APPLIED;
use serde_json::{Map, Value};

/// The field manager of `kubectl apply --server-side`. kubectl is not a [`Tool`], because it
/// neither prunes objects nor reverts an edit by itself.
const KUBECTL: &str = "kubectl";

/// Whether Ichor gives up the fields that this manager applies.
pub fn yields_to(manager: &str) -> bool {
    manager == KUBECTL || Tool::of_manager(manager).is_some()
}

/// Removes the claims of Ichor's programs on the fields that a [`Tool`] or kubectl applies.
/// `entries` are the `managedFields` of an object. Returns whether they have changed.
pub fn hand_over(entries: &mut Vec<Value>) -> bool {
    let before = entries.clone();
    let applied = before
        .iter()
        .filter(|entry| entry["operation"] == "Apply" && yields_to(manager(entry)));
    for tool in applied {
        // Keep the entries of other managers, and those of Ichor that still claim a field.
        entries.retain_mut(|entry| {
            !belongs_to_ichor(entry) || subtract(&mut entry["fieldsV1"], &tool["fieldsV1"])
        });
    }
    *entries != before
}

/// Removes from the tree `own` the claims that the tree `other` has too. Returns whether `own` has
/// a claim left.
fn subtract(own: &mut Value, other: &Value) -> bool {
    let Some(claims) = own.as_object_mut() else {
        return false;
    };
    claims.retain(|key, below| {
        key != "." && other.get(key).is_none_or(|shared| subtract(below, shared))
    });
    !claims.is_empty()
}

/// Returns the JSON pointers of the spec fields and labels that only Ichor's programs own. The
/// items of a list are in descending order, so that removing them in this order does not shift an
/// index.
pub fn ichor_only_fields(object: &Value) -> Vec<String> {
    let entries = object["metadata"]["managedFields"]
        .as_array()
        .into_iter()
        .flatten();
    let applied = entries
        .clone()
        .find_map(|entry| applied_by_client(object, entry))
        .unwrap_or_default();
    let claims: Vec<_> = entries
        .map(|entry| Claim {
            belongs_to_ichor: belongs_to_ichor(entry),
            tree: &entry["fieldsV1"],
        })
        .collect();
    let mut found = Vec::new();
    collect_ichor_only_paths(object, &applied, "", &claims, &mut found);
    // Two fields are left out, because they never override Git: admission keeps `spec.identity` of
    // a machine as it is, and the file of a patch always has `spec.patch`.
    found.retain(|path| {
        (path.starts_with("/spec/") || path.starts_with("/metadata/labels"))
            && !path.starts_with("/spec/identity")
            && path != "/spec/patch"
    });
    found
}

/// Returns the object from the last-applied annotation, if the manager of this entry is a tool that
/// uses client-side apply, as Argo CD does by default. Such a tool owns only the fields whose
/// values it has changed, so `managedFields` alone does not show what is in Git.
fn applied_by_client(object: &Value, entry: &Value) -> Option<Value> {
    let annotations = &entry["fieldsV1"]["f:metadata"]["f:annotations"];
    if Tool::of_manager(manager(entry)).is_none()
        || annotations[format!("f:{LAST_APPLIED}")].is_null()
    {
        return None;
    }
    serde_json::from_str(object["metadata"]["annotations"][LAST_APPLIED].as_str()?).ok()
}

/// The claim of one field manager on a value.
struct Claim<'a> {
    /// Whether the manager is one of Ichor's programs.
    belongs_to_ichor: bool,
    /// The part of the manager's `fieldsV1` that describes the value.
    tree: &'a Value,
}

/// Adds to `found` the pointers of the parts of `value` that only Ichor's programs own.
///
/// `path` is the pointer of `value`, and `claims` are the claims on it. `applied` is the value at
/// the same path in the result of [`applied_by_client`].
fn collect_ichor_only_paths(
    value: &Value,
    applied: &Value,
    path: &str,
    claims: &[Claim<'_>],
    found: &mut Vec<String>,
) {
    // Client-side apply merges maps, and replaces whole lists.
    let is_replaced = !applied.is_null() && !applied.is_object();
    if is_replaced || !claims.iter().any(|claim| claim.belongs_to_ichor) {
        return;
    }
    if applied.is_null() && claims.iter().all(|claim| claim.belongs_to_ichor) {
        found.push(path.to_owned());
        return;
    }
    let mut visit = |name: &str, child: &Value, is_key_of_child: &dyn Fn(&str) -> bool| {
        let child_claims: Vec<_> = claims
            .iter()
            .filter_map(|claim| {
                let (_, tree) = claim
                    .tree
                    .as_object()?
                    .iter()
                    .find(|(key, _)| is_key_of_child(key))?;
                Some(Claim {
                    belongs_to_ichor: claim.belongs_to_ichor,
                    tree,
                })
            })
            .collect();
        let child_path = format!("{path}/{}", name.replace('~', "~0").replace('/', "~1"));
        collect_ichor_only_paths(child, &applied[name], &child_path, &child_claims, found);
    };
    for (name, field) in value.as_object().into_iter().flatten() {
        visit(name, field, &|key| key.strip_prefix("f:") == Some(name));
    }
    for (index, element) in value
        .as_array()
        .into_iter()
        .flat_map(|elements| elements.iter().enumerate().rev())
    {
        visit(&index.to_string(), element, &|key| {
            is_key_of_element(key, element)
        });
    }
}

/// Whether a key in `fieldsV1` refers to this element of a list.
fn is_key_of_element(key: &str, element: &Value) -> bool {
    match key.split_once(':') {
        Some(("v", text)) => {
            serde_json::from_str::<Value>(text).is_ok_and(|value| value == *element)
        }
        Some(("k", text)) => serde_json::from_str::<Map<String, Value>>(text)
            .is_ok_and(|keys| keys.iter().all(|(name, value)| element[name] == *value)),
        Some(_) | None => false,
    }
}

fn manager(entry: &Value) -> &str {
    entry["manager"].as_str().unwrap_or_default()
}

/// Whether an entry is from one of Ichor's programs, and is not for a subresource such as the
/// status.
fn belongs_to_ichor(entry: &Value) -> bool {
    is_ichor(manager(entry)) && entry["subresource"].is_null()
}
