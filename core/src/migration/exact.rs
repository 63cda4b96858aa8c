//! Rewrites a patch of contract v1.14 for v1.15, under which patches merge exactly as in Talos
//! [patch-like-talos].
//!
//! If the new merge would give another result, the patch gets the values that it had kept from
//! earlier patches, and deletes those that it had dropped.

use super::edit::{edit_documents, move_field, replace_field, set_field};
use super::generated::SMART_CHECK;
use super::outline::Block;
use super::rewrite::{Rewritten, Usage, rewrite, with_plain_lines};
use super::scenes::Scenes;
use super::table::{
    CONTAINER, CONTAINER_FIELDS, ETCD_TABLE, EXACT_CONTRACT, MOUNT_FIELD, SPLIT_CONTRACT,
    kind_and_name,
};
use crate::config::credential::Credential;
use ichor_machineconfig::{Allowed, Concealed, MergedValue, Merging, Patch};
use serde_json::{Value, json};

/// The comments above the values that keep the result of the old merge.
const MERGED: &str = "# Contract v1.14 merged this.\n";
const UNSET: &str = "# Contract v1.14 left this unset.\n";

/// Whether a text shows that it is written for contract v1.15, by a migration or by hand.
pub(super) fn is_migrated(text: &str) -> bool {
    let marks = [
        MERGED,
        UNSET,
        SMART_CHECK,
        "kind: EtcdMemberConfig",
        "kind: EtcdCAConfig",
    ];
    marks.iter().any(|mark| text.contains(mark.trim_end()))
}

/// Whether a migration has made a patch delete a value that the old merge has dropped.
pub(super) fn deletes_dropped_value(text: &str) -> bool {
    text.contains(UNSET.trim_end())
}

/// Moves the deprecated fields of a patch.
pub(super) fn move_fields(text: &str, usage: Usage, scenes: &Scenes<'_>) -> Rewritten {
    let mut result = rewrite(ETCD_TABLE, text, &[], usage, scenes);
    result.text = with_plain_lines(&result.text, |text| {
        edit_documents(text, |id, _, body| {
            (kind_and_name(id).0 == CONTAINER).then(|| moved_container(body))
        })
    });
    result
}

/// Makes a patch give the result of the old merge. `secrets` has the values that it may not get from
/// other patches.
pub(super) fn keep_merges(result: &mut Rewritten, scenes: &Scenes<'_>, secrets: &Concealed) {
    let moved = std::mem::take(&mut result.text);
    let needed = merged_values(&moved, scenes);
    result.text = with_plain_lines(&moved, |text| {
        edit_documents(text, |id, is_last, body| {
            let mut values = needed
                .iter()
                .filter(|value| is_last && value.document == id);
            values.try_fold(body.to_owned(), |body, merged| with_value(&body, merged))
        })
    });
    let had = Credential::all_in(&moved);
    let gains_credential = Credential::all_in(&result.text)
        .iter()
        .any(|found| !had.contains(found));
    let mut values = needed.iter().filter_map(|merged| merged.value.as_ref());
    if gains_credential || values.any(|value| has_secret(value, secrets, &moved)) {
        result.refusals.push(format!(
            "under contract {EXACT_CONTRACT}, it would replace a setting with a secret value of an earlier patch; first move that setting into one patch"
        ));
        result.text = moved;
    }
}

/// Gives the fields of a container their new names. One that cannot move still works in its old place.
fn moved_container(body: &str) -> String {
    let body = CONTAINER_FIELDS
        .iter()
        .fold(body.to_owned(), |body, (from, to)| {
            let [from, to] = [from, to].map(|path| path.split('.').collect::<Vec<_>>());
            move_field(&body, &from, &to).unwrap_or(body)
        });
    let (old, new) = MOUNT_FIELD;
    let has_old_name = Block::parse(&body).is_some_and(|block| {
        block
            .get("mounts")
            .is_some_and(|entry| entry.text.contains(old))
    });
    if !has_old_name {
        return body;
    }
    // The proof notices if this changes a value instead of a key.
    let renamed = replace_field(&body, &["mounts"], &mut |entry| {
        entry.map_or_default(|entry| {
            entry
                .outdented()
                .replace(&format!("{old}:"), &format!("{new}:"))
        })
    });
    renamed.unwrap_or(body)
}

/// Returns the values that the patch must write for any of its machines. The proof refuses a patch
/// whose machines need different ones.
fn merged_values(text: &str, scenes: &Scenes<'_>) -> Vec<MergedValue> {
    let Ok(patch) = Patch::parse_allowing(text, &Allowed::all()) else {
        return Vec::new();
    };
    let rules = [SPLIT_CONTRACT, EXACT_CONTRACT].map(Merging::of);
    let mut needed: Vec<MergedValue> = Vec::new();
    for value in scenes
        .configurations()
        .flat_map(|config| patch.merged_values(config, rules))
    {
        if needed
            .iter()
            .all(|known| (&known.document, &known.path) != (&value.document, &value.path))
        {
            needed.push(value);
        }
    }
    needed
}

fn with_value(body: &str, merged: &MergedValue) -> Option<String> {
    let path: Vec<&str> = merged.path.iter().map(String::as_str).collect();
    let (value, comment) = match &merged.value {
        Some(value) => (value.clone(), MERGED),
        None => (json!({"$patch": "delete"}), UNSET),
    };
    set_field(body, &path, &value, comment)
}

/// Whether a value has a text from a Secret that the patch itself lacks.
fn has_secret(value: &Value, secrets: &Concealed, patch: &str) -> bool {
    match value {
        Value::String(text) => secrets.contains(text) && !patch.contains(text.as_str()),
        Value::Array(items) => items.iter().any(|item| has_secret(item, secrets, patch)),
        Value::Object(fields) => fields
            .values()
            .any(|field| has_secret(field, secrets, patch)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}
