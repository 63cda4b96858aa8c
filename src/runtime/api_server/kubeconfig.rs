//! Reads and merges kubeconfigs by the rules of kubectl (`clientcmd` of client-go).
//!
//! kube is stricter than kubectl: it requires every entry to be complete, and treats an empty
//! string as a value. So kube gets only the entries that the selected context uses.

use crate::runtime::file;
use anyhow::{Context as _, anyhow};
use kube::config::Kubeconfig;
use serde_json::{Map, Value, json};
use serde_saphyr::DuplicateKeyPolicy;
use std::path::{Path, PathBuf};

/// The remedy for a missing kubeconfig.
pub(super) const CHOOSE: &str = "Choose a file with --kubeconfig FILE or in KUBECONFIG";
/// The fields that are booleans. All other scalar values are strings.
const BOOLEAN_FIELDS: [&str; 3] = [
    "insecure-skip-tls-verify",
    "disable-compression",
    "provideClusterInfo",
];
/// The fields that are paths. A relative path starts at the folder of its kubeconfig.
const PATH_FIELDS: [&str; 4] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "tokenFile",
];

/// The YAML documents of a list of kubeconfigs. If several documents define the same entry or the
/// current context, the first document wins.
pub(super) struct Kubeconfigs(Vec<Value>);

impl Kubeconfigs {
    /// Reads the files, and skips those that are missing. If all files are missing, the error names
    /// the first file.
    pub(super) fn read(files: &[PathBuf]) -> anyhow::Result<Self> {
        let mut documents = Vec::new();
        let all_missing = files.iter().all(|file| is_missing(file));
        for file in files.iter().filter(|file| all_missing || !is_missing(file)) {
            let name = file.display();
            let text = file::read(file).map_err(|cause| {
                anyhow!("the kubeconfig {name} cannot be read: {cause}. {CHOOSE}")
            })?;
            let parsed = parse(&text, file.parent().unwrap_or(file)).map_err(|place| {
                anyhow!("the kubeconfig {name} is not valid YAML, or not a kubeconfig{place}")
            })?;
            for mut document in parsed {
                note_origin(&mut document, file);
                documents.push(document);
            }
        }
        Ok(Self(documents))
    }

    /// Returns a kubeconfig that has only the named context, or the current context if no name is
    /// given. An error message is worded to follow the kubeconfig's name, as in "FILE has no
    /// context".
    pub(super) fn select(&self, context: Option<&str>) -> anyhow::Result<Kubeconfig> {
        let current = || {
            self.0
                .iter()
                .find_map(|document| document["current-context"].as_str())
        };
        let name = context
            .filter(|name| !name.is_empty())
            .or_else(current)
            .context("has no current context: choose one (kubectl config use-context NAME)")?;
        let context = self
            .entry("context", name)
            .with_context(|| format!("has no context \"{name}\""))?;
        let entry_of_context = |kind| self.entry(kind, context[kind].as_str().unwrap_or_default());
        let mut cluster = entry_of_context("cluster").unwrap_or_default();
        let server = cluster["server"]
            .as_str()
            .with_context(|| format!("has no cluster with a server for context \"{name}\""))?;
        let mut user = entry_of_context("user").unwrap_or_default();
        // Like kubectl, give a server without a scheme `https` only if there are TLS settings.
        if !server.contains("://") {
            let has = |entry: &Value, field: &str| {
                entry
                    .get(field)
                    .or(entry.get(format!("{field}-data")))
                    .is_some()
            };
            let has_tls = has(&cluster, "certificate-authority")
                || has(&user, "client-certificate")
                || cluster["insecure-skip-tls-verify"] == true;
            let scheme = if has_tls { "https" } else { "http" };
            cluster["server"] = format!("{scheme}://{server}").into();
        }
        // Without TLS, kubectl sends no credentials.
        if cluster["server"]
            .as_str()
            .is_some_and(|server| server.starts_with("http://"))
        {
            user = Value::Null;
        }
        let selected = json!({
            "current-context": name,
            "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": context["namespace"]}}],
            "clusters": [{"name": name, "cluster": cluster}],
            "users": [{"name": name, "user": user}],
        });
        // Name only the invalid field, because the error of the deserializer may quote a secret.
        serde_path_to_error::deserialize(selected).map_err(|error| {
            let path = error.path().to_string();
            let field = path
                .split_once("].")
                .map_or(path.as_str(), |(_, field)| field);
            anyhow!("has an invalid field {field} for context \"{name}\"")
        })
    }

    /// Returns the cluster, context or user with this name.
    pub(super) fn entry(&self, kind: &str, name: &str) -> Option<Value> {
        let found = self
            .0
            .iter()
            .filter_map(|document| document[format!("{kind}s")].as_array())
            .flatten()
            .find(|entry| entry["name"].as_str().unwrap_or_default() == name)?;
        Some(found[kind].clone())
    }
}

/// Adds the file and the user name to each user's OIDC settings, so that renewed tokens can be
/// written back. This is skipped if the kubeconfig is not a regular file, because a pipe cannot be
/// read again.
fn note_origin(kubeconfig: &mut Value, file: &Path) {
    let users = kubeconfig.get_mut("users").and_then(Value::as_array_mut);
    for user in users.into_iter().flatten() {
        let name = user["name"].as_str().unwrap_or_default().to_owned();
        if let Some(Value::Object(settings)) = user.pointer_mut("/user/auth-provider/config")
            && file.is_file()
        {
            settings.insert("origin-file".to_owned(), file.to_string_lossy().into());
            settings.insert("origin-user".to_owned(), name.into());
        }
    }
}

fn is_missing(file: &Path) -> bool {
    matches!(file.try_exists(), Ok(false))
}

/// Parses the YAML documents of a kubeconfig that is in `folder`. The error has only the line
/// number, because the parser's message quotes lines that may contain keys and tokens.
fn parse(text: &str, folder: &Path) -> Result<Vec<Value>, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    let parsed = serde_saphyr::from_multiple_with_options(text, options);
    let documents: Vec<Map<String, Value>> = parsed.map_err(|error| {
        let place = error.location().map(|at| format!(" (line {})", at.line()));
        place.unwrap_or_default()
    })?;
    Ok(documents
        .into_iter()
        .map(|document| normalize("", document.into(), folder))
        .collect())
}

/// Converts the value of a field, recursively, into the form that kube expects. Empty fields are
/// dropped, booleans are parsed, and relative paths are resolved against `folder`.
fn normalize(field: &str, value: Value, folder: &Path) -> Value {
    // An empty string counts as unset, except as the `value` of a plugin's environment variable.
    let is_set =
        |(field, value): &(String, Value)| !value.is_null() && (value != "" || field == "value");
    let text = match value {
        // Extensions are passed to a credential plugin unchanged. Only incomplete ones are dropped.
        Value::Array(items) if field == "extensions" => {
            let is_complete = |extension: &Value| {
                extension["name"].is_string() && extension.get("extension").is_some()
            };
            return items.into_iter().filter(is_complete).collect();
        }
        Value::Array(items) => {
            return items
                .into_iter()
                .map(|element| normalize("", element, folder))
                .collect();
        }
        Value::Object(fields) => {
            return fields
                .into_iter()
                .filter(is_set)
                .map(|(name, value)| (name.clone(), normalize(&name, value, folder)))
                .collect();
        }
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    };
    if BOOLEAN_FIELDS.contains(&field) {
        match text.to_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => true.into(),
            "false" | "no" | "n" | "off" => false.into(),
            _ => text.into(),
        }
    } else if PATH_FIELDS.contains(&field) || (field == "command" && text.contains('/')) {
        folder.join(text).to_string_lossy().into()
    } else if field.ends_with("-data") || field == "token" {
        text.split_whitespace().collect::<String>().into()
    } else {
        text.into()
    }
}

#[cfg(test)]
#[path = "kubeconfig_tests.rs"]
mod tests;
