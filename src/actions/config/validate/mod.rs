//! Checks files with objects of Ichor, without a cluster and without secrets: each object against its CRD, then by admission with all others
//! stored, and last the configuration of each machine.

mod disputes;
mod document;
mod files;
mod kustomization;
mod load;
mod machines;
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
pub use report::{Finding, Problem, Report, Severity};
pub use selection::Selection;
pub use single::check_object;

use anyhow::{Result, ensure};
use ichor_core::common::schema::{Mistake, Schemas};
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::setup::discovery::DISCOVER_NOW;
use ichor_crds::{ABANDON, ADOPTED, BACKUP_NOW, GROUP, RETRY, VERSION};
use ichor_webhook::{DryRun, Settings};
use report::Object;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};

/// Maximum number of objects, each of which is compared with all others.
const OBJECTS_MAX: usize = 5_000;
/// The kinds that ask for something once. Their admission depends on the state of machines.
const REQUESTS: [&str; 3] = ["MachineReclaim", "TalosAccessRequest", "TalosOperation"];

/// Checks the objects in the files.
pub async fn validate(sources: &[Source], settings: Settings) -> Result<Report> {
    let (mut report, mut schemas) = (Report::default(), Schemas::default());
    let mut objects = Vec::new();
    for source in sources {
        objects.extend(find_objects(source, &mut report));
        ensure!(
            objects.len() <= OBJECTS_MAX,
            "there are more than {OBJECTS_MAX} objects; check each cluster by itself"
        );
    }
    report.objects = objects.len();
    note_other_namespace(sources, &objects, &settings.namespace, &mut report);
    // A document that cannot be read may be a cluster.
    let is_complete = report.count(Severity::Error) == 0;
    let mut wrong_fields = Vec::new();
    let mut seen = HashMap::new();
    objects.retain_mut(|object| {
        let fields = check_alone(object, &mut schemas, &settings.namespace, &mut report);
        let is_declared =
            !REQUESTS.contains(&object.kind()) && is_first(object, &mut seen, &mut report);
        wrong_fields.extend(is_declared.then_some(fields));
        is_declared
    });
    let clusters = objects.iter().filter(|it| it.kind() == "TalosCluster");
    let clusters: BTreeMap<_, _> = clusters
        .map(|it| (it.name().to_owned(), it.has_errors))
        .collect();
    // An API server would not have stored the others.
    let stored = objects.iter().filter(|it| !it.has_errors);
    let admission = DryRun::new(settings, stored.map(Object::value));
    for (object, wrong) in objects.iter_mut().zip(wrong_fields) {
        let cluster = object.value()["spec"]["clusterRef"]["name"].as_str();
        let has_errors = cluster.map(|name| clusters.get(name).copied());
        let warnings = admit(&admission, object, &wrong, &mut report).await;
        match has_errors {
            // Without their cluster, warnings rest on a guessed contract.
            Some(Some(true)) => {}
            Some(None) if !is_complete => {}
            Some(None) => report_missing_cluster(
                object,
                clusters.keys().cloned().collect::<Vec<_>>().as_slice(),
                &mut report,
            ),
            _ => warn(&admission, object, warnings, &mut report).await,
        }
    }
    let secrets = load::readable_secrets(&objects, sources);
    machines::render(&mut objects, &secrets, &mut report);
    Ok(report)
}

/// This is no warning, because Ichor may run in that namespace, and the check may only lack `-n`.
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
            report.add(problem.severity, file, problem.line, &problem.text);
            return Vec::new();
        }
    };
    if source.is_unlisted {
        if let Some(key) = skipped::find_secret(text) {
            report.add(key.severity, file, key.line, key.text);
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
        report.add(key.severity, file, key.line, key.text);
    }
    // A folder may also have templates and other files that are not YAML.
    let is_own = text.contains(GROUP);
    let mut objects = Vec::new();
    let mut has_known_secret = false;
    for document in document::read(text) {
        match document {
            Err(it) if is_own => report.add(Severity::Error, file, it.line, it.why),
            Err(it) if it.is_too_large => {}
            Err(it) => report.add(Severity::Warning, file, it.line, it.why),
            Ok(mut document) if skipped::is_checked(&document.value) => {
                source.metadata.set_on(&mut document.value);
                objects.push(Object {
                    file,
                    document,
                    has_errors: false,
                });
            }
            Ok(document) => {
                if let Some(why) = skipped::warning(&document.value) {
                    report.add(Severity::Warning, file, document.line(""), why);
                    has_known_secret |= skipped::is_about_secrecy(why);
                }
            }
        }
    }
    if (is_own || has_known_secret)
        && let Some(variable) = skipped::find_variable(text)
    {
        report.add(variable.severity, file, variable.line, variable.text);
    }
    if !has_known_secret && let Some(key) = skipped::find_encoded_key(text) {
        report.add(key.severity, file, key.line, key.text);
    }
    objects
}

/// Applies the rules that need no other object. Returns the fields with errors.
fn check_alone(
    object: &mut Object<'_>,
    schemas: &mut Schemas,
    namespace: &str,
    report: &mut Report,
) -> Vec<String> {
    let version = format!("{GROUP}/{VERSION}");
    if object.value()["apiVersion"] != version {
        report.about(
            Severity::Error,
            object,
            "apiVersion",
            &format!("must be {version}"),
        );
    }
    let mistakes = schemas.check(&mut object.document.value);
    for mistake in &mistakes {
        report.about(Severity::Error, object, &mistake.path, &mistake.text);
    }
    for (path, text) in not_for_git(object.value()) {
        report.about(Severity::Warning, object, &path, text);
    }
    if let Some(metadata) = object.document.value["metadata"].as_object_mut() {
        metadata.entry("namespace").or_insert(json!(namespace));
        metadata.remove("managedFields");
    }
    mistakes.into_iter().map(|it| it.path).collect()
}

/// Returns the fields that have a bad effect if a tool applies them again and again.
fn not_for_git(object: &Value) -> Vec<(String, &'static str)> {
    let (metadata, mut found) = (&object["metadata"], Vec::new());
    if REQUESTS.iter().any(|kind| object["kind"] == *kind) {
        let text = "keep this request out of Git: once it is deleted, the next apply would carry it out again";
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

/// Reports an object with the name of an earlier one.
fn is_first(
    object: &mut Object<'_>,
    seen: &mut HashMap<(String, String), String>,
    report: &mut Report,
) -> bool {
    let here = format!("{}:{}", object.file, object.document.line("metadata.name"));
    let key = (object.kind().to_owned(), object.name().to_owned());
    let Some(first) = seen.get(&key).filter(|_| !object.name().is_empty()) else {
        seen.insert(key, here);
        return true;
    };
    let text = format!(
        "is also at {first}; rename one. If this is an overlay, check the output of kubectl kustomize instead"
    );
    report.about(Severity::Error, object, "metadata.name", &text);
    false
}

/// Reports the errors of admission, except for the fields in `wrong`, about which the schema has said enough. Returns the warnings of an admitted
/// object.
async fn admit(
    admission: &DryRun,
    object: &mut Object<'_>,
    wrong: &[String],
    report: &mut Report,
) -> Option<Vec<Warning>> {
    let answer = admission
        .judge(&Value::Null, &mut object.document.value)
        .await;
    for Mistake { path, text } in answer.as_ref().err().into_iter().flatten() {
        if !wrong
            .iter()
            .any(|it| it.starts_with(path) || path.starts_with(it))
        {
            report.about(Severity::Error, object, path, text);
        }
    }
    // The object has lost its wrong fields, so a warning may be about something that the file does not say.
    answer.ok().filter(|_| wrong.is_empty())
}

async fn warn(
    admission: &DryRun,
    object: &mut Object<'_>,
    warnings: Option<Vec<Warning>>,
    report: &mut Report,
) {
    let Some(mut warnings) = warnings else {
        return;
    };
    let refusals = if_edited(admission, object.value().clone()).await;
    // The refusals say the same, and are complete.
    warnings.retain(|warning| warning.kind != WarningKind::Excused || refusals.is_empty());
    let whole = if object.value()["spec"]["patch"].is_string() {
        "spec.patch"
    } else {
        ""
    };
    for warning in warnings {
        let severity = match warning.kind {
            WarningKind::Mistake | WarningKind::Excused | WarningKind::StillInvalid => {
                Severity::Warning
            }
            // A healthy cluster must pass `--strict`.
            WarningKind::Lasting | WarningKind::ApiAccess | WarningKind::Variable => Severity::Note,
            // Files have no Secrets, and the others repeat another finding.
            WarningKind::NoPatchSecret | WarningKind::AsBefore | WarningKind::BreaksOther => {
                continue;
            }
        };
        report.about(
            severity,
            object,
            warning.path.unwrap_or(whole),
            &warning.text,
        );
    }
    for Mistake { path, text } in refusals {
        let text = format!("{text}. Admission refuses this if it is new since the adoption");
        report.about(Severity::Warning, object, &path, &text);
    }
}

/// Admission excuses what machines ran when they were adopted, but not an edit that adds it. A file does not tell which it is.
async fn if_edited(admission: &DryRun, mut object: Value) -> Vec<Mistake> {
    let labels = object
        .pointer_mut("/metadata/labels")
        .and_then(Value::as_object_mut);
    if labels.and_then(|it| it.remove(ADOPTED)).is_none() || object["kind"] != "TalosConfigPatch" {
        return Vec::new();
    }
    admission
        .create(&mut object)
        .await
        .err()
        .unwrap_or_default()
}

/// Files without any cluster may be for one that is stored elsewhere.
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
    report.about(severity, object, "spec.clusterRef.name", &text);
}
