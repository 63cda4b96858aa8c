//! Reads and merges kubeconfigs by the rules of kubectl (`clientcmd` of client-go). The client library is stricter: it requires every entry
//! to be complete, and takes an empty text for a value. So it gets only the entries that are used.

use crate::runtime::file;
use anyhow::{Context as _, anyhow};
use kube::config::Kubeconfig;
use serde_json::{Map, Value, json};
use serde_saphyr::DuplicateKeyPolicy;
use std::path::{Path, PathBuf};

/// The remedy for a missing kubeconfig.
pub(super) const CHOOSE: &str = "Choose a file with --kubeconfig FILE or in KUBECONFIG";
/// The fields that are booleans. All other values are texts.
const FLAGS: [&str; 3] = [
    "insecure-skip-tls-verify",
    "disable-compression",
    "provideClusterInfo",
];
/// The fields that are paths, relative to their file.
const PATHS: [&str; 4] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "tokenFile",
];

/// The documents of a list of kubeconfigs. The first one that has an entry or a current context wins.
pub(super) struct Kubeconfigs(Vec<Value>);

impl Kubeconfigs {
    /// Reads the files. Missing ones are skipped, but if all are missing, the error names the first one.
    pub(super) fn read(files: &[PathBuf]) -> anyhow::Result<Self> {
        let mut documents = Vec::new();
        let has_one = !files.iter().all(|file| is_missing(file));
        for file in files.iter().filter(|file| !(has_one && is_missing(file))) {
            let name = file.display();
            let text = file::read(file).map_err(|cause| {
                anyhow!("the kubeconfig {name} cannot be read: {cause}. {CHOOSE}")
            })?;
            let parsed = parse(&text, file.parent().unwrap_or(file));
            let parsed = parsed.map_err(|place| {
                anyhow!("the kubeconfig {name} is not valid YAML, or not a kubeconfig{place}")
            });
            for mut document in parsed? {
                note_origin(&mut document, file);
                documents.push(document);
            }
        }
        Ok(Self(documents))
    }

    /// Returns a kubeconfig with only the named context, or the current one. The text of an error follows the name of the kubeconfig.
    pub(super) fn select(&self, context: Option<&str>) -> anyhow::Result<Kubeconfig> {
        let current = || self.0.iter().find_map(|it| it["current-context"].as_str());
        let name = context.filter(|name| !name.is_empty()).or_else(current);
        let name =
            name.context("has no current context: choose one (kubectl config use-context NAME)")?;
        let context = self.entry("context", name);
        let context = context.with_context(|| format!("has no context \"{name}\""))?;
        let named = |kind| self.entry(kind, context[kind].as_str().unwrap_or_default());
        let mut cluster = named("cluster").unwrap_or_default();
        let server = cluster["server"].as_str();
        let server = server
            .with_context(|| format!("has no cluster with a server for context \"{name}\""))?;
        let mut user = named("user").unwrap_or_default();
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
            .is_some_and(|it| it.starts_with("http://"))
        {
            user = Value::Null;
        }
        let selected = json!({
            "current-context": name,
            "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": context["namespace"]}}],
            "clusters": [{"name": name, "cluster": cluster}],
            "users": [{"name": name, "user": user}],
        });
        // The cause may quote a secret.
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
        let lists = self
            .0
            .iter()
            .filter_map(|it| it[format!("{kind}s")].as_array());
        let mut entries = lists.flatten();
        let found = entries.find(|it| it["name"].as_str().unwrap_or_default() == name)?;
        Some(found[kind].clone())
    }
}

/// Notes in the OIDC settings of a kubeconfig where they are stored. A pipe cannot be read again.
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

/// Parses the documents of a file in `folder`. The error is only the place, because the parser quotes lines with keys and tokens.
fn parse(text: &str, folder: &Path) -> Result<Vec<Value>, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    let documents = serde_saphyr::from_multiple_with_options(text, options);
    let documents: Vec<Map<String, Value>> = documents.map_err(|error| {
        let place = error.location().map(|at| format!(" (line {})", at.line()));
        place.unwrap_or_default()
    })?;
    let documents = documents.into_iter();
    Ok(documents.map(|it| tidy("", it.into(), folder)).collect())
}

/// Converts the value of a field into the form that the client library expects.
fn tidy(field: &str, value: Value, folder: &Path) -> Value {
    // An empty variable of a plugin is still set.
    let is_set =
        |(field, value): &(String, Value)| !value.is_null() && (value != "" || field == "value");
    let text = match value {
        // A plugin gets these as they are.
        Value::Array(items) if field == "extensions" => {
            let is_whole = |it: &Value| it["name"].is_string() && it.get("extension").is_some();
            return items.into_iter().filter(is_whole).collect();
        }
        Value::Array(items) => return items.into_iter().map(|it| tidy("", it, folder)).collect(),
        Value::Object(fields) => {
            let fields = fields.into_iter().filter(is_set);
            return fields
                .map(|(name, it)| (name.clone(), tidy(&name, it, folder)))
                .collect();
        }
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    };
    if FLAGS.contains(&field) {
        match text.to_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => true.into(),
            "false" | "no" | "n" | "off" => false.into(),
            _ => text.into(),
        }
    } else if PATHS.contains(&field) || field == "command" && text.contains('/') {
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
