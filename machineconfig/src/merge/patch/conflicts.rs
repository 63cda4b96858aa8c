//! Finds settings in which the merge of an older contract loses or doubles a value that Talos's
//! patcher gets right [patch-like-talos].
//!
//! Running machines have Ichor's result, so the render cannot change [same-input-same-bytes].
//! Instead, a write that adds such a conflict is refused.

use super::differences::{Place, applied, differing_places, value_at};
use super::{Form, RankedPatch, Step};
use crate::config::{Config, Document, Id};
use crate::merge::values::is_zero;
use crate::talos::schema::{Merging, Type};
use ichor_crds::text::bounded;
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::HashMap;
use std::fmt;

/// A setting whose value differs from Talos's result. The text names the remedy, and has no values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeConflict {
    document: Id,
    setting: Vec<String>,
    cause: Cause,
    /// The names of the patches, in the order in which they are applied. If there is only one, the
    /// earlier value is generated.
    patches: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// Ichor merges the values, where Talos keeps only the last.
    Merged,
    /// Ichor ignores the value in the last patch, such as a zero.
    Ignored,
    /// Ichor drops the value, because the last patch does not repeat it.
    Dropped,
}

/// The steps of one patch that concern one document.
struct Edit<'a> {
    patch: &'a str,
    steps: Vec<&'a Step>,
}

/// The patches of one document.
struct History<'a> {
    merging: Merging,
    /// The generated document, if there is one.
    base: Vec<Document>,
    edits: Vec<Edit<'a>>,
}

/// Returns the conflicts among the patches of a machine, which may be given in any order.
/// `unpatched` renders the machine without them, and is called only if that is needed.
pub fn merge_conflicts(
    contract: &str,
    unpatched: impl FnOnce() -> Option<Config>,
    patches: &[RankedPatch<'_>],
) -> Vec<MergeConflict> {
    let merging = Merging::of(contract);
    if merging == Merging::TALOSCTL {
        return Vec::new();
    }
    let generated = LazyCell::new(unpatched);
    let mut conflicts = Vec::new();
    // The main document merges alike under all rules.
    for (id, edits) in edits_by_document(patches)
        .into_iter()
        .filter(|(id, _)| !id.is_main())
    {
        let documents = generated.iter().flat_map(Config::documents);
        let base = documents
            .filter(|document| document.id == *id)
            .cloned()
            .collect();
        conflicts.extend(
            History {
                merging,
                base,
                edits,
            }
            .conflicts(id)
            .unwrap_or_default(),
        );
    }
    conflicts
        .sort_by_cached_key(|conflict| (conflict.document.to_string(), conflict.setting.clone()));
    conflicts
}

impl MergeConflict {
    /// Whether a write may not add the conflict. One patch may merge into a generated value, because
    /// that keeps safe defaults such as `anonymous`.
    pub fn is_refused(&self) -> bool {
        self.cause != Cause::Merged || self.patches.len() > 1
    }

    /// Whether `old` had this conflict with at least as many patches. For a refusal, the names do not count, so
    /// that the patches of a stored conflict can be renamed and reordered [old-defects-may-stay].
    pub fn is_among(&self, old: &[Self]) -> bool {
        old.iter().any(|old| {
            old.document == self.document
                && old.setting == self.setting
                && old.patches.len() >= self.patches.len()
                && (self.is_refused() || old.patches == self.patches)
        })
    }
}

impl fmt::Display for MergeConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((last, earlier)) = self.patches.split_last() else {
            return Ok(());
        };
        let document = bounded(&self.document.to_string(), 64);
        let setting = bounded(&self.setting.join("."), 128);
        let field = match self.cause {
            // A zero takes effect only in a parent that is new.
            Cause::Ignored => bounded(&parent_of(&self.setting).join("."), 128),
            Cause::Merged | Cause::Dropped => setting.clone(),
        };
        let problem = match (self.cause, earlier.last()) {
            (Cause::Dropped, _) => {
                return write!(
                    f,
                    "TalosConfigPatch {last} would drop {setting} of {document}, although Talos keeps it. Repeat the setting in {last}"
                );
            }
            (Cause::Merged | Cause::Ignored, None) => {
                return write!(
                    f,
                    "{document}: Ichor merges {field} with its earlier value, where Talos replaces it. For the same result, write the whole value, and put a document with {field}: {{$patch: delete}} before it"
                );
            }
            (Cause::Merged, Some(_)) => {
                "Talos would replace the value, but Ichor merges it".to_owned()
            }
            (Cause::Ignored, Some(_)) => {
                format!("Talos would use the last {setting}, but Ichor ignores it")
            }
        };
        write!(
            f,
            "TalosConfigPatches {} and {last} both set {field} of {document}. {problem}. Set {field} in only one patch, or start {last} with a document that has {field}: {{$patch: delete}}, and then write the whole value",
            earlier.last().map_or_default(String::as_str)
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

impl<'a> History<'a> {
    /// Returns `None` if the document is deleted, or if a patch does not apply.
    fn conflicts(&self, id: &Id) -> Option<Vec<MergeConflict>> {
        let result = |merging| {
            let steps = self
                .edits
                .iter()
                .flat_map(|edit| edit.steps.iter().copied());
            applied(&self.base, steps, merging)?.pop()
        };
        let ours = result(self.merging)?;
        let theirs = result(Merging::TALOSCTL)?;
        let conflicts = differing_places(&ours, &theirs)
            .into_iter()
            .filter_map(|place| {
                let (cause, patches) = if place.is_whole {
                    (Cause::Merged, self.mixed_patches(&place.path)?)
                } else {
                    value_at(&theirs, &place.path)?;
                    self.loss(&place, value_at(&ours, &place.path))?
                };
                Some(MergeConflict {
                    document: id.clone(),
                    setting: place.path,
                    cause,
                    patches: patches.into_iter().map(str::to_owned).collect(),
                })
            });
        Some(
            conflicts
                .filter(|conflict| !conflict.patches.is_empty())
                .collect(),
        )
    }

    /// Returns the patches whose values are mixed in a setting.
    ///
    /// Equal values count once. A renamed patch exists twice for a moment, and must not be refused for
    /// that [whole-commits].
    fn mixed_patches(&self, setting: &[String]) -> Option<Vec<&'a str>> {
        let value = |documents: &[Document]| value_at(documents.first()?, setting).cloned();
        let mut merged = self.base.clone();
        // The document without the values of the patches so far. Their deletions are applied to it.
        let mut unset = self.base.clone();
        let mut mixed: Vec<(&str, Option<Value>)> = Vec::new();
        for edit in &self.edits {
            merged = applied(&merged, edit.steps.iter().copied(), self.merging)?;
            let own = value(&applied(&unset, edit.steps.iter().copied(), self.merging)?);
            unset = applied(&unset, edit.deletions(), self.merging)?;
            if value(&merged) == own {
                mixed.clear();
            }
            let is_copy = mixed.iter().any(|(_, other)| *other == own);
            // Talos replaces nothing with an empty map.
            let writes = edit
                .written(setting)
                .is_some_and(|value| !is_zero(&Type::Object, value));
            if !is_copy && writes {
                mixed.push((edit.patch, own));
            }
        }
        Some(mixed.into_iter().map(|(patch, _)| patch).collect())
    }

    /// Returns how the value is lost that Talos has in a place, with the patches that cause this.
    /// `ours` is the result of the contract. It is no loss if that is what the last patch writes.
    fn loss(&self, place: &Place, ours: Option<&Value>) -> Option<(Cause, Vec<&'a str>)> {
        let last_writer = |edits: &[Edit<'a>], path: &[String]| {
            edits.iter().rposition(|edit| edit.written(path).is_some())
        };
        let writer = last_writer(&self.edits, &place.path);
        let written = writer.and_then(|index| self.edits[index].written(&place.path));
        if ours.is_some() && ours == written {
            return None;
        }
        let is_empty = written.is_some_and(|value| is_zero(place.ty.without_pointer(), value));
        if let Some(writer) = writer.filter(|_| ours.is_some() || is_empty) {
            // At the top of a document, the merge cannot write a zero, so a missing value is the
            // best result. Below it, a missing `runAs.uid` means the user of the image, and not root.
            if ours.is_none() && (place.path.len() == 1 || !matches!(place.ty, Type::Pointer(_))) {
                return None;
            }
            let earlier = last_writer(&self.edits[..writer], parent_of(&place.path))?;
            return Some((
                Cause::Ignored,
                vec![self.edits[earlier].patch, self.edits[writer].patch],
            ));
        }
        // The writer itself may drop the value, in a second document.
        let later = self.edits.iter().skip(writer.map_or(0, |index| index + 1));
        let mut culprits = later.chain(writer.map(|index| &self.edits[index]));
        let culprit = culprits.find(|edit| edit.documents().next().is_some())?;
        Some((Cause::Dropped, vec![culprit.patch]))
    }
}

impl<'a> Edit<'a> {
    fn documents(&self) -> impl Iterator<Item = &'a Document> {
        self.steps.iter().filter_map(|step| match step {
            Step::Merge(document) => Some(document),
            Step::Delete(..) => None,
        })
    }

    fn deletions(&self) -> impl Iterator<Item = &'a Step> {
        self.steps
            .iter()
            .copied()
            .filter(|step| matches!(step, Step::Delete(..)))
    }

    /// Returns the last value that the patch writes for a setting.
    fn written(&self, setting: &[String]) -> Option<&'a Value> {
        self.documents()
            .filter_map(|document| value_at(document, setting))
            .last()
    }
}

/// Returns the path of a setting's parent, or the setting itself at the top of a document.
fn parent_of(setting: &[String]) -> &[String] {
    match setting {
        [parent @ .., _] if !parent.is_empty() => parent,
        top => top,
    }
}
