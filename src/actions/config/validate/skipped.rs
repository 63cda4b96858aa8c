//! Decides which documents are checked, and what to say about the other documents and files.

use super::document;
use super::report::{Problem, Severity};
use super::secrecy::{self, IN_ANNOTATION, MISSED_BY_SOPS, NOT_ENCRYPTED, is_encrypted};
use ichor_crds::GROUP;
use serde_json::Value;

const OPEN_KEY: &str = "this private key is not encrypted; keep it outside the repository";

/// Whether a warning says only that something is not encrypted.
pub(super) fn is_about_secrecy(warning: &str) -> bool {
    [NOT_ENCRYPTED, MISSED_BY_SOPS, IN_ANNOTATION, OPEN_KEY].contains(&warning)
}

/// Whether a document is an object of Ichor that can be checked.
pub(super) fn is_checked(value: &Value) -> bool {
    is_own(value) && value.get("sops").is_none()
}

/// Returns the warning about a document that is not checked.
pub(super) fn warning(value: &Value) -> Option<&'static str> {
    if let Some(text) = secrecy::warning(value) {
        return Some(text);
    }
    if value.get("sops").is_some() {
        // SOPS encrypts only values. A file that it treats as binary becomes one value.
        let is_opaque = value["kind"].is_null() && value["data"].is_string();
        let is_object =
            |it: &Value| is_own(it) || (is_encrypted(&it["apiVersion"]) && has_own_spec(it));
        return (is_opaque || contains(value, &is_object))
            .then_some("this object is encrypted, so it is not checked; encrypt only Secrets");
    }
    if contains(value, &|it| is_own(it) && it["spec"].is_object()) {
        return Some(if value.is_array() {
            "kubectl refuses objects in an array, and they are not checked; separate them with ---, or make them the items of a List"
        } else {
            "an object of Ichor is nested in this document, so it is not checked; make it a document, or check the rendered output"
        });
    }
    if value["apiVersion"].is_null() && has_own_spec(value) {
        return Some(
            "this object has no apiVersion, so it is not checked; add apiVersion and kind",
        );
    }
    let is_patch =
        value["kind"].is_null() && (value["machine"].is_object() || value["cluster"].is_object());
    is_patch.then_some(
        "this is a plain Talos patch, which has no effect and is not checked; make an object of it with ichor config patch --print",
    )
}

/// Finds a secret in a file that is not checked.
pub(super) fn find_secret(text: &str) -> Option<Problem> {
    let in_document = || {
        document::read(text).flatten().find_map(|document| {
            let warning = secrecy::warning(&document.value)?;
            Some(Problem::new(Severity::Warning, document.line(""), warning))
        })
    };
    find_private_key(text)
        .or_else(in_document)
        .or_else(|| find_encoded_key(text))
}

/// Finds a variable that Flux may replace. It may also belong to a script in a patch.
pub(super) fn find_variable(text: &str) -> Option<Problem> {
    let index = text
        .lines()
        .position(|line| line.contains("${") && !line.trim_start().starts_with('#'))?;
    let text = "a variable is read as it stands. If Flux replaces it, pipe kubectl kustomize FOLDER | flux envsubst to the command, with the path -";
    Some(Problem::new(Severity::Note, index + 1, text))
}

/// Finds a key in base64, wherever it is.
pub(super) fn find_encoded_key(text: &str) -> Option<Problem> {
    let line = secrecy::line_with_key(text)?;
    Some(Problem::new(Severity::Warning, line, NOT_ENCRYPTED))
}

/// Finds an identity of age, or a file of PEM with a private key.
pub(super) fn find_private_key(text: &str) -> Option<Problem> {
    let index = text.lines().position(|line| {
        let mut identities = line.split("AGE-SECRET-KEY-").skip(1);
        identities.any(|rest| rest.starts_with(|it: char| it.is_ascii_alphanumeric()))
            || (line.starts_with("-----BEGIN ")
                && line.contains("PRIVATE KEY")
                && !line.contains("ENCRYPTED"))
    })?;
    Some(Problem::new(Severity::Warning, index + 1, OPEN_KEY))
}

/// Finds an object of Ichor in a file that is not checked because of its name.
pub(super) fn find_object(text: &str) -> Option<Problem> {
    let index = text.lines().position(|line| {
        let is_version = line
            .trim_start_matches([' ', '\t', '{', '"'])
            .starts_with("apiVersion");
        is_version && line.contains(GROUP)
    })?;
    let text = "this file is not checked, because it is hidden, or its name does not end with .yaml, .yml or .json; rename it, or add it to the paths";
    Some(Problem::new(Severity::Warning, index + 1, text))
}

fn is_own(value: &Value) -> bool {
    let version = value["apiVersion"].as_str().unwrap_or_default();
    let group = version.split('/').next().filter(|it| it.contains('.'));
    // Other projects have kinds with the same names.
    match group {
        Some(group) => group
            .split('.')
            .any(|part| ["ichor", "maesh"].contains(&part)),
        None => value["kind"]
            .as_str()
            .is_some_and(|it| it.starts_with("Talos") || it == "MachineReclaim"),
    }
}

/// Whether the spec has a field by which one of Ichor's kinds names its cluster, its secrets or its machine.
fn has_own_spec(value: &Value) -> bool {
    let fields = ["clusterRef", "secretsBundleRef", "credentialSecretRef"];
    let spec = &value["spec"];
    fields.iter().any(|it| spec.get(it).is_some()) || spec["identity"].get("uuid").is_some()
}

/// Whether the value, or one inside it, passes the test. The parser has limited the depth.
fn contains(value: &Value, test: &impl Fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|it| contains(it, test)),
        Value::Object(fields) => test(value) || fields.values().any(|it| contains(it, test)),
        _ => false,
    }
}
