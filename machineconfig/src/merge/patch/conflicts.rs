//! Finds settings that several patches write, and for which Ichor's merge gives another result than
//! Talos's patcher [patch-like-talos].
//!
//! Running machines have Ichor's result, so the render cannot change [same-input-same-bytes].
//! Instead, a write that adds such a conflict is refused. The merge of one patch with the generated
//! configuration is no conflict, because it keeps safe defaults such as `anonymous`.

use super::{Form, RankedPatch, Step, take_step};
use crate::config::{Document, Id};
use crate::merge::merged::fields_in_document;
use crate::settings::sample::default_config;
use crate::talos::schema;
use ichor_crds::text::bounded;
use serde_json::Value;
use std::collections::HashMap;
use std::fmt;

/// The settings in which a zero or an empty string replaces an earlier value in Talos, but not in
/// Ichor. They are pointers in Talos's `pkg/machinery/config/types`. Ichor has their types from
/// Talos's JSON schema, which does not show that.
const POINTERS: [(&str, &str); 6] = [
    ("BondConfig", "primary"),
    ("ContainerConfig", "runAs.gid"),
    ("ContainerConfig", "runAs.uid"),
    ("KubeAPIServerConfig", "apiPort"),
    ("LVMLogicalVolumeConfig", "mirrors"),
    ("LVMLogicalVolumeConfig", "stripes"),
];

/// A setting whose value differs from Talos's result, because several patches write it. The text
/// names the remedy, and has no values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeConflict {
    document: Id,
    setting: &'static str,
    cause: Cause,
    /// The names of at least two patches, in the order in which they are applied.
    patches: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// Ichor merges the values, where Talos keeps only the last.
    Merged,
    /// Ichor ignores the zero in the last patch.
    Zero,
}

/// The steps of one patch that concern one document.
struct Edit<'a> {
    patch: &'a str,
    steps: Vec<&'a Step>,
}

/// Returns the conflicts among the patches of a machine, which may be given in any order.
pub fn merge_conflicts(
    contract: &str,
    control_plane: bool,
    patches: &[RankedPatch<'_>],
) -> Vec<MergeConflict> {
    let generated = schema::minor(contract).and_then(|minor| default_config(minor, control_plane));
    let mut conflicts = Vec::new();
    for (id, edits) in edits_by_document(patches) {
        if edits.len() < 2 {
            continue;
        }
        let base: Vec<Document> = generated
            .iter()
            .flat_map(|config| config.documents())
            .filter(|document| document.id == *id)
            .cloned()
            .collect();
        let mut report = |setting, cause, patches: Option<Vec<&str>>| {
            if let Some(patches) = patches.filter(|patches| patches.len() > 1) {
                conflicts.push(MergeConflict {
                    document: id.clone(),
                    setting,
                    cause,
                    patches: patches.into_iter().map(str::to_owned).collect(),
                });
            }
        };
        let mut fields: Vec<_> = edits.iter().flat_map(Edit::merged_fields).collect();
        fields.sort_unstable();
        fields.dedup();
        for field in fields {
            report(field, Cause::Merged, merged_patches(&base, &edits, field));
        }
        for (kind, setting) in POINTERS {
            if kind == id.kind {
                report(setting, Cause::Zero, lost_zero(&base, &edits, setting));
            }
        }
    }
    conflicts.sort_by_cached_key(|conflict| (conflict.document.to_string(), conflict.setting));
    conflicts
}

impl MergeConflict {
    /// Whether `old` had this conflict with at least as many patches. The names do not count, so
    /// that the patches of a stored conflict can be renamed and reordered [old-defects-may-stay].
    pub fn is_among(&self, old: &[Self]) -> bool {
        old.iter().any(|old| {
            old.document == self.document
                && old.setting == self.setting
                && old.patches.len() >= self.patches.len()
        })
    }
}

impl fmt::Display for MergeConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((last, [.., earlier])) = self.patches.split_last() else {
            return Ok(());
        };
        let document = bounded(&self.document.to_string(), 64);
        let setting = self.setting;
        let field = top_field(setting);
        write!(
            f,
            "TalosConfigPatches {earlier} and {last} both set {field} of {document}. "
        )?;
        match self.cause {
            Cause::Merged => f.write_str("Talos would replace the value, but Ichor merges it")?,
            Cause::Zero => write!(
                f,
                "Talos would use the zero or empty {setting}, but Ichor ignores it"
            )?,
        }
        write!(
            f,
            ". Set {field} in only one patch, or start {last} with a document that has {field}: {{$patch: delete}}, and then write the whole value"
        )?;
        if self.document.kind == "KubeAuthenticationConfig" {
            f.write_str(", including anonymous with its conditions")?;
        }
        Ok(())
    }
}

/// Groups the steps of the patches by their document, in the order in which they are applied. JSON
/// patches are left out, because they do not merge.
fn edits_by_document<'a>(patches: &[RankedPatch<'a>]) -> HashMap<&'a Id, Vec<Edit<'a>>> {
    let mut ordered = patches.to_vec();
    ordered.sort_by_key(|ranked| (ranked.priority, ranked.name));
    let mut documents: HashMap<_, Vec<Edit<'_>>> = HashMap::new();
    for RankedPatch { name, patch, .. } in ordered {
        let Form::Merge(steps) = &patch.0 else {
            continue;
        };
        for step in steps {
            let edits = documents.entry(step.id()).or_default();
            match edits.last_mut() {
                Some(edit) if edit.patch == name => edit.steps.push(step),
                Some(_) | None => edits.push(Edit {
                    patch: name,
                    steps: vec![step],
                }),
            }
        }
    }
    documents
}

/// Returns the patches whose values are mixed in a merged field. Returns `None` if a patch does not
/// apply, which the render reports.
///
/// Equal values count once. A renamed patch exists twice for a moment, and must not be refused for
/// that [whole-commits].
fn merged_patches<'a>(base: &[Document], edits: &[Edit<'a>], field: &str) -> Option<Vec<&'a str>> {
    let mut merged = base.to_vec();
    // The document without the values of the patches so far. Their deletions are applied to it.
    let mut unset = base.to_vec();
    let mut mixed: Vec<(&str, Option<Value>)> = Vec::new();
    for edit in edits {
        apply(&mut merged, edit.steps.iter().copied())?;
        let mut alone = unset.clone();
        apply(&mut alone, edit.steps.iter().copied())?;
        apply(&mut unset, edit.deletions())?;
        let own = value(&alone, field);
        if value(&merged, field) == own {
            mixed.clear();
        }
        let is_copy = mixed.iter().any(|(_, other)| other.as_ref() == own);
        if !is_copy && edit.merged_fields().any(|name| name == field) {
            mixed.push((edit.patch, own.cloned()));
        }
    }
    Some(mixed.into_iter().map(|(patch, _)| patch).collect())
}

/// Returns the patch whose zero has no effect, after the earlier patch that causes this.
fn lost_zero<'a>(base: &[Document], edits: &[Edit<'a>], setting: &str) -> Option<Vec<&'a str>> {
    let field = top_field(setting);
    let mut merged = base.to_vec();
    let mut earlier = None;
    let mut conflict = None;
    for edit in edits {
        let before = value(&merged, setting).cloned();
        apply(&mut merged, edit.steps.iter().copied())?;
        let result = value(&merged, setting);
        let written = edit.written(setting);
        // In `runAs`, a missing ID means the user of the image, and not root. At the top of a
        // document, Ichor's merge cannot write a zero, so a missing value is the best result.
        let is_dropped = result.is_none() && field == setting;
        if written.is_some_and(is_zero) && result != written && !is_dropped {
            conflict = earlier.map(|earlier| vec![earlier, edit.patch]);
            continue;
        }
        if written.is_some() || result != before.as_ref() || value(&merged, field).is_none() {
            conflict = None;
        }
        if edit.written(field).is_some() {
            earlier = Some(edit.patch);
        }
    }
    conflict
}

impl<'a> Edit<'a> {
    fn documents(&self) -> impl Iterator<Item = &'a Document> {
        self.steps.iter().filter_map(|step| match step {
            Step::Merge(document) => Some(document),
            Step::Delete(..) | Step::Clear(..) => None,
        })
    }

    fn deletions(&self) -> impl Iterator<Item = &'a Step> {
        self.steps
            .iter()
            .copied()
            .filter(|step| matches!(step, Step::Delete(..)))
    }

    fn merged_fields(&self) -> impl Iterator<Item = &'static str> {
        self.documents()
            .flat_map(fields_in_document)
            .map(|field| field.name)
    }

    /// Returns the last value that the patch writes for a setting.
    fn written(&self, setting: &str) -> Option<&'a Value> {
        self.documents()
            .filter_map(|document| value(std::slice::from_ref(document), setting))
            .last()
    }
}

fn apply<'a>(documents: &mut Vec<Document>, steps: impl Iterator<Item = &'a Step>) -> Option<()> {
    for step in steps {
        take_step(step, documents, &mut Vec::new()).ok()?;
    }
    Some(())
}

/// Returns the value at a dotted path. `documents` has one document, or none if it does not exist.
fn value<'a>(documents: &'a [Document], setting: &str) -> Option<&'a Value> {
    setting
        .split('.')
        .try_fold(&documents.first()?.value, |value, key| value.get(key))
        .filter(|value| !value.is_null())
}

fn top_field(setting: &str) -> &str {
    setting.split_once('.').map_or(setting, |(field, _)| field)
}

fn is_zero(value: &Value) -> bool {
    value.as_u64() == Some(0) || value.as_str() == Some("")
}
