//! Does to the old objects what a tool and the API server would do with a commit.

use super::Report;
use super::state::{CLUSTER, MACHINE, Objects, PATCH, STORAGE, State, called, cluster_of, key};
use super::warnings::{Edited, Warnings};
use ichor_core::common::schema::{Mistake, Schemas};
use ichor_core::common::text::listed;
use ichor_core::git::tools::{TOOLS, Tool};
use ichor_webhook::{DryRun, Settings};
use serde::Deserialize as _;
use serde_json::Value;

const PRUNED: &str = "objects that the files lack count as pruned, so --objects must name the whole folder. To take a machine out of Git, first commit the annotation \
    kustomize.toolkit.fluxcd.io/prune: disabled, or Prune=false for Argo CD";

/// Returns the objects that are stored afterwards, and reports what admission says.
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
    // Flux tests each object before it applies the first one.
    let before = DryRun::new(settings.clone(), old.objects.values());
    for (key, file) in &new.objects {
        let stored = old.objects.get(key).unwrap_or(&Value::Null);
        if ["spec", "metadata"]
            .iter()
            .all(|part| file[part] == stored[part])
        {
            continue;
        }
        if !stored.is_null() && (is_skipped(file) || is_skipped(stored)) {
            report.unknown.insert(format!(
                "what Flux applies of {}, because an annotation lets it skip this object",
                called(file)
            ));
        }
        let mut object = merged(file, stored);
        let answer = before.judge(stored, &mut object).await;
        let alone = answer.as_ref().ok().cloned();
        let mistakes = answer
            .err()
            .unwrap_or_else(|| schemas.check_update(stored, &object));
        refuse(report, file, &mistakes);
        if object["spec"] != stored["spec"] {
            edited.push(Edited {
                stored,
                file,
                alone,
            });
        }
        applied.insert(key.clone(), object);
    }
    let pruned = prune(old, new, &mut applied, report);
    for object in new.objects.values() {
        if cluster_of(object)
            .is_some_and(|name| !applied.contains_key(&(CLUSTER.to_owned(), name.to_owned())))
        {
            let text = "no TalosCluster has this name; correct it, or add the file of the cluster";
            refuse(
                report,
                object,
                &[Mistake::new("spec.clusterRef.name", text)],
            );
        }
    }
    let admission = DryRun::new(settings.clone(), applied.values());
    if !report.refused.is_empty() {
        explain_order(&admission, &edited, report).await;
        return applied;
    }
    // Two new objects may conflict with each other.
    for edit in &edited {
        let Edited { stored, file, .. } = *edit;
        match admission.judge(stored, &mut merged(file, stored)).await {
            // Admission has no Secrets here, so it misses each.
            Ok(_) if file["spec"]["secretRef"].is_object() => {}
            Ok(texts) => warnings.add(edit, &texts, &before, &pruned).await,
            Err(mistakes) => refuse(report, file, &mistakes),
        }
    }
    for stored in pruned {
        if let Err(mistakes) = admission.admit(stored, &mut Value::Null).await {
            refuse(report, stored, &mistakes);
            report.notes.insert(PRUNED.to_owned());
        }
    }
    applied
}

/// Names the refused patches that `admission` accepts among the new objects.
async fn explain_order(admission: &DryRun, edited: &[Edited<'_>], report: &mut Report) {
    for edit in edited {
        if edit.alone.is_some() || edit.file["kind"] != PATCH {
            continue;
        }
        let mut object = merged(edit.file, edit.stored);
        if admission.admit(edit.stored, &mut object).await.is_ok() {
            report.notes.insert(format!(
                "{} is valid only after another edit of this commit, but admission checks it against the stored objects. Put both edits into one patch, or commit the other edit first",
                called(edit.file)
            ));
        }
    }
}

/// Removes the objects that the tool would delete, and returns them. Names those that the files lack, unless the commit itself shows that.
fn prune<'a>(
    old: &'a State,
    new: &State,
    applied: &mut Objects,
    report: &mut Report,
) -> Vec<&'a Value> {
    let mut pruned = Vec::new();
    let mut kept = Vec::new();
    let mut deletable = Vec::new();
    for (key, object) in old
        .objects
        .iter()
        .filter(|(key, _)| !new.objects.contains_key(key))
    {
        let is_beside = |file: &Value| cluster_of(file) == cluster_of(object);
        let is_pending = object["kind"] == MACHINE && object["spec"]["approval"] != "Approved";
        // Single files, and files without their cluster, are only a part of its folder.
        if old.is_stored && (is_pending || !new.is_whole || !new.of_kind(CLUSTER).any(is_beside)) {
            continue;
        }
        let is_owned = !old.is_stored || has_tool(object);
        if is_owned && !is_protected(object) {
            applied.remove(key);
            pruned.push(object);
        } else {
            kept.push(called(object));
            if !is_owned && [PATCH, STORAGE].contains(&key.0.as_str()) {
                deletable.push(object);
            }
        }
    }
    if !kept.is_empty() {
        report.notes.insert(format!(
            "the files lack these objects, which stay: {}",
            listed(&kept)
        ));
    }
    for object in deletable {
        let (kind, name) = key(object);
        report.notes.insert(format!(
            "kubectl apply deletes nothing. If you have removed {name} on purpose: kubectl delete {} {name} -n {}",
            kind.to_lowercase(),
            object["metadata"]["namespace"].as_str().unwrap_or_default()
        ));
    }
    if old.is_stored && !pruned.is_empty() {
        let names: Vec<String> = pruned.iter().copied().map(called).collect();
        report.notes.insert(format!(
            "the files lack these objects, which Flux or Argo CD would prune: {}",
            names.join(", ")
        ));
    }
    pruned
}

/// Whether Flux or Argo CD has marked a stored object.
pub(super) fn has_tool(object: &Value) -> bool {
    kube::core::ObjectMeta::deserialize(&object["metadata"])
        .is_ok_and(|metadata| Tool::of(&metadata).is_some())
}

fn is_protected(object: &Value) -> bool {
    TOOLS.iter().any(|tool| {
        let (key, options) = tool.keep;
        let never_prune = options.split(',').next().unwrap_or(options);
        let mut values = ["annotations", "labels"]
            .into_iter()
            .filter_map(|map| object["metadata"][map][key].as_str());
        values.any(|value| value.contains(never_prune))
    })
}

fn is_skipped(object: &Value) -> bool {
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

/// Returns what the API server makes of a file. The status stays, and so do the labels and annotations that no file has set.
fn merged(file: &Value, stored: &Value) -> Value {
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
                if let (None, Some(value)) = (
                    file["metadata"][map].get(key),
                    stored["metadata"][map].get(key),
                ) {
                    object["metadata"][map][key] = value.clone();
                }
            }
        }
    }
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
        fields.extend(
            stored
                .get("status")
                .map(|status| ("status".to_owned(), status.clone())),
        );
    }
    object
}

fn is_applier(manager: &Value) -> bool {
    let name = manager["manager"].as_str().unwrap_or_default();
    name == "kubectl-client-side-apply" || Tool::of_manager(name).is_some()
}

fn refuse(report: &mut Report, object: &Value, mistakes: &[Mistake]) {
    for Mistake { path, text } in mistakes {
        let place = [called(object), path.clone()].join(": ");
        report.refused.insert(format!(
            "{}: {}",
            place.trim_end_matches(": "),
            text.trim_start_matches("Forbidden: ")
        ));
    }
}
