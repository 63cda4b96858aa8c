//! Loads Ichor's objects and their Secrets from files, for commands that work without an API
//! server.

use super::report::{Finding, Object, Report, Severity};
use super::{
    OBJECTS_MAX, REQUEST_KINDS, Source, check_schema_and_git_fields, document, find_objects,
    register_unique_name, skipped,
};
use crate::actions::api::bundle::merge_string_data;
use anyhow::{Result, ensure};
use ichor_core::common::schema::Schemas;
use ichor_core::common::text::hash;
use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of mistakes in one error.
const ERRORS_MAX: usize = 8;

/// The fields that name a Secret with keys or a patch.
const SECRET_NAME_POINTERS: [&str; 8] = [
    "/spec/secretRef/name",
    "/spec/secretsBundleRef/name",
    "/status/rotatedCAs/etcd/previousSecret",
    "/status/rotatedCAs/etcd/secret",
    "/status/rotatedCAs/kubernetes/previousSecret",
    "/status/rotatedCAs/kubernetes/secret",
    "/status/rotatedCAs/talos/previousSecret",
    "/status/rotatedCAs/talos/secret",
];

/// Returns the names of the Secrets in which an object keeps its keys or its patch.
pub fn secret_names(object: &Value) -> impl Iterator<Item = &str> {
    SECRET_NAME_POINTERS
        .iter()
        .filter_map(|pointer| object.pointer(pointer)?.as_str())
}

/// The objects that were loaded from files. The type does not implement `Debug`, because it may
/// contain Secrets.
#[derive(Default)]
pub struct Loaded {
    /// The objects and their Secrets.
    pub objects: Vec<Value>,
    /// The name of the file that has each SOPS-encrypted Secret, by the name of the Secret.
    pub encrypted: BTreeMap<String, String>,
    /// Messages about content that was not used, each with its file and line.
    pub warnings: Vec<String>,
    /// The objects that request a single action, such as TalosOperations.
    pub requests: Vec<Value>,
    /// The names of the files that may affect objects but that Ichor cannot interpret, by the hash
    /// of their text.
    pub opaque: BTreeMap<String, String>,
}

/// Loads Ichor's objects and the Secrets that they refer to. Each object must match the schema of
/// its CRD. The admission rules are not applied, because a cluster may have stored objects that
/// admission would reject today.
pub fn load(sources: &[Source], namespace: &str) -> Result<Loaded> {
    let mut loaded = load_objects(&mut Schemas::default(), sources, namespace)?;
    loaded.add_secrets(sources);
    Ok(loaded)
}

/// Loads Ichor's objects like [`load`], but not their Secrets.
pub fn load_objects(schemas: &mut Schemas, sources: &[Source], namespace: &str) -> Result<Loaded> {
    let mut read_report = Report::default();
    let mut schema_report = Report::default();
    let (requests, mut objects): (Vec<_>, Vec<_>) = sources
        .iter()
        .flat_map(|source| find_objects(source, &mut read_report))
        .partition(|object| REQUEST_KINDS.contains(&object.kind()));
    ensure!(
        objects.len() <= OBJECTS_MAX,
        "there are more than {OBJECTS_MAX} objects; name the folder of one cluster"
    );
    let mut seen = HashMap::new();
    let mut loaded = Loaded {
        requests: requests
            .into_iter()
            .map(|request| request.document.value)
            .collect(),
        ..Loaded::default()
    };
    for object in &mut objects {
        // Files that come from `kubectl get` have a status. The schema check removes the status, so
        // save it and put it back.
        let status = object.value().get("status").cloned();
        check_schema_and_git_fields(object, schemas, namespace, &mut schema_report);
        register_unique_name(object, &mut seen, &mut schema_report);
        let mut value = object.value().clone();
        if let Some(status) = status {
            value["status"] = status;
        }
        loaded.objects.push(value);
    }
    let errors: Vec<String> = read_report
        .findings
        .iter()
        .chain(&schema_report.findings)
        .filter(|finding| finding.severity == Severity::Error)
        .take(ERRORS_MAX)
        .map(|error| format!("{}:{}: {}", error.file, error.line, error.text))
        .collect();
    ensure!(errors.is_empty(), errors.join("\n"));
    let unread: Vec<_> = read_report
        .findings
        .iter()
        .filter(|finding| !skipped::is_about_secrecy(&finding.text))
        .collect();
    loaded.opaque = opaque_files(sources, &unread);
    loaded.warnings = unread
        .iter()
        .map(|finding| {
            format!(
                "{}:{} is not used: {}",
                finding.file, finding.line, finding.text
            )
        })
        .collect();
    loaded.warnings.extend(
        read_report
            .notes
            .iter()
            .map(|note| format!("{}:{}: {}", note.file, note.line, note.text)),
    );
    Ok(loaded)
}

/// Returns the value for [`Loaded::opaque`]: the listed files that an `unread` finding is about.
fn opaque_files(sources: &[Source], unread: &[&Finding]) -> BTreeMap<String, String> {
    let is_opaque = |name: &str| unread.iter().any(|finding| finding.file == name);
    sources
        .iter()
        .filter(|source| !source.is_unlisted && is_opaque(&source.name))
        .filter_map(|source| Some((hash(source.text.as_ref().ok()?), source.name.clone())))
        .collect()
}

/// Returns the Secrets in a file, and the objects that produce Secrets, such as ExternalSecrets.
pub fn secrets_in(source: &Source) -> impl Iterator<Item = Value> {
    source
        .text
        .iter()
        .filter(|text| text.contains("Secret"))
        .flat_map(|text| document::read(text).flatten())
        .map(|document| document.value)
        .filter(|value| {
            value["kind"]
                .as_str()
                .is_some_and(|kind| kind.ends_with("Secret"))
        })
        .map(without_line_breaks)
}

/// Removes line breaks from the base64 values of a Secret. Kustomize writes such line breaks, and
/// the API server ignores them.
fn without_line_breaks(mut secret: Value) -> Value {
    if let Some(Value::Object(data)) = secret.get_mut("data") {
        for value in data.values_mut() {
            if let Value::String(text) = value {
                text.retain(|character| character != '\n' && character != '\r');
            }
        }
    }
    secret
}

/// Returns the unencrypted Secrets in `sources` that the patches among `objects` refer to.
pub(super) fn readable_secrets(objects: &[Object<'_>], sources: &[Source]) -> Vec<Secret> {
    let patches = objects
        .iter()
        .map(Object::value)
        .filter(|object| object["spec"]["secretRef"].is_object());
    let mut loaded = Loaded {
        objects: patches.cloned().collect(),
        ..Loaded::default()
    };
    if !loaded.objects.is_empty() {
        loaded.add_secrets(sources);
    }
    // A Secret that cannot be decoded counts as missing. The report then says that its patch was
    // not checked.
    let mut secrets: Vec<Secret> = loaded
        .objects
        .into_iter()
        .filter(|object| object["kind"] == "Secret")
        .filter_map(|secret| serde_json::from_value(secret).ok())
        .collect();
    secrets.iter_mut().for_each(merge_string_data);
    secrets
}

impl Loaded {
    /// Adds the Secrets that the loaded objects refer to. A Secret that SOPS has encrypted is only
    /// recorded in `encrypted`.
    fn add_secrets(&mut self, sources: &[Source]) {
        let mut wanted = HashSet::new();
        for object in &self.objects {
            wanted.extend(secret_names(object).map(str::to_owned));
        }
        let namespaces: Vec<Value> = self
            .objects
            .iter()
            .map(|object| object["metadata"]["namespace"].clone())
            .collect();
        // Search unlisted files too, because in an emergency the keys may be in any file. Listed
        // files come first, because the first Secret with a name is used.
        let mut sources: Vec<&Source> = sources.iter().collect();
        sources.sort_by_key(|source| source.is_unlisted);
        for source in sources {
            for secret in secrets_in(source).filter(|value| value["kind"] == "Secret") {
                let name = secret["metadata"]["name"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                let namespace = &secret["metadata"]["namespace"];
                let is_in_namespace = namespace.is_null() || namespaces.contains(namespace);
                if !wanted.contains(&name) || !is_in_namespace {
                    continue;
                }
                if secret.get("sops").is_some() {
                    self.encrypted.insert(name, source.name.clone());
                } else {
                    self.objects.push(secret);
                }
            }
        }
    }
}
