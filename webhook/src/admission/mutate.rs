//! Builds the patch of the mutating webhook [reapply-changes-nothing]: the recorded annotations and the defaults of the
//! kind. The patch is minimal, and applying it again changes nothing.

use crate::admission::git::HANDED_OVER;
use crate::admission::stored::Stored;
use crate::request::{AdmissionKind, DefaultValue, Facts};
use crate::rules::common::{is_edit, recorded_annotations};
use ichor_core::common::applied::LAST_APPLIED;
use ichor_core::git::source::is_replaced;
use ichor_crds::{CHANGE_CAUSE, EDITED_FIELDS};
use json_patch::jsonptr::PointerBuf;
use json_patch::{AddOperation, Patch, PatchOperation, RemoveOperation, ReplaceOperation};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The patch for `object`, which replaces `old`; `filled` has the defaults for a spec that is created or changes.
/// `owners` replaces its managed fields.
pub(crate) fn patch<K: AdmissionKind>(
    facts: &Facts<K>,
    filled: Vec<DefaultValue>,
    owners: Option<Value>,
    object: &Stored<'_>,
    old: Option<&Stored<'_>>,
) -> Patch {
    let mut filled = spec(object, filled);
    if !K::REPLACEMENTS.is_empty() && facts.spec().is_some() {
        filled.extend(old.and_then(|old| drop_replaced_field::<K>(object, old)));
    }
    let changes = facts.spec().is_some() && !restores(object, old, &filled);
    let mut recorded = Vec::from_iter(recorded_annotations(facts, changes));
    let cause = object.annotation(CHANGE_CAUSE);
    let keeps_cause = cause == old.and_then(|old| old.annotation(CHANGE_CAUSE));
    let edited = is_edit(facts, changes).then(|| {
        let mut fields = changed_fields(object, old, &filled);
        fields.extend((cause.is_some() && !keeps_cause).then(|| CHANGE_CAUSE.to_owned()));
        Vec::from_iter(fields).join(",")
    });
    // A cause that is set afterwards is not that of the last edit.
    let stored = old.and_then(|old| old.annotation(EDITED_FIELDS));
    recorded.push((
        EDITED_FIELDS,
        edited.as_deref().or(stored.filter(|_| keeps_cause)),
    ));
    recorded.extend(
        owners
            .as_ref()
            .map(|_| (HANDED_OVER, Some(facts.review.as_str()))),
    );
    let mut operations = annotations(object, &recorded);
    operations.extend(owners.map(|owners| {
        replace(
            PointerBuf::from_tokens(["metadata", "managedFields"]),
            owners,
        )
    }));
    operations.extend(filled);
    Patch(operations)
}

/// Removes a field from the spec of an object whose file now has the alternative to that field.
fn drop_replaced_field<K: AdmissionKind>(
    object: &Stored<'_>,
    old: &Stored<'_>,
) -> Option<PatchOperation> {
    let spec = object.spec().ok()?;
    let old_spec = old.spec().ok()?;
    let managed_fields = object.managed_fields();
    let last_applied = object.annotation(LAST_APPLIED);
    let found = K::REPLACEMENTS
        .iter()
        .find(|pair| is_replaced(**pair, &spec, &old_spec, &managed_fields, last_applied))?;
    let path = PointerBuf::from_tokens(["spec", found.replaced]);
    Some(PatchOperation::Remove(RemoveOperation { path }))
}

/// Whether the defaults restore the stored spec: applying the same file again is not a new request.
fn restores(object: &Stored<'_>, old: Option<&Stored<'_>>, filled: &[PatchOperation]) -> bool {
    old.is_some() && !filled.is_empty() && changed_fields(object, old, filled).is_empty()
}

/// Returns the fields in which the spec, with its defaults, differs from the stored one.
fn changed_fields(
    object: &Stored<'_>,
    old: Option<&Stored<'_>>,
    filled: &[PatchOperation],
) -> BTreeSet<String> {
    let value = |stored: &Stored<'_>| stored.spec::<Value>().unwrap_or_default();
    let mut new = json!({});
    new["spec"] = value(object);
    // The API server refuses a request whose defaults do not apply.
    let _ = json_patch::patch(&mut new, filled);
    let (new, old) = (&new["spec"], &old.map_or_default(value));
    let fields = [new, old]
        .into_iter()
        .filter_map(Value::as_object)
        .flatten();
    fields
        .map(|(name, _)| name)
        .filter(|name| new[name] != old[name])
        .cloned()
        .collect()
}

/// Sets each recorded annotation to its value, whatever the caller wrote.
fn annotations(
    object: &Stored<'_>,
    recorded_annotations: &[(&str, Option<&str>)],
) -> Vec<PatchOperation> {
    let at = |key: &str| PointerBuf::from_tokens(["metadata", "annotations", key]);
    if object.annotations().is_none() {
        let wanted = recorded_annotations
            .iter()
            .filter_map(|(key, want)| Some(((*key).to_owned(), (*want)?.into())));
        let all: serde_json::Map<String, Value> = wanted.collect();
        let path = PointerBuf::from_tokens(["metadata", "annotations"]);
        return if all.is_empty() {
            Vec::new()
        } else {
            vec![add(path, all.into())]
        };
    }
    let operation = |(key, want): &(&str, Option<&str>)| match (object.annotation(key), *want) {
        (now, want) if now == want => None,
        (_, None) => Some(PatchOperation::Remove(RemoveOperation { path: at(key) })),
        (Some(_), Some(want)) => Some(replace(at(key), want.into())),
        (None, Some(want)) => Some(add(at(key), want.into())),
    };
    recorded_annotations.iter().filter_map(operation).collect()
}

fn spec(object: &Stored<'_>, filled: Vec<DefaultValue>) -> Vec<PatchOperation> {
    if filled.is_empty() {
        return Vec::new();
    }
    let now: Value = object.spec().unwrap_or_default();
    let operation = |(pointer, want): DefaultValue| {
        let path = PointerBuf::parse(format!("/spec{pointer}")).ok()?;
        match now.pointer(pointer) {
            Some(value) if *value == want => None,
            Some(_) => Some(replace(path, want)),
            None => Some(add(path, want)),
        }
    };
    filled.into_iter().filter_map(operation).collect()
}

fn add(path: PointerBuf, value: Value) -> PatchOperation {
    PatchOperation::Add(AddOperation { path, value })
}

fn replace(path: PointerBuf, value: Value) -> PatchOperation {
    PatchOperation::Replace(ReplaceOperation { path, value })
}
