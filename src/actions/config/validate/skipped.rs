//! Decides which documents the validation checks, and finds the warnings about the documents and
//! files that it skips.

use super::document::{self, Document};
use super::report::{Problem, Severity};
use super::secrecy::{self, IN_ANNOTATION, MISSED_BY_SOPS, NOT_ENCRYPTED, is_encrypted};
use ichor_core::config::credential::{Credential, has_private_key};
use ichor_crds::GROUP;
use serde_json::Value;

const UNENCRYPTED_KEY: &str = "this private key is not encrypted; keep it outside the repository";

/// Whether a warning says only that something is not encrypted.
pub(super) fn is_about_secrecy(warning: &str) -> bool {
    [NOT_ENCRYPTED, MISSED_BY_SOPS, IN_ANNOTATION].contains(&warning)
}

/// Whether a document is an object of Ichor that can be checked.
pub(super) fn is_checked(value: &Value) -> bool {
    is_ichor_object(value) && value.get("sops").is_none()
}

/// Returns why a document without a secret is not checked, or `None` if it needs no warning.
pub(super) fn warning(value: &Value) -> Option<&'static str> {
    if value.get("sops").is_some() {
        // SOPS leaves field names readable, so an encrypted object can be recognized by its fields.
        // The exception is a file that SOPS treats as binary, which becomes a single `data` value.
        let is_opaque = value["kind"].is_null() && value["data"].is_string();
        let is_object = |nested: &Value| {
            is_ichor_object(nested)
                || (is_encrypted(&nested["apiVersion"]) && has_ichor_spec(nested))
        };
        return (is_opaque || any_map_matches(value, &is_object))
            .then_some("this object is encrypted, so it is not checked; encrypt only Secrets");
    }
    if any_map_matches(value, &|nested| {
        is_ichor_object(nested) && nested["spec"].is_object()
    }) {
        return Some(if value.is_array() {
            "kubectl refuses objects in an array, and they are not checked; separate them with ---, or make them the items of a List"
        } else {
            "an object of Ichor is nested in this document, so it is not checked; make it a document, or check the rendered output"
        });
    }
    if value["apiVersion"].is_null() && has_ichor_spec(value) {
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

/// Finds a secret in a file that is not checked. A certain secret is preferred to a possible one.
pub(super) fn find_secret(text: &str) -> Option<Problem> {
    let in_documents = document::read(text)
        .flatten()
        .filter_map(|document| find_unencrypted(&document).or_else(|| find_credential(&document)));
    find_private_key(text)
        .into_iter()
        .chain(in_documents)
        .chain(find_encoded_key(text))
        .min_by_key(|problem| !problem.is_leak)
}

/// Finds the unencrypted values of a Secret, or of a file with the keys of a cluster.
pub(super) fn find_unencrypted(document: &Document) -> Option<Problem> {
    let warning = secrecy::warning(&document.value)?;
    Some(Problem {
        is_leak: secrecy::is_certain(&document.value),
        ..Problem::new(Severity::Warning, document.line(""), warning)
    })
}

/// Finds a credential in a plain Talos patch, or in the free text of one of Ichor's objects.
pub(super) fn find_credential(document: &Document) -> Option<Problem> {
    let value = &document.value;
    if secrecy::is_talos_patch(value) {
        let found = Credential::first_in_document(value)?;
        let text = format!(
            "this patch has {found}; encrypt the file with SOPS, or keep it out of Git. If it was pushed, change the credential"
        );
        return Some(Problem::leak(document.line(""), text));
    }
    if !is_ichor_object(value) {
        return None;
    }
    let (path, found) = Credential::first_in_object(value)?;
    let remedy = if path == "spec.patch" {
        "move the patch into an encrypted Secret, and name that in spec.secretRef"
    } else {
        "replace it with a reference to a Secret, or with a ${VARIABLE}"
    };
    let text = format!(
        "{} {}: {path}: has {found}; {remedy}. If it was pushed, change the credential",
        value["kind"].as_str().unwrap_or_default(),
        value["metadata"]["name"].as_str().unwrap_or_default()
    );
    Some(Problem::leak(document.line(path), text))
}

/// Returns a note about the first `${…}` outside a comment. Flux may substitute such a variable,
/// but it may also belong to a script in a patch.
pub(super) fn find_variable(text: &str) -> Option<Problem> {
    let index = text
        .lines()
        .position(|line| line.contains("${") && !line.trim_start().starts_with('#'))?;
    let text = "a variable is read as it stands. If Flux replaces it, pipe kubectl kustomize FOLDER | flux envsubst to the command, with the path -";
    Some(Problem::new(Severity::Note, index + 1, text))
}

/// Finds a base64-encoded private key or secrets bundle anywhere in a text.
pub(super) fn find_encoded_key(text: &str) -> Option<Problem> {
    let line = secrecy::line_with_key(text)?;
    Some(Problem::leak(line, NOT_ENCRYPTED))
}

/// Finds an age identity, or an unencrypted private key in PEM format.
pub(super) fn find_private_key(text: &str) -> Option<Problem> {
    let index = text.lines().position(has_private_key)?;
    Some(Problem::leak(index + 1, UNENCRYPTED_KEY))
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

/// Whether a document is meant as an object of Ichor, even if its `apiVersion` is misspelled.
fn is_ichor_object(value: &Value) -> bool {
    let version = value["apiVersion"].as_str().unwrap_or_default();
    let group = version
        .split('/')
        .next()
        .filter(|group| group.contains('.'));
    // The kind decides only if the document names no API group, because other projects have kinds
    // with the same names.
    match group {
        Some(group) => group
            .split('.')
            .any(|part| ["ichor", "maesh"].contains(&part)),
        None => value["kind"]
            .as_str()
            .is_some_and(|kind| kind.starts_with("Talos") || kind == "MachineReclaim"),
    }
}

/// Whether the spec has a field that is typical of Ichor's kinds: a reference to a cluster or to
/// secrets, or the UUID of a machine.
fn has_ichor_spec(value: &Value) -> bool {
    let fields = ["clusterRef", "secretsBundleRef", "credentialSecretRef"];
    let spec = &value["spec"];
    fields.iter().any(|field| spec.get(field).is_some()) || spec["identity"].get("uuid").is_some()
}

/// Whether any map in a value passes the test, including the value itself. The parser's depth limit
/// bounds the recursion.
fn any_map_matches(value: &Value, test: &impl Fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|child| any_map_matches(child, test)),
        Value::Object(fields) => {
            test(value) || fields.values().any(|child| any_map_matches(child, test))
        }
        _ => false,
    }
}
