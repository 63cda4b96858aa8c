//! Finds the secrets that can be read in a document. Only the values decide: if its rule matches no field, SOPS adds its block, encrypts nothing,
//! and reports success.

use serde_json::Value;

pub(super) const NOT_ENCRYPTED: &str =
    "these secrets are not encrypted; do not commit them like this";

pub(super) const MISSED_BY_SOPS: &str = "these secrets are not encrypted, although SOPS has processed the file; decrypt it, make the rule in \
    .sops.yaml cover their fields, and encrypt it again. If it was pushed, the secrets have leaked";

/// The places of keys in the files that Ichor and talosctl write. `*` is any field or item.
const KEYS: &[&[&str]] = &[
    // A secrets bundle.
    &["certs", "os", "key"],
    &["certs", "etcd", "key"],
    &["certs", "k8s", "key"],
    &["certs", "k8saggregator", "key"],
    &["certs", "k8sserviceaccount", "key"],
    &["secrets", "aescbcencryptionsecret"],
    &["secrets", "bootstraptoken"],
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
    // Its documents since contract v1.14.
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

/// In the files of other programs, these fields may hold the name of a Secret.
const BESIDE_KEYS: &[&[&str]] = &[&["cluster", "secret"], &["cluster", "token"]];

const IN_A_SECRET: &[&[&str]] = &[&["data", "*"], &["stringData", "*"]];

/// Returns the warning about a document in which a secret can be read.
pub(super) fn warning(document: &Value) -> Option<&'static str> {
    let mut secrets = select(document, KEYS);
    if !secrets.is_empty() {
        secrets.extend(select(document, BESIDE_KEYS));
    }
    if document["kind"] == "Secret" || is_encrypted(&document["kind"]) {
        secrets.extend(select(document, IN_A_SECRET));
    }
    let text = match document.get("sops") {
        Some(_) => MISSED_BY_SOPS,
        None => NOT_ENCRYPTED,
    };
    secrets.into_iter().any(is_readable).then_some(text)
}

/// Whether SOPS has encrypted a value.
pub(super) fn is_encrypted(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.starts_with("ENC["))
}

/// SOPS leaves empty values as they are.
fn is_readable(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(_) | Value::Number(_) => true,
        Value::String(text) => !text.is_empty() && !is_encrypted(value),
        Value::Array(_) | Value::Object(_) => children(value, "*").into_iter().any(is_readable),
    }
}

fn select<'a>(document: &'a Value, paths: &[&[&str]]) -> Vec<&'a Value> {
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
    use crate::actions::validate::document;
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
