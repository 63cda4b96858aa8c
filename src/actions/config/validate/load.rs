//! Reads the objects of Ichor in files, and the Secrets that they name, for commands that work without an API server.

use super::report::{Finding, Object, Report, Severity};
use super::{
    OBJECTS_MAX, REQUESTS, Source, check_alone, document, find_objects, is_first, skipped,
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
const SECRET_NAMES: [&str; 6] = [
    "/spec/secretRef/name",
    "/spec/secretsBundleRef/name",
    "/status/rotatedCAs/kubernetes/previousSecret",
    "/status/rotatedCAs/kubernetes/secret",
    "/status/rotatedCAs/talos/previousSecret",
    "/status/rotatedCAs/talos/secret",
];

/// Returns the names of the Secrets with the keys or the patch of an object.
pub fn secret_names(object: &Value) -> impl Iterator<Item = &str> {
    SECRET_NAMES
        .iter()
        .filter_map(|it| object.pointer(it)?.as_str())
}

/// The content of files. There is no `Debug`.
#[derive(Default)]
pub struct Loaded {
    /// The objects and their Secrets.
    pub objects: Vec<Value>,
    /// The files of the Secrets that SOPS has encrypted, by the names of those.
    pub encrypted: BTreeMap<String, String>,
    /// What is not read, with the file and the line.
    pub warnings: Vec<String>,
    /// The objects that ask for one action.
    pub requests: Vec<Value>,
    /// The files that may change objects, but are not understood, by the hashes of their texts.
    pub opaque: BTreeMap<String, String>,
}

/// Reads the files. Each object must fit its CRD. Admission is not asked, because it may have stored what it would refuse today.
pub fn load(sources: &[Source], namespace: &str) -> Result<Loaded> {
    let mut loaded = load_objects(&mut Schemas::default(), sources, namespace)?;
    loaded.add_secrets(sources);
    Ok(loaded)
}

/// Does the same without the Secrets.
pub fn load_objects(schemas: &mut Schemas, sources: &[Source], namespace: &str) -> Result<Loaded> {
    let (mut found, mut checked) = (Report::default(), Report::default());
    let all = sources.iter().flat_map(|it| find_objects(it, &mut found));
    let (requests, mut objects): (Vec<_>, Vec<_>) =
        all.partition(|it| REQUESTS.contains(&it.kind()));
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
        // The output of kubectl has statuses, which the check removes.
        let status = object.value().get("status").cloned();
        check_alone(object, schemas, namespace, &mut checked);
        is_first(object, &mut seen, &mut checked);
        let mut value = object.value().clone();
        if let Some(status) = status {
            value["status"] = status;
        }
        loaded.objects.push(value);
    }
    let findings = found.findings.iter().chain(&checked.findings);
    let errors = findings.filter(|finding| finding.severity == Severity::Error);
    let errors: Vec<String> = errors
        .take(ERRORS_MAX)
        .map(|error| format!("{}:{}: {}", error.file, error.line, error.text))
        .collect();
    ensure!(errors.is_empty(), errors.join("\n"));
    let unread = found
        .findings
        .iter()
        .filter(|it| !skipped::is_about_secrecy(&it.text));
    loaded.opaque = opaque(sources, &unread.clone().collect::<Vec<_>>());
    loaded.warnings = unread
        .map(|it| format!("{}:{} is not used: {}", it.file, it.line, it.text))
        .collect();
    loaded.warnings.extend(
        found
            .notes
            .iter()
            .map(|note| format!("{}:{}: {}", note.file, note.line, note.text)),
    );
    Ok(loaded)
}

fn opaque(sources: &[Source], unread: &[&Finding]) -> BTreeMap<String, String> {
    let is_opaque = |name: &str| unread.iter().any(|finding| finding.file == name);
    let files = sources
        .iter()
        .filter(|source| !source.is_unlisted && is_opaque(&source.name));
    files
        .filter_map(|source| Some((hash(source.text.as_ref().ok()?), source.name.clone())))
        .collect()
}

/// Returns the Secrets in a file, and the objects from which Secrets are made, such as an `ExternalSecret`.
pub fn secrets_in(source: &Source) -> impl Iterator<Item = Value> {
    let texts = source.text.iter().filter(|text| text.contains("Secret"));
    let values = texts
        .flat_map(|text| document::read(text).flatten())
        .map(|document| document.value);
    let secrets = values.filter(|value| {
        value["kind"]
            .as_str()
            .is_some_and(|kind| kind.ends_with("Secret"))
    });
    secrets.map(without_line_breaks)
}

/// The API server ignores line breaks in base64, and kustomize writes them.
fn without_line_breaks(mut secret: Value) -> Value {
    if let Some(Value::Object(data)) = secret.get_mut("data") {
        for value in data.values_mut() {
            if let Value::String(text) = value {
                text.retain(|sign| sign != '\n' && sign != '\r');
            }
        }
    }
    secret
}

/// Returns the decrypted Secrets of patches.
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
    // A Secret that cannot be decoded counts as missing, and the report says that its patch was not checked.
    let found = loaded
        .objects
        .into_iter()
        .filter(|object| object["kind"] == "Secret");
    let mut secrets: Vec<Secret> = found
        .filter_map(|secret| serde_json::from_value(secret).ok())
        .collect();
    secrets.iter_mut().for_each(merge_string_data);
    secrets
}

impl Loaded {
    fn add_secrets(&mut self, sources: &[Source]) {
        let mut wanted = HashSet::new();
        for object in &self.objects {
            wanted.extend(secret_names(object).map(str::to_owned));
        }
        let namespaces: Vec<Value> = self
            .objects
            .iter()
            .map(|it| it["metadata"]["namespace"].clone())
            .collect();
        // In an emergency, the keys may be in any file. The first Secret with a name is used.
        let mut sources: Vec<&Source> = sources.iter().collect();
        sources.sort_by_key(|source| source.is_unlisted);
        for source in sources {
            for secret in secrets_in(source).filter(|it| it["kind"] == "Secret") {
                let name = secret["metadata"]["name"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                let namespace = &secret["metadata"]["namespace"];
                if !wanted.contains(&name)
                    || !(namespace.is_null() || namespaces.contains(namespace))
                {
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
