//! Treats the objects of Flux and Argo CD [git-wins]. Callers choose the name of their field manager, so nothing here admits a request.

use crate::admission::stored::Stored;
use crate::review::{Operation, Request};
use ichor_core::git::tools::{KUSTOMIZE_CONTROLLER, Tool, is_ichor};
use ichor_core::git::{edit, fields};
use serde_json::Value;

/// Annotation with the ID of the last request with which a tool took over fields from Ichor. Flux applies a file only if its dry run changes
/// more than the owners of fields. Without the annotation, it would never own a value that a person has set with Ichor first.
pub(crate) const HANDED_OVER: &str = "ichor.maesh.dev/handed-over";

/// Returns the managed fields of an object without Ichor's claims on what a tool or kubectl applies; `None` if they stay.
pub(crate) fn handed_over(request: &Request<'_>, object: &Stored<'_>) -> Option<Value> {
    if !fields::takes_over(&request.field_manager) {
        return None;
    }
    let mut entries = object.managed_fields();
    fields::hand_over(&mut entries).then(|| entries.into())
}

/// Returns the warnings for a command that edits an object of a tool.
pub(crate) fn warnings(request: &Request<'_>, kind: &str) -> Option<Vec<String>> {
    let old = Stored::decode(
        request
            .old_object
            .filter(|_| is_ichor(&request.field_manager))?,
    )
    .ok()?;
    let tool = old
        .managed_fields()
        .iter()
        .find_map(|entry| Tool::of_manager(entry["manager"].as_str()?))?;
    let new = Stored::decode(request.object?).ok()?;
    let show = format!(
        "kubectl get {} {} -n {} -o yaml",
        kind.to_lowercase(),
        request.name,
        request.namespace
    );
    let lines = edit::describe("spec", &old.spec().ok()?, &new.spec().ok()?, &show);
    (!lines.is_empty()).then(|| [vec![tool.warning(kind)], lines].concat())
}

/// Whether the caller may delete the stored object if the refusal looks like one of an immutable field. Flux does so with `force: true`.
pub(crate) fn may_be_forced(request: &Request<'_>) -> bool {
    request.operation == Operation::Update && request.field_manager == KUSTOMIZE_CONTROLLER
}
