//! Recognizes values that may be secret [never-show-secrets]. In case of doubt, a value counts as
//! secret.

use crate::talos::schema::MAIN;
use serde_json::Value;
use std::fmt;

/// Why a setting may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Secrecy {
    /// The setting has a value in the named field, which is meant for credentials or free text.
    Field(String),
    /// A string in the setting looks like a credential.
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

/// Words that mark a field or an argument as secret if its name contains them. They are in lower
/// case and without punctuation.
const SECRET_WORDS: [&str; 14] = [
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
const SECRET_FIELDS: [&str; 15] = [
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
fn is_secret_field(name: &str) -> bool {
    SECRET_FIELDS.contains(&name) || has_secret_word(name)
}

/// Whether a preview hides the values below a field, even from their author. Unlike
/// [`is_secret_field`], this also matches short and misspelled names, such as `pw`.
pub(crate) fn is_hidden_in_preview(name: &str) -> bool {
    is_secret_field(name) || names_credential(name)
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
    has_secret_word(word)
        || lower.contains("pass")
        || endings.iter().any(|ending| lower.ends_with(ending))
}

/// Whether a preview hides a text, whatever field it is in.
///
/// This is stricter than [`looks_like_credential`], because a preview may be posted as a public
/// comment. It even hides most URLs with a path, because a token looks like any other part of a
/// path.
pub(crate) fn is_private(text: &str) -> bool {
    looks_like_credential(text)
        || text.to_ascii_lowercase().starts_with("basic ")
        || has_user_and_password(text)
        || has_credential_argument(text)
        || has_credential_key(text)
        || has_url_with_path(text)
}

/// Matches `user:password@host`, but not an image such as `name:tag@sha256:…`.
fn has_user_and_password(text: &str) -> bool {
    text.split_once('@')
        .is_some_and(|(user, host)| user.contains(':') && !host.starts_with("sha256:"))
}

/// Matches `NAME=value` if the name suggests a credential.
fn has_credential_argument(text: &str) -> bool {
    text.split_inclusive('=')
        .filter_map(|part| part.strip_suffix('='))
        .any(|name| names_credential(name.trim_end()))
}

/// Matches `NAME: value`, as in a header or in JSON, if the name suggests a credential.
fn has_credential_key(text: &str) -> bool {
    text.rsplit_once(": ")
        .is_some_and(|(before, _)| before.split([':', '"']).any(names_credential))
}

/// Matches a URL with a path, except for the path `/v2` of a container registry.
fn has_url_with_path(text: &str) -> bool {
    text.split("://")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('/')?.1))
        .any(|path| !["", "v2", "v2/"].contains(&path))
}

/// Returns why a value may be secret, or `None` if nothing in it is. `field` is the name of the
/// outermost secret field that contains the value.
pub(super) fn find_secrecy(value: &Value, field: Option<&str>) -> Option<Secrecy> {
    match (value, field) {
        (Value::String(_) | Value::Number(_), Some(name)) => Some(Secrecy::Field(name.to_owned())),
        (Value::String(text), None) => looks_like_credential(text).then_some(Secrecy::Text),
        (Value::Array(elements), _) => elements
            .iter()
            .find_map(|element| find_secrecy(element, field)),
        (Value::Object(fields), _) => fields.iter().find_map(|(name, inner)| {
            find_secrecy(inner, field.or(is_secret_field(name).then_some(name)))
        }),
        (Value::Number(_), None) | (Value::Null | Value::Bool(_), _) => None,
    }
}

/// Removes the `args` of the scheduler's plugins from a document, so that they do not count as
/// secret. They are kept if they look like credentials. All other fields named `args` are command
/// lines, which always count as secret.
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
        plugin.retain(|name, value| !(name == "args" && value.is_object() && is_harmless(value)));
    }
}

/// Whether no key and no string in a value suggests a credential. Fields that refer to label keys,
/// such as `topologyKey`, are harmless although their names end in "key".
fn is_harmless(value: &Value) -> bool {
    match value {
        Value::String(text) => is_harmless_text(text),
        Value::Array(items) => items.iter().all(is_harmless),
        Value::Object(fields) => fields.iter().all(|(name, inner)| {
            let is_label = ["matchLabelKeys", "topologyKey"].contains(&name.as_str())
                || (name == "key" && fields.contains_key("operator"));
            (is_label || !is_hidden_in_preview(name)) && is_harmless(inner)
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) => true,
    }
}

fn is_harmless_text(text: &str) -> bool {
    let mut words = text.split(|letter: char| !letter.is_alphanumeric());
    !text.lines().any(is_private) && !words.any(names_credential)
}

/// Removes the content of files that configure NFS or containerd, so that it does not count as
/// secret. Content that looks like a credential is kept. So is the content of any other file, which
/// could be a bare password.
pub(super) fn remove_plain_files(value: &mut Value) {
    let name = value["path"]
        .as_str()
        .or(value["name"].as_str())
        .unwrap_or_default();
    let configures_nfs_or_containerd = name.ends_with("nfsmount.conf")
        || name.starts_with("/etc/cri/conf.d/")
        || value["kind"] == "CRICustomizationConfig";
    if configures_nfs_or_containerd && let Some(fields) = value.as_object_mut() {
        fields.retain(|field, text| {
            let is_harmless_content = ["content", "contents"].contains(&field.as_str())
                && text.as_str().is_some_and(is_harmless_text);
            !is_harmless_content
        });
    }
    value
        .as_array_mut()
        .into_iter()
        .flatten()
        .for_each(remove_plain_files);
}

/// Whether a text has a private key, an argument such as `token=…`, a bearer token, or a URL with a
/// user or a query.
fn looks_like_credential(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    text.contains("PRIVATE KEY")
        || ["bearer ", "psk="].iter().any(|mark| lower.contains(mark))
        || (text.contains('=') && has_secret_word(text))
        || (text.contains("://") && text.contains(['@', '?']))
}

fn has_secret_word(text: &str) -> bool {
    let mut letters = text.to_ascii_lowercase();
    letters.retain(|letter| letter.is_ascii_alphanumeric());
    SECRET_WORDS.iter().any(|word| letters.contains(word))
}
