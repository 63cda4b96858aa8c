//! Handles objects that Flux or Argo CD applies from Git [git-wins].
//!
//! These tools are recognized by their field manager. Any caller can choose that name, so nothing
//! in this module may decide whether a request is allowed.

use crate::admission::stored::Stored;
use crate::review::{Operation, Request};
use ichor_core::git::tools::{KUSTOMIZE_CONTROLLER, Tool, is_ichor};
use ichor_core::git::{edit, fields};
use serde_json::Value;

/// Annotation with the ID of the last request in which a tool took over fields from Ichor.
///
/// Flux applies a file only if a dry run changes more than the owners of fields. If a person has
/// already set the same value with Ichor, nothing else would change, and Flux would never own the
/// field. This annotation makes the dry run differ.
pub(crate) const HANDED_OVER: &str = "ichor.maesh.dev/handed-over";

/// Returns the managed fields of an object after Ichor has given up the fields that a tool or
/// kubectl applies. Returns `None` if the managed fields do not change.
pub(crate) fn handed_over(request: &Request<'_>, object: &Stored<'_>) -> Option<Value> {
    if !fields::yields_to(&request.field_manager) {
        return None;
    }
    let mut entries = object.managed_fields();
    fields::hand_over(&mut entries).then(|| entries.into())
}

/// Returns the warnings for an `ichor` command that edits the spec of an object that a tool applies
/// from Git. Returns `None` for any other request.
pub(crate) fn warnings(request: &Request<'_>, kind: &str) -> Option<Vec<String>> {
    if !is_ichor(&request.field_manager) {
        return None;
    }
    let old = Stored::decode(request.old_object?).ok()?;
    let tool = old
        .managed_fields()
        .iter()
        .find_map(|entry| Tool::of_manager(entry["manager"].as_str()?))?;
    let new = Stored::decode(request.object?).ok()?;
    let show_command = format!(
        "kubectl get {} {} -n {} -o yaml",
        kind.to_lowercase(),
        request.name,
        request.namespace
    );
    let lines = edit::describe("spec", &old.spec().ok()?, &new.spec().ok()?, &show_command);
    (!lines.is_empty()).then(|| [vec![tool.warning(kind)], lines].concat())
}

/// Whether the caller might delete and recreate the object if a denial looks like the error for an
/// immutable field. Flux does that with `force: true`.
pub(crate) fn may_be_forced(request: &Request<'_>) -> bool {
    request.operation == Operation::Update && request.field_manager == KUSTOMIZE_CONTROLLER
}
