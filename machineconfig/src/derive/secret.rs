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
    is_field(name) || names_credential(name)
}

/// Whether a word is the name of a credential, or of a header that carries one.
pub(crate) fn names_credential(word: &str) -> bool {
    let lower = word.to_ascii_lowercase();
    let endings = [
        "auth",
        "authorization",
        "cookie",
        "key",
        "keys",
        "psk",
        "pw",
        "pwd",
    ];
    has_word(word) || lower.contains("pass") || endings.iter().any(|ending| lower.ends_with(ending))
}

/// Whether a preview hides a text, in any field. A preview may become a public comment, and nothing tells a token from another part of a path.
pub(crate) fn is_private(text: &str) -> bool {
    let mut paths = text
        .split("://")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('/')?.1));
    let mut names = text
        .split_inclusive('=')
        .filter_map(|part| part.strip_suffix('='));
    is_text(text)
        || text.to_ascii_lowercase().starts_with("basic ")
        || text
            .split_once('@')
            .is_some_and(|(user, host)| user.contains(':') && !host.starts_with("sha256:"))
        || names.any(|name| names_credential(name.trim_end()))
        || text
            .rsplit_once(": ")
            .is_some_and(|(before, _)| before.split([':', '"']).any(names_credential))
        || paths.any(|path| !["", "v2", "v2/"].contains(&path))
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

/// Removes the texts of the files that configure NFS or containerd, unless they look like credentials. Any other file may be a bare password.
pub(super) fn remove_plain_files(value: &mut Value) {
    let name = value["path"]
        .as_str()
        .or(value["name"].as_str())
        .unwrap_or_default();
    let is_known = name.ends_with("nfsmount.conf")
        || name.starts_with("/etc/cri/conf.d/")
        || value["kind"] == "CRICustomizationConfig";
    let is_plain = |text: &str| {
        !text.lines().any(is_private)
            && !text
                .split(|sign: char| !sign.is_alphanumeric())
                .any(names_credential)
    };
    if is_known && let Some(fields) = value.as_object_mut() {
        fields.retain(|field, text| {
            !(["content", "contents"].contains(&field.as_str())
                && text.as_str().is_some_and(is_plain))
        });
    }
    value
        .as_array_mut()
        .into_iter()
        .flatten()
        .for_each(remove_plain_files);
}

/// A key, an argument such as `token=…`, a bearer token, or a URL with a user or a query.
fn is_text(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    text.contains("PRIVATE KEY")
        || ["bearer ", "psk="].iter().any(|mark| lower.contains(mark))
        || (text.contains('=') && has_word(text))
        || (text.contains("://") && text.contains(['@', '?']))
}

fn has_word(text: &str) -> bool {
    let mut letters = text.to_ascii_lowercase();
    letters.retain(|it| it.is_ascii_alphanumeric());
    WORDS.iter().any(|word| letters.contains(word))
}
