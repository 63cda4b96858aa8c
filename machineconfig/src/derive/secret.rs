//! Recognizes values that may be secret [never-show-secrets]. In doubt, a value is one.

use crate::schema::MAIN;
use serde_json::Value;
use std::fmt;

/// Why a setting may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Secrecy {
    /// It has a value in the field with this name, which is for credentials or free text.
    Field(String),
    /// One of its texts looks like a credential.
    Text,
}

impl fmt::Display for Secrecy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) => write!(f, "the field {name} may have a credential"),
            Self::Text => f.write_str("a value looks like a credential"),
        }
    }
}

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
fn is_field(name: &str) -> bool {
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

/// Finds a text that may be secret. `field` is the outermost secret field around the value.
pub(super) fn find(value: &Value, field: Option<&str>) -> Option<Secrecy> {
    match (value, field) {
        (Value::String(_) | Value::Number(_), Some(name)) => Some(Secrecy::Field(name.to_owned())),
        (Value::String(text), None) => is_text(text).then_some(Secrecy::Text),
        (Value::Array(items), _) => items.iter().find_map(|item| find(item, field)),
        (Value::Object(fields), _) => fields
            .iter()
            .find_map(|(name, inner)| find(inner, field.or(is_field(name).then_some(name)))),
        (Value::Number(_), None) | (Value::Null | Value::Bool(_), _) => None,
    }
}

/// Removes the `args` of the scheduler's plugins from a document, unless they look like credentials. All other `args` are command lines.
pub(super) fn remove_plain_arguments(kind: &str, document: &mut Value) {
    let pointer = match kind {
        MAIN => "/cluster/scheduler/config/profiles",
        "KubeSchedulerConfig" => "/config/profiles",
        _ => return,
    };
    let profiles = document.pointer_mut(pointer).and_then(Value::as_array_mut);
    let plugins = profiles
        .into_iter()
        .flatten()
        .filter_map(|profile| profile.get_mut("pluginConfig")?.as_array_mut());
    for plugin in plugins.flatten().filter_map(Value::as_object_mut) {
        plugin.retain(|name, value| !(name == "args" && value.is_object() && is_plain(value)));
    }
}

/// Whether no name and no text in a value suggests a credential. The keys of labels are no credentials.
fn is_plain(value: &Value) -> bool {
    match value {
        Value::String(text) => is_plain_text(text),
        Value::Array(items) => items.iter().all(is_plain),
        Value::Object(fields) => fields.iter().all(|(name, inner)| {
            let is_label = ["matchLabelKeys", "topologyKey"].contains(&name.as_str())
                || (name == "key" && fields.contains_key("operator"));
            (is_label || !is_credential(name)) && is_plain(inner)
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) => true,
    }
}

fn is_plain_text(text: &str) -> bool {
    let mut words = text.split(|sign: char| !sign.is_alphanumeric());
    !text.lines().any(is_private) && !words.any(names_credential)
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
    if is_known && let Some(fields) = value.as_object_mut() {
        fields.retain(|field, text| {
            !(["content", "contents"].contains(&field.as_str())
                && text.as_str().is_some_and(is_plain_text))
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
