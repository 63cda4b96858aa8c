//! Adds a context to a kubeconfig. As in a merge by kubectl, an existing current context stays
//! current, because the user reaches Ichor through it.

use super::{ADMIN, ClientConfig, encode, usable_name};
use anyhow::ensure;
use jiff::Timestamp;
use serde_json::{Value, json};

const CURRENT: &str = "current-context";
const CA: &str = "certificate-authority-data";
const CERTIFICATE: &str = "client-certificate-data";

/// Adds the context of `config` to `document`, which is a kubeconfig or is empty. Returns the name
/// of the context, and whether it is the current context.
///
/// `others` are the other files in `KUBECONFIG`. Their names are avoided, because a new entry would
/// hide an entry of the same name in those files.
pub(super) fn add(
    config: &ClientConfig,
    url: &str,
    document: &mut Value,
    others: &[Value],
    now: Timestamp,
) -> anyhow::Result<(String, bool)> {
    ensure!(is_kubeconfig(document), "it is not a kubeconfig");
    let own = std::slice::from_ref(&*document);
    let cluster = usable_name(&config.cluster, |name| match find(own, "cluster", name) {
        Some(old) => old["server"] == url && config.has_ca(&old[CA]),
        None => find(others, "cluster", name).is_none(),
    });
    let name = context_name(config, &cluster, own, others, now);
    let current = own
        .iter()
        .chain(others)
        .filter_map(|file| file[CURRENT].as_str())
        .find(|context| !context.is_empty());
    let is_current = current.is_none_or(|current| current == name);

    document["apiVersion"] = "v1".into();
    document["kind"] = "Config".into();
    if is_current {
        document[CURRENT] = name.as_str().into();
    }
    if find(std::slice::from_ref(document), "cluster", &cluster).is_none() {
        let fields = [("server", url.into()), (CA, encode(&config.ca))];
        set(document, "cluster", &cluster, fields);
    }
    let fields = [
        (CERTIFICATE, encode(&config.signed.certificate)),
        ("client-key-data", encode(config.key.pem())),
    ];
    set(document, "user", &name, fields);
    let fields = [("cluster", cluster.into()), ("user", name.as_str().into())];
    set(document, "context", &name, fields);
    Ok((name, is_current))
}

/// Chooses the name for both the context and its user. The name is either unused, or belongs to a
/// context for `cluster` that can be renewed without taking access away.
///
/// `own` holds the document that is edited, and `others` the other files in `KUBECONFIG`.
fn context_name(
    config: &ClientConfig,
    cluster: &str,
    own: &[Value],
    others: &[Value],
    now: Timestamp,
) -> String {
    usable_name(&format!("{ADMIN}@{}", config.cluster), |name| {
        // The new certificate would break a context that uses this user for another cluster.
        let is_for_this_cluster = own
            .iter()
            .chain(others)
            .flat_map(|file| list(file, "context"))
            .filter(|entry| entry["context"]["user"] == name)
            .all(|entry| entry["context"]["cluster"] == cluster);
        match (find(own, "context", name), find(own, "user", name)) {
            (Some(context), Some(user)) => {
                let is_pair = context["user"] == name && is_for_this_cluster;
                // kubectl rejects a user that has both a key file and an embedded key.
                let has_key_file = user["client-key"].is_string();
                is_pair && !has_key_file && config.supersedes(&user[CERTIFICATE], now)
            }
            (None, None) => {
                let would_hide =
                    find(others, "context", name).is_some() || find(others, "user", name).is_some();
                is_for_this_cluster && !would_hide
            }
            _ => false,
        }
    })
}

/// Whether a document is empty, or has the shape of a kubeconfig.
fn is_kubeconfig(document: &Value) -> bool {
    const FIELDS: [&str; 5] = ["kind", "clusters", "users", "contexts", CURRENT];
    let has_valid_entries = |kind: &str| {
        let is_entry =
            |entry: &Value| entry.is_object() && (entry[kind].is_object() || entry[kind].is_null());
        let entries = &document[format!("{kind}s")];
        entries.is_null()
            || entries
                .as_array()
                .is_some_and(|array| array.iter().all(is_entry))
    };
    let is_empty = document.as_object().is_none_or(serde_json::Map::is_empty);
    (is_empty || FIELDS.iter().any(|field| document.get(field).is_some()))
        && (document["kind"].is_null() || document["kind"] == "Config")
        && ["cluster", "user", "context"]
            .into_iter()
            .all(has_valid_entries)
}

/// Returns the clusters, users or contexts of a document.
fn list<'a>(document: &'a Value, kind: &str) -> &'a [Value] {
    let entries = document[format!("{kind}s")].as_array();
    entries.map_or(&[], Vec::as_slice)
}

/// Returns the fields of the first cluster, user or context with this name.
fn find<'a>(documents: &'a [Value], kind: &str, name: &str) -> Option<&'a Value> {
    documents
        .iter()
        .flat_map(|document| list(document, kind))
        .find(|entry| entry["name"] == name)
        .map(|entry| &entry[kind])
}

/// Sets fields of a cluster, user or context, and adds the entry if it is missing. The entry's
/// other fields stay, such as the namespace of a context.
fn set(document: &mut Value, kind: &str, name: &str, fields: [(&str, Value); 2]) {
    let mut entries = list(document, kind).to_vec();
    let existing = entries.iter().position(|entry| entry["name"] == name);
    let index = existing.unwrap_or_else(|| {
        entries.push(json!({"name": name}));
        entries.len() - 1
    });
    for (field, value) in fields {
        entries[index][kind][field] = value;
    }
    document[format!("{kind}s")] = entries.into();
}
