//! Recognizes values that may be secret [never-show-secrets]. In doubt, a value is one.

use serde_json::Value;

/// Parts of the names of fields and arguments whose values are secret, in lower case and without punctuation.
const WORDS: [&str; 14] = [
    "accesskey",
    "apikey",
    "authkey",
    "clientidentity",
    "credential",
    "passphrase",
    "password",
    "presharedkey",
    "privatekey",
    "secret",
    "talosconfig",
    "talosenvironment",
    "token",
    "userdata",
];

/// Fields that are secret, or that contain free text.
const FIELDS: [&str; 15] = [
    "apiUrl",
    "args",
    "auth",
    "content",
    "contents",
    "env",
    "environment",
    "extraManifestHeaders",
    "headers",
    "kubeconfig",
    "manifest",
    "pod",
    "pods",
    "variables",
    "webhook",
];

/// Whether every text below a field with this name may be secret.
pub(super) fn is_field(name: &str) -> bool {
    FIELDS.contains(&name) || has_word(name)
}

/// Whether a preview hides the texts below a field, even from their author. Unlike [`is_field`], it includes short and misspelled names.
pub(crate) fn is_credential(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    is_field(name) || lower.contains("pass") || lower.ends_with("key") || lower.ends_with("keys")
}

/// Whether a value has a text that may be secret. `is_below` says that it is below a secret field.
pub(super) fn is_in(value: &Value, is_below: bool) -> bool {
    match value {
        Value::String(text) => is_below || is_text(text),
        Value::Number(_) => is_below,
        Value::Array(items) => items.iter().any(|it| is_in(it, is_below)),
        Value::Object(fields) => fields
            .iter()
            .any(|(name, it)| is_in(it, is_below || is_field(name))),
        Value::Null | Value::Bool(_) => false,
    }
}

/// A key, an argument such as `token=…`, or a URL with a user or a query.
pub(crate) fn is_text(text: &str) -> bool {
    text.contains("PRIVATE KEY")
        || (text.contains('=') && has_word(text))
        || (text.contains("://") && text.contains(['@', '?']))
}

fn has_word(text: &str) -> bool {
    let mut letters = text.to_ascii_lowercase();
    letters.retain(|it| it.is_ascii_alphanumeric());
    WORDS.iter().any(|word| letters.contains(word))
}
