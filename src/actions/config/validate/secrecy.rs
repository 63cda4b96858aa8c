//! Finds unencrypted secrets in a document.
//!
//! The values themselves are checked, because a `sops` block proves nothing. If its rule matches no
//! field, SOPS adds the block, encrypts nothing, and reports success.

use ichor_core::config::credential::{Credential, has_encoded_key, is_placeholder};
use serde_json::Value;

pub(super) const NOT_ENCRYPTED: &str =
    "these secrets are not encrypted; do not commit them like this";

pub(super) const MISSED_BY_SOPS: &str = "these secrets are not encrypted, although SOPS has processed the file; decrypt it, make the rule in \
    .sops.yaml cover their fields, and encrypt it again. If it was pushed, the secrets have leaked";

pub(super) const IN_ANNOTATION: &str = "the annotation last-applied-configuration has a copy of this Secret that is not encrypted; remove it with sops edit";

/// The paths of the keys in the files that Ichor and talosctl write. `*` matches any field or list
/// item.
const KEY_PATHS: &[&[&str]] = &[
    // A secrets bundle.
    &["certs", "os", "key"],
    &["certs", "etcd", "key"],
    &["certs", "k8s", "key"],
    &["certs", "k8saggregator", "key"],
    &["certs", "k8sserviceaccount", "key"],
    &["secrets", "aescbcencryptionsecret"],
    &["secrets", "bootstraptoken"],
    &["secrets", "encryptionconfig"],
    &["secrets", "secretboxencryptionsecret"],
    &["trustdinfo", "token"],
    // A machine configuration.
    &["machine", "token"],
    &["machine", "ca", "key"],
    &["cluster", "aescbcEncryptionSecret"],
    &["cluster", "aggregatorCA", "key"],
    &["cluster", "ca", "key"],
    &["cluster", "etcd", "ca", "key"],
    &["cluster", "secretboxEncryptionSecret"],
    &["cluster", "serviceAccount", "key"],
    // The separate documents of a machine configuration, since contract v1.14.
    &["issuingCA", "key"],
    &["issuer", "privateKey"],
    &["clusterSecret"],
    &[
        "config",
        "resources",
        "*",
        "providers",
        "*",
        "*",
        "keys",
        "*",
        "secret",
    ],
    // A talosconfig, and a kubeconfig.
    &["contexts", "*", "key"],
    &["users", "*", "user", "client-key-data"],
    &["users", "*", "user", "token"],
];

/// The paths that count as secret only in a document that also has one of [`KEY_PATHS`]. In the
/// files of other programs, these fields may just hold the name of a Secret.
const AMBIGUOUS_KEY_PATHS: &[&[&str]] = &[&["cluster", "secret"], &["cluster", "token"]];

const SECRET_DATA_PATHS: &[&[&str]] = &[&["data", "*"], &["stringData", "*"]];

/// `kubectl apply` copies the whole object into this annotation.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Returns the number of the first line with a base64-encoded key. This also finds keys outside the
/// known paths, for example in a comment.
pub(super) fn line_with_key(text: &str) -> Option<usize> {
    text.lines()
        .position(has_encoded_key)
        .map(|index| index + 1)
}

/// Returns a warning if a document contains an unencrypted secret.
pub(super) fn warning(document: &Value) -> Option<&'static str> {
    let mut secrets = values_at(document, KEY_PATHS);
    if !secrets.is_empty() {
        secrets.extend(values_at(document, AMBIGUOUS_KEY_PATHS));
    }
    // If SOPS has encrypted the kind, the document may be a Secret.
    let is_secret = document["kind"] == "Secret" || is_encrypted(&document["kind"]);
    if is_secret {
        secrets.extend(values_at(document, SECRET_DATA_PATHS));
    }
    let has_plaintext_secret = secrets.into_iter().any(has_plaintext);
    if document.get("sops").is_none() {
        return has_plaintext_secret.then_some(NOT_ENCRYPTED);
    }
    if has_plaintext_secret || is_patch_missed_by_sops(document) {
        return Some(MISSED_BY_SOPS);
    }
    let copy = &document["metadata"]["annotations"][LAST_APPLIED];
    (is_secret && has_plaintext(copy)).then_some(IN_ANNOTATION)
}

/// Whether a document with a [`warning`] certainly has a secret. Its readable values may also be
/// variables, or the public parts of a Secret.
pub(super) fn is_certain(document: &Value) -> bool {
    let has_key = values_at(document, KEY_PATHS)
        .into_iter()
        .filter_map(Value::as_str)
        .any(|key| !is_placeholder(key));
    has_key || Credential::first_in_document(document).is_some()
}

/// Whether a document is a plain Talos patch: a part of a configuration, or a JSON patch for one.
pub(super) fn is_talos_patch(document: &Value) -> bool {
    let is_operation = |item: &Value| {
        let path = item["path"].as_str().unwrap_or_default();
        path.starts_with("/machine") || path.starts_with("/cluster")
    };
    document["apiVersion"] == "v1alpha1"
        || document["machine"].is_object()
        || document["cluster"].is_object()
        || document
            .as_array()
            .is_some_and(|items| items.iter().any(is_operation))
}

/// Whether a document is a Talos patch in which SOPS has encrypted nothing. A patch may have a
/// password in any field, so the known paths are not enough to check it.
fn is_patch_missed_by_sops(document: &Value) -> bool {
    let fields = document.as_object().into_iter().flatten();
    let settings: Vec<_> = fields
        .filter(|(name, _)| !["apiVersion", "kind", "sops"].contains(&name.as_str()))
        .map(|(_, value)| value)
        .collect();
    is_talos_patch(document)
        && settings.iter().copied().any(has_plaintext)
        && !settings.into_iter().any(has_encrypted)
}

fn has_encrypted(value: &Value) -> bool {
    is_encrypted(value) || children(value, "*").into_iter().any(has_encrypted)
}

/// Whether SOPS has encrypted a value.
pub(super) fn is_encrypted(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.starts_with("ENC["))
}

/// Whether a value contains anything unencrypted. Empty values do not count, because SOPS never
/// encrypts them.
fn has_plaintext(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(_) | Value::Number(_) => true,
        Value::String(text) => !text.is_empty() && !is_encrypted(value),
        Value::Array(_) | Value::Object(_) => children(value, "*").into_iter().any(has_plaintext),
    }
}

/// Returns the values that a document has at any of these paths.
fn values_at<'a>(document: &'a Value, paths: &[&[&str]]) -> Vec<&'a Value> {
    let mut selected = Vec::new();
    for path in paths {
        let mut values = vec![document];
        for name in *path {
            values = values
                .into_iter()
                .flat_map(|parent| children(parent, name))
                .collect();
        }
        selected.extend(values);
    }
    selected
}

/// Returns the field `name` of a value, or all its fields or list items if `name` is `*`.
fn children<'a>(parent: &'a Value, name: &str) -> Vec<&'a Value> {
    match (parent, name) {
        (Value::Array(items), "*") => items.iter().collect(),
        (Value::Object(fields), "*") => fields.values().collect(),
        (_, field) => parent.get(field).into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::config::validate::document;
    use serde_json::json;

    const CIPHER: &str = "ENC[AES256_GCM,data:YQ==,iv:Yg==,tag:Yw==,type:str]";

    /// Returns a JSON pointer to each text that is not empty.
    fn texts(value: &Value, pointer: &str) -> Vec<String> {
        let below =
            |name: &str, child| texts(child, &format!("{pointer}/{}", name.replace('/', "~1")));
        match value {
            Value::Object(fields) => fields
                .iter()
                .flat_map(|(name, child)| below(name, child))
                .collect(),
            Value::Array(items) => items
                .iter()
                .enumerate()
                .flat_map(|(index, child)| below(&index.to_string(), child))
                .collect(),
            Value::String(text) if !text.is_empty() => vec![pointer.to_owned()],
            _ => Vec::new(),
        }
    }

    #[test]
    fn each_key_that_talos_generates_is_found_if_it_alone_is_readable() {
        let golden =
            std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("machineconfig/tests/golden");
        for contract in ichor_machineconfig::CONTRACTS {
            for file in ["secrets.yaml", "controlplane-default.yaml"] {
                let text = std::fs::read_to_string(golden.join(contract).join(file))
                    .expect("a golden file");
                let first_key = text.lines().position(|line| line.contains(" key: "));
                assert_eq!(line_with_key(&text), first_key.map(|index| index + 1));
                let mut keys = 0;
                for plain in document::read(&text).flatten() {
                    let pointers = texts(&plain.value, "");
                    let mut encrypted = plain.value;
                    for pointer in &pointers {
                        *encrypted.pointer_mut(pointer).expect("a text") = json!(CIPHER);
                    }
                    encrypted["sops"] = json!({"mac": CIPHER});
                    assert_eq!(warning(&encrypted), None, "{contract} {file}");
                    let is_key = |pointer: &&String| {
                        ["key", "secret", "token"]
                            .iter()
                            .any(|end| pointer.to_lowercase().ends_with(end))
                    };
                    for pointer in pointers.iter().filter(is_key) {
                        let mut leaking = encrypted.clone();
                        *leaking.pointer_mut(pointer).expect("a text") = json!("hunter2");
                        assert_eq!(
                            warning(&leaking),
                            Some(MISSED_BY_SOPS),
                            "{contract} {file} {pointer}"
                        );
                        keys += 1;
                    }
                }
                assert_eq!(keys, 9, "{contract} {file}");
            }
        }
    }

    #[test]
    fn the_values_of_a_secret_decide() {
        for (case, document, expected) in [
            (
                "from kubectl get",
                json!({"kind": "Secret", "metadata": {"annotations": {LAST_APPLIED: "{}"}}, "sops": {}}),
                Some(IN_ANNOTATION),
            ),
            (
                "a missed patch",
                json!({"apiVersion": "v1alpha1", "password": "x", "sops": {"mac": CIPHER}}),
                Some(MISSED_BY_SOPS),
            ),
            (
                "a patch with one password",
                json!({"machine": {"env": {"A": "x", "B": CIPHER}}, "sops": {}}),
                None,
            ),
            (
                "a document without settings",
                json!({"apiVersion": "v1alpha1", "kind": "KubeProxyConfig", "sops": {}}),
                None,
            ),
            (
                "encrypted",
                json!({"kind": "Secret", "data": {"a": CIPHER, "empty": ""}, "sops": {}}),
                None,
            ),
            (
                "added later",
                json!({"kind": "Secret", "data": {"a": CIPHER}, "stringData": {"b": "x"}, "sops": {}}),
                Some(MISSED_BY_SOPS),
            ),
            (
                "the wrong fields",
                json!({"kind": CIPHER, "data": {"a": "x"}, "sops": {}}),
                Some(MISSED_BY_SOPS),
            ),
            (
                "a number",
                json!({"kind": "Secret", "stringData": {"pin": 1234}}),
                Some(NOT_ENCRYPTED),
            ),
            (
                "a bundle without |",
                json!({"kind": "Secret", "stringData": {"bundle": {"a": "x"}}}),
                Some(NOT_ENCRYPTED),
            ),
            (
                "a ConfigMap",
                json!({"kind": "ConfigMap", "data": {"a": "x"}}),
                None,
            ),
            (
                "values of a chart",
                json!({"cluster": {"secret": "name"}}),
                None,
            ),
        ] {
            assert_eq!(warning(&document), expected, "{case}");
        }
    }
}
