//! Checks files with Ichor's objects, without a cluster and without secrets.
//!
//! Each object is first checked against its CRD, and then by the admission rules as if all other
//! objects were stored. Finally, the configuration of each machine is rendered.

mod advice;
mod committed;
mod disputes;
mod document;
mod files;
mod kustomization;
mod load;
mod machines;
mod patch_lines;
mod paths;
mod refused;
mod report;
mod secrecy;
mod selection;
mod single;
mod skipped;
mod sourceignore;
#[cfg(test)]
mod tests;

pub use disputes::Disputes;
pub use files::{
    ENCRYPTED, Source, UNLISTED, find_files, read, read_as_flux, unread_files, unread_patches,
};
pub use load::{Loaded, load, load_objects, secret_names, secrets_in};
pub use refused::refused_by_tools;
pub use report::{Finding, Report, Severity};
pub use selection::Selection;
pub use single::check_object;

use anyhow::{Result, ensure};
use ichor_core::common::schema::{Mistake, Schemas};
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::git::repeats::annotations;
use ichor_core::setup::discovery::DISCOVER_NOW;
use ichor_crds::{ABANDON, ADOPTED, BACKUP_NOW, GROUP, RETRY, VERSION};
use ichor_webhook::{DryRun, Settings};
use report::Object;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};

/// Maximum number of objects. Each object is compared with all others, and each machine gets all
/// shared patches.
const OBJECTS_MAX: usize = 5_000;
/// The kinds that request a single action. They cannot be checked by the admission rules here,
/// because those rules depend on the state of the machines.
const REQUEST_KINDS: [&str; 3] = ["MachineReclaim", "TalosAccessRequest", "TalosOperation"];

/// What the files contain of the TalosCluster that an object refers to.
enum ClusterState {
    /// The cluster has no errors, or the object refers to no cluster.
    Usable,
    /// The cluster has errors.
    Invalid,
    /// No cluster has the name.
    Missing,
}

/// Checks the objects in the files.
pub async fn validate(sources: &[Source], settings: Settings) -> Result<Report> {
    let mut report = Report::default();
    let mut schemas = Schemas::default();
    let mut objects = Vec::new();
    for source in sources {
        objects.extend(find_objects(source, &mut report));
        ensure!(
            objects.len() <= OBJECTS_MAX,
            "there are more than {OBJECTS_MAX} objects; check each cluster by itself"
        );
    }
    report.objects = objects.len();
    for object in &objects {
        if let Some(credential) = skipped::find_credential(&object.document) {
            report.add_problem(object.file, credential);
        }
    }
    note_other_namespace(sources, &objects, &settings.namespace, &mut report);
    // A document that cannot be parsed may be a TalosCluster. So missing clusters are reported only
    // if there are no errors so far.
    let is_everything_parsed = report.count(Severity::Error) == 0;
    // The objects for admission, each with the paths of its fields that violate the schema.
    let mut declared = Vec::new();
    let mut seen = HashMap::new();
    for mut object in objects {
        let invalid_fields = check_schema_and_git_fields(
            &mut object,
            &mut schemas,
            &settings.namespace,
            &mut report,
        );
        let is_request = REQUEST_KINDS.contains(&object.kind());
        if !is_request && register_unique_name(&mut object, &mut seen, &mut report) {
            declared.push((object, invalid_fields));
        }
    }
    let (mut objects, invalid_fields): (Vec<_>, Vec<_>) = declared.into_iter().unzip();
    let cluster_has_errors: BTreeMap<_, _> = objects
        .iter()
        .filter(|object| object.kind() == "TalosCluster")
        .map(|cluster| (cluster.name().to_owned(), cluster.has_errors))
        .collect();
    // Admission sees only the objects without errors, because an API server would not have stored
    // the others.
    let stored = objects.iter().filter(|object| !object.has_errors);
    let admission = DryRun::new(settings, stored.map(Object::value));
    for (object, invalid_paths) in objects.iter_mut().zip(invalid_fields) {
        let cluster = object.value()["spec"]["clusterRef"]["name"].as_str();
        let state = match cluster.map(|name| cluster_has_errors.get(name).copied()) {
            None | Some(Some(false)) => ClusterState::Usable,
            Some(Some(true)) => ClusterState::Invalid,
            Some(None) => ClusterState::Missing,
        };
        let warnings = run_admission(&admission, object, &invalid_paths, &mut report).await;
        match state {
            ClusterState::Missing if is_everything_parsed => {
                let names: Vec<_> = cluster_has_errors.keys().cloned().collect();
                report_missing_cluster(object, &names, &mut report);
            }
            // Drop the warnings, because without the cluster, admission has to guess the contract.
            ClusterState::Missing | ClusterState::Invalid => {}
            ClusterState::Usable => {
                report_admission_warnings(&admission, object, warnings, &mut report).await;
            }
        }
    }
    let secrets = load::readable_secrets(&objects, sources);
    machines::render(&mut objects, &secrets, &mut report);
    report_leaks(sources, &mut report);
    Ok(report)
}

/// Reports the readable secrets: as errors in a file that Git would commit, and otherwise as
/// warnings. Standard input is no such file, because it may come from `sops --decrypt`.
fn report_leaks(sources: &[Source], report: &mut Report) {
    for source in sources {
        let Some(leaks) = report.leaks.remove(&source.name) else {
            continue;
        };
        let path = source.path.as_deref();
        let is_committed = path.is_some_and(committed::would_be_committed);
        for leak in leaks {
            if is_committed {
                let text = format!(
                    "{}. Git would commit this file; to keep it out, add it to .gitignore, and run git rm --cached if Git tracks it",
                    leak.text
                );
                report.add(Severity::Error, &source.name, leak.line, text);
            } else {
                report.add(Severity::Warning, &source.name, leak.line, leak.text);
            }
        }
    }
}

/// Returns the severity of a finding that Talos will reject a patch or another object. The machines
/// have already accepted what an adoption has found on them, so an adopted patch gets a warning.
fn severity_of_rejection(object: &Object<'_>) -> Severity {
    let is_adopted = object.value()["metadata"]["labels"].get(ADOPTED).is_some();
    if is_adopted && object.kind() == "TalosConfigPatch" {
        Severity::Warning
    } else {
        Severity::Error
    }
}

/// Adds a note if a kustomization moves Ichor's objects out of `namespace`. It is not a warning,
/// because Ichor may run in the other namespace, and the user may only have omitted `-n`.
fn note_other_namespace(
    sources: &[Source],
    objects: &[Object<'_>],
    namespace: &str,
    report: &mut Report,
) {
    for source in sources {
        if let Some(other) = source.metadata.namespace.as_deref()
            && other != namespace
            && objects.iter().any(|object| object.file == source.name)
        {
            let text = format!(
                "a kustomization moves objects to namespace {other}, but Ichor reads only {namespace}; correct it, or name Ichor's namespace with -n"
            );
            report.add(Severity::Note, &source.name, 1, text);
            return;
        }
    }
}

/// Returns Ichor's objects in a file, and warns about its other documents.
fn find_objects<'a>(source: &'a Source, report: &mut Report) -> Vec<Object<'a>> {
    let file = source.name.as_str();
    let text = match &source.text {
        Ok(text) => text,
        Err(problem) if source.is_unlisted && problem.severity == Severity::Error => {
            return Vec::new();
        }
        Err(problem) => {
            report.add_problem(file, problem.clone());
            return Vec::new();
        }
    };
    if source.is_unlisted {
        if let Some(key) = skipped::find_secret(text) {
            report.add_problem(file, key);
        }
        if let Some(object) = skipped::find_object(text) {
            report.add(
                Severity::Note,
                file,
                object.line,
                format!("this file {UNLISTED}"),
            );
        }
        return Vec::new();
    }
    if let Some(key) = skipped::find_private_key(text) {
        report.add_problem(file, key);
    }
    // A parse failure is an error only in a file that mentions Ichor's API group, because a folder
    // may also contain templates and other files that are not valid YAML.
    let mentions_ichor = text.contains(GROUP);
    let mut objects = Vec::new();
    let mut has_known_secret = false;
    let mut has_leak = false;
    for document in document::read(text) {
        match document {
            Err(error) if mentions_ichor => {
                report.add(Severity::Error, file, error.line, error.why);
            }
            Err(error) if error.is_too_large => {}
            Err(error) => report.add(Severity::Warning, file, error.line, error.why),
            Ok(mut document) if skipped::is_checked(&document.value) => {
                source.metadata.set_on(&mut document.value);
                objects.push(Object {
                    file,
                    document,
                    has_errors: false,
                });
            }
            Ok(document) => {
                let unencrypted = skipped::find_unencrypted(&document);
                if unencrypted.is_some() {
                    has_known_secret = true;
                } else if let Some(why) = skipped::warning(&document.value) {
                    report.add(Severity::Warning, file, document.line(""), why);
                }
                if let Some(secret) = unencrypted.or_else(|| skipped::find_credential(&document)) {
                    has_leak |= secret.is_leak;
                    report.add_problem(file, secret);
                }
            }
        }
    }
    if (mentions_ichor || has_known_secret)
        && let Some(variable) = skipped::find_variable(text)
    {
        report.add(variable.severity, file, variable.line, variable.text);
    }
    if !has_leak && let Some(key) = skipped::find_encoded_key(text) {
        report.add_problem(file, key);
    }
    objects
}

/// Checks an object against its CRD and for fields that do not belong in Git, and sets its default
/// namespace. Returns the paths of the fields that violate the schema.
fn check_schema_and_git_fields(
    object: &mut Object<'_>,
    schemas: &mut Schemas,
    namespace: &str,
    report: &mut Report,
) -> Vec<String> {
    let version = format!("{GROUP}/{VERSION}");
    if object.value()["apiVersion"] != version {
        report.add_for_field(
            Severity::Error,
            object,
            "apiVersion",
            &format!("must be {version}"),
        );
    }
    let mistakes = schemas.check(&mut object.document.value);
    for mistake in &mistakes {
        report.add_for_field(Severity::Error, object, &mistake.path, &mistake.text);
    }
    let mut unfit = fields_unfit_for_git(object.value());
    if let Some(refusal) = annotations::refusal_of_file(object.value(), namespace) {
        unfit.retain(|(path, _)| *path != refusal.path);
        report.add_for_field(Severity::Error, object, &refusal.path, &refusal.text);
    }
    for (path, text) in unfit {
        report.add_for_field(Severity::Warning, object, &path, text);
    }
    if let Some(metadata) = object.document.value["metadata"].as_object_mut() {
        metadata.entry("namespace").or_insert(json!(namespace));
        metadata.remove("managedFields");
    }
    mistakes.into_iter().map(|mistake| mistake.path).collect()
}

/// Returns the path and a warning for each field that does harm if a GitOps tool applies it
/// repeatedly.
fn fields_unfit_for_git(object: &Value) -> Vec<(String, &'static str)> {
    let metadata = &object["metadata"];
    let mut found = Vec::new();
    if REQUEST_KINDS.iter().any(|kind| object["kind"] == *kind) {
        let text = "keep this request out of Git: once it is deleted, the next apply would create it again";
        found.push(("kind".to_owned(), text));
    }
    if metadata.get("resourceVersion").is_some() {
        let text = "remove it, or the file is rejected after the next change of the object";
        found.push(("metadata.resourceVersion".to_owned(), text));
    }
    let repeated = "keep it out of Git, because every apply would repeat it";
    let unprotected = "with it, deleting this file may delete the object while its machines run";
    for (key, text) in [
        (RETRY, repeated),
        (DISCOVER_NOW, repeated),
        (BACKUP_NOW, repeated),
        (ABANDON, unprotected),
    ] {
        if metadata["annotations"].get(key).is_some() {
            found.push((format!("metadata.annotations[{key}]"), text));
        }
    }
    found
}

/// Returns whether this is the first object with its kind and name, and reports an error if it is
/// not. `seen` records the file and line of each first object.
fn register_unique_name(
    object: &mut Object<'_>,
    seen: &mut HashMap<(String, String), String>,
    report: &mut Report,
) -> bool {
    let here = format!("{}:{}", object.file, object.document.line("metadata.name"));
    let key = (object.kind().to_owned(), object.name().to_owned());
    let earlier = if object.name().is_empty() {
        None
    } else {
        seen.get(&key)
    };
    let Some(first) = earlier else {
        seen.insert(key, here);
        return true;
    };
    let text = format!(
        "is also at {first}; rename one. If this is an overlay, check the output of kubectl kustomize instead"
    );
    report.add_for_field(Severity::Error, object, "metadata.name", &text);
    false
}

/// Runs admission on an object, and reports its errors. Errors about `invalid_paths` are
/// skipped, because the schema check has already reported those fields. Returns admission's
/// warnings if the object has passed both checks.
async fn run_admission(
    admission: &DryRun,
    object: &mut Object<'_>,
    invalid_paths: &[String],
    report: &mut Report,
) -> Option<Vec<Warning>> {
    let answer = admission
        .judge(&Value::Null, &mut object.document.value)
        .await;
    for Mistake { path, text } in answer.as_ref().err().into_iter().flatten() {
        let is_reported = invalid_paths
            .iter()
            .any(|field| field.starts_with(path) || path.starts_with(field));
        if !is_reported {
            report.add_for_field(Severity::Error, object, path, text);
        }
    }
    // The schema check has removed the invalid fields from the object. A warning about such an
    // object may not apply to what the file really says.
    if invalid_paths.is_empty() {
        answer.ok()
    } else {
        None
    }
}

/// Reports the warnings of admission about an object, each with the severity of its kind.
async fn report_admission_warnings(
    admission: &DryRun,
    object: &mut Object<'_>,
    warnings: Option<Vec<Warning>>,
    report: &mut Report,
) {
    let Some(mut warnings) = warnings else {
        return;
    };
    let refusals = refusals_if_not_adopted(admission, object.value().clone()).await;
    // The refusals describe the same problems as the `Excused` warnings, and list all of them.
    warnings.retain(|warning| warning.kind != WarningKind::Excused || refusals.is_empty());
    let default_path = if object.value()["spec"]["patch"].is_string() {
        "spec.patch"
    } else {
        ""
    };
    for warning in warnings {
        let severity = match warning.kind {
            WarningKind::Rejected => severity_of_rejection(object),
            WarningKind::Mistake | WarningKind::Excused | WarningKind::StillInvalid => {
                Severity::Warning
            }
            // These warnings are only notes, because a healthy cluster may have them and must still
            // pass `--strict`.
            WarningKind::Lasting | WarningKind::ApiAccess | WarningKind::Variable => Severity::Note,
            // This dry run has no Secrets, so `NoPatchSecret` means nothing. The other two kinds
            // repeat another finding.
            WarningKind::NoPatchSecret | WarningKind::AsBefore | WarningKind::BreaksOther => {
                continue;
            }
        };
        report.add_for_field(
            severity,
            object,
            warning.path.unwrap_or(default_path),
            &warning.text,
        );
    }
    for Mistake { path, text } in refusals {
        let text = format!("{text}. Admission refuses this if it is new since the adoption");
        report.add_for_field(Severity::Warning, object, &path, &text);
    }
}

/// Returns the errors that an adopted patch would get without its adoption label.
///
/// Admission tolerates problems that the machines already had when they were adopted, but rejects
/// an edit that adds such a problem. A file does not show which of the two is the case.
async fn refusals_if_not_adopted(admission: &DryRun, mut object: Value) -> Vec<Mistake> {
    let labels = object
        .pointer_mut("/metadata/labels")
        .and_then(Value::as_object_mut);
    let was_adopted = labels.and_then(|labels| labels.remove(ADOPTED)).is_some();
    if !was_adopted || object["kind"] != "TalosConfigPatch" {
        return Vec::new();
    }
    admission
        .create(&mut object)
        .await
        .err()
        .unwrap_or_default()
}

/// Reports that an object refers to a TalosCluster that the files lack. If the files contain no
/// cluster at all, this is only a warning, because the cluster may be defined elsewhere.
fn report_missing_cluster(object: &mut Object<'_>, clusters: &[String], report: &mut Report) {
    let (severity, text) = if clusters.is_empty() {
        (
            Severity::Warning,
            "no TalosCluster is in these files, so no machine is rendered; add its file".to_owned(),
        )
    } else {
        let names = ichor_core::common::text::listed(clusters);
        (
            Severity::Error,
            format!("no TalosCluster in these files has this name; they have {names}"),
        )
    };
    report.add_for_field(severity, object, "spec.clusterRef.name", &text);
}
