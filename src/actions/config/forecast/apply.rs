//! Simulates how a GitOps tool and the API server would apply a commit to the old objects.

use super::Report;
use super::state::{
    CLUSTER, MACHINE, Objects, PATCH, STORAGE, State, cluster_of, display_name, key,
};
use super::warnings::{Edited, Warnings};
use ichor_core::common::schema::{Mistake, Schemas};
use ichor_core::common::text::listed;
use ichor_core::git::repeats::annotations;
use ichor_core::git::tools::{TOOLS, Tool};
use ichor_webhook::{DryRun, Settings};
use serde::Deserialize as _;
use serde_json::Value;

const PRUNING_NOTE: &str = "objects that the files lack count as pruned, so --objects must name the whole folder. To take a machine out of Git, first commit the annotation \
    kustomize.toolkit.fluxcd.io/prune: disabled, or Prune=false for Argo CD";

/// Returns the objects that would be stored after the commit. Admission's rejections go to
/// `report`, and its warnings to `warnings`.
pub(super) async fn apply(
    old: &State,
    new: &State,
    schemas: &mut Schemas,
    settings: &Settings,
    warnings: &mut Warnings,
    report: &mut Report,
) -> Objects {
    let mut applied = old.objects.clone();
    let mut edited = Vec::new();
    // Admission recognizes an applied annotation by its field manager, which a file does not have.
    for file in new.objects.values().chain(&new.requests) {
        let refusal = annotations::refusal_of_file(file, &settings.namespace);
        report_refusal(report, file, refusal.as_slice());
    }
    // First check each edit on its own against the old objects, because Flux does a dry run of
    // every object before it applies the first one.
    let before = DryRun::new(settings.clone(), old.objects.values());
    for (key, file) in &new.objects {
        let stored = old.objects.get(key).unwrap_or(&Value::Null);
        if ["spec", "metadata"]
            .iter()
            .all(|part| file[part] == stored[part])
        {
            continue;
        }
        if !stored.is_null() && (is_skipped_by_flux(file) || is_skipped_by_flux(stored)) {
            report.unknown.insert(format!(
                "what Flux applies of {}, because an annotation lets it skip this object",
                display_name(file)
            ));
        }
        let mut object = apply_over_stored(file, stored);
        let answer = before.judge(stored, &mut object).await;
        let standalone_warnings = answer.as_ref().ok().cloned();
        let mistakes = answer
            .err()
            .unwrap_or_else(|| schemas.check_update(stored, &object));
        report_refusal(report, file, &mistakes);
        if object["spec"] != stored["spec"] {
            edited.push(Edited {
                stored,
                file,
                standalone_warnings,
            });
        }
        applied.insert(key.clone(), object);
    }
    let pruned = prune(old, new, &mut applied, report);
    for object in new.objects.values() {
        if let Some(name) = cluster_of(object)
            && !applied.contains_key(&(CLUSTER.to_owned(), name.to_owned()))
        {
            let text = "no TalosCluster has this name; correct it, or add the file of the cluster";
            report_refusal(
                report,
                object,
                &[Mistake::new("spec.clusterRef.name", text)],
            );
        }
    }
    let admission = DryRun::new(settings.clone(), applied.values());
    if !report.refused.is_empty() {
        note_order_dependent_patches(&admission, &edited, report).await;
        return applied;
    }
    // Check each edit again against the resulting objects, because two edits of the commit may
    // conflict with each other.
    for edit in &edited {
        let Edited { stored, file, .. } = *edit;
        match admission
            .judge(stored, &mut apply_over_stored(file, stored))
            .await
        {
            // Ignore the warnings about a patch with a `secretRef`. This dry run has no Secrets, so
            // admission would report every Secret as missing.
            Ok(_) if file["spec"]["secretRef"].is_object() => {}
            Ok(texts) => warnings.add(edit, &texts, &before, &pruned).await,
            Err(mistakes) => report_refusal(report, file, &mistakes),
        }
    }
    for stored in pruned {
        if let Err(mistakes) = admission.admit(stored, &mut Value::Null).await {
            report_refusal(report, stored, &mistakes);
            report.notes.insert(PRUNING_NOTE.to_owned());
        }
    }
    applied
}

/// Adds a note for each rejected patch that would be valid once the rest of the commit is stored.
/// `admission` checks against the objects after the commit.
async fn note_order_dependent_patches(
    admission: &DryRun,
    edited: &[Edited<'_>],
    report: &mut Report,
) {
    for edit in edited {
        if edit.standalone_warnings.is_some() || edit.file["kind"] != PATCH {
            continue;
        }
        let mut object = apply_over_stored(edit.file, edit.stored);
        if admission.admit(edit.stored, &mut object).await.is_ok() {
            report.notes.insert(format!(
                "{} is valid only after another edit of this commit, but admission checks it against the stored objects. Put both edits into one patch, or commit the other edit first",
                display_name(edit.file)
            ));
        }
    }
}

/// Removes the objects that the GitOps tool would prune from `applied`, and returns them.
///
/// Notes name the objects that stay although the new files lack them. The pruned objects are named
/// only in a comparison with stored objects, because a commit already shows what it deletes.
fn prune<'a>(
    old: &'a State,
    new: &State,
    applied: &mut Objects,
    report: &mut Report,
) -> Vec<&'a Value> {
    let mut pruned = Vec::new();
    let mut kept = Vec::new();
    let mut to_delete_by_hand = Vec::new();
    for (key, object) in old
        .objects
        .iter()
        .filter(|(key, _)| !new.objects.contains_key(key))
    {
        let is_same_cluster = |file: &Value| cluster_of(file) == cluster_of(object);
        let is_pending = object["kind"] == MACHINE && object["spec"]["approval"] != "Approved";
        // A stored object is not missing from the files if it is a pending machine, or if the files
        // are only a part of its cluster's folder. That is the case for single files, and for a
        // folder without the TalosCluster.
        if old.is_stored
            && (is_pending || !new.is_whole_folder || !new.of_kind(CLUSTER).any(is_same_cluster))
        {
            continue;
        }
        let is_from_git = !old.is_stored || is_managed_by_gitops(object);
        if is_from_git && !is_protected_from_pruning(object) {
            applied.remove(key);
            pruned.push(object);
        } else {
            kept.push(display_name(object));
            let (kind, _) = key;
            if !is_from_git && [PATCH, STORAGE].contains(&kind.as_str()) {
                to_delete_by_hand.push(object);
            }
        }
    }
    if !kept.is_empty() {
        report.notes.insert(format!(
            "the files lack these objects, which stay: {}",
            listed(&kept)
        ));
    }
    for object in to_delete_by_hand {
        let (kind, name) = key(object);
        report.notes.insert(format!(
            "kubectl apply deletes nothing. If you have removed {name} on purpose: kubectl delete {} {name} -n {}",
            kind.to_lowercase(),
            object["metadata"]["namespace"].as_str().unwrap_or_default()
        ));
    }
    if old.is_stored && !pruned.is_empty() {
        let names: Vec<String> = pruned.iter().copied().map(display_name).collect();
        report.notes.insert(format!(
            "the files lack these objects, which Flux or Argo CD would prune: {}",
            names.join(", ")
        ));
    }
    pruned
}

/// Whether the metadata of a stored object shows that Flux or Argo CD manages it.
pub(super) fn is_managed_by_gitops(object: &Value) -> bool {
    kube::core::ObjectMeta::deserialize(&object["metadata"])
        .is_ok_and(|metadata| Tool::of(&metadata).is_some())
}

/// Whether an annotation or a label tells Flux or Argo CD not to prune the object.
fn is_protected_from_pruning(object: &Value) -> bool {
    TOOLS.iter().any(|tool| {
        let (key, options) = tool.keep;
        let never_prune = options.split(',').next().unwrap_or(options);
        let mut values = ["annotations", "labels"]
            .into_iter()
            .filter_map(|map| object["metadata"][map][key].as_str());
        values.any(|value| value.contains(never_prune))
    })
}

/// Whether an annotation tells Flux not to update the object.
fn is_skipped_by_flux(object: &Value) -> bool {
    let marks = [
        ("reconcile", "disabled"),
        ("ssa", "Ignore"),
        ("ssa", "IfNotPresent"),
    ];
    marks.iter().any(|(key, word)| {
        let value = object["metadata"]["annotations"][format!("kustomize.toolkit.fluxcd.io/{key}")]
            .as_str();
        value.is_some_and(|value| value.eq_ignore_ascii_case(word))
    })
}

/// Returns the object that results from applying `file` over `stored`. The stored status stays, and
/// so do the labels and annotations that were not set by applying a file.
fn apply_over_stored(file: &Value, stored: &Value) -> Value {
    let mut object = file.clone();
    let managers = stored["metadata"]["managedFields"]
        .as_array()
        .into_iter()
        .flatten();
    for manager in
        managers.filter(|manager| manager["operation"] != "Apply" && !is_applier(manager))
    {
        for map in ["labels", "annotations"] {
            let owned = manager["fieldsV1"]["f:metadata"][format!("f:{map}")]
                .as_object()
                .into_iter()
                .flatten();
            for key in owned.filter_map(|(field, _)| field.strip_prefix("f:")) {
                if file["metadata"][map].get(key).is_none()
                    && let Some(value) = stored["metadata"][map].get(key)
                {
                    object["metadata"][map][key] = value.clone();
                }
            }
        }
    }
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
        if let Some(status) = stored.get("status") {
            fields.insert("status".to_owned(), status.clone());
        }
    }
    object
}

/// Whether an entry of `managedFields` belongs to client-side `kubectl apply`, Flux or Argo CD.
fn is_applier(manager: &Value) -> bool {
    let name = manager["manager"].as_str().unwrap_or_default();
    name == "kubectl-client-side-apply" || Tool::of_manager(name).is_some()
}

/// Reports each mistake as a reason for which the object would be rejected.
fn report_refusal(report: &mut Report, object: &Value, mistakes: &[Mistake]) {
    for Mistake { path, text } in mistakes {
        let place = [display_name(object), path.clone()].join(": ");
        report.refused.insert(format!(
            "{}: {}",
            place.trim_end_matches(": "),
            text.trim_start_matches("Forbidden: ")
        ));
    }
}
