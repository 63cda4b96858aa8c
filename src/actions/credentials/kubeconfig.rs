//! Adds a context to a kubeconfig. As in a merge by kubectl, an existing current context stays
//! current, because the user reaches Ichor through it.

use super::{ADMIN, ClientConfig, encode, usable_name};
use anyhow::ensure;
use jiff::Timestamp;
use serde_json::{Value, json};

const CURRENT_CONTEXT_FIELD: &str = "current-context";
const CA_FIELD: &str = "certificate-authority-data";
const CERTIFICATE_FIELD: &str = "client-certificate-data";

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
    let edited = std::slice::from_ref(&*document);
    let cluster = usable_name(&config.cluster, |name| {
        match find_entry(edited, "cluster", name) {
            Some(old) => old["server"] == url && config.has_ca(&old[CA_FIELD]),
            None => find_entry(others, "cluster", name).is_none(),
        }
    });
    let name = context_name(config, &cluster, edited, others, now);
    let current = edited
        .iter()
        .chain(others)
        .filter_map(|file| file[CURRENT_CONTEXT_FIELD].as_str())
        .find(|context| !context.is_empty());
    let is_current = current.is_none_or(|current| current == name);

    document["apiVersion"] = "v1".into();
    document["kind"] = "Config".into();
    if is_current {
        document[CURRENT_CONTEXT_FIELD] = name.as_str().into();
    }
    if find_entry(std::slice::from_ref(document), "cluster", &cluster).is_none() {
        let fields = [("server", url.into()), (CA_FIELD, encode(&config.ca))];
        set_entry(document, "cluster", &cluster, fields);
    }
    let fields = [
        (CERTIFICATE_FIELD, encode(&config.signed.certificate)),
        ("client-key-data", encode(config.key.pem())),
    ];
    set_entry(document, "user", &name, fields);
    let fields = [("cluster", cluster.into()), ("user", name.as_str().into())];
    set_entry(document, "context", &name, fields);
    Ok((name, is_current))
}

/// Chooses the name for both the context and its user. The name is either unused, or belongs to a
/// context for `cluster` that can be renewed without taking access away.
///
/// `edited` holds only the document that is edited. `others` holds the other files in `KUBECONFIG`.
fn context_name(
    config: &ClientConfig,
    cluster: &str,
    edited: &[Value],
    others: &[Value],
    now: Timestamp,
) -> String {
    usable_name(&format!("{ADMIN}@{}", config.cluster), |name| {
        // The new certificate would break a context that uses this user for another cluster.
        let is_for_this_cluster = edited
            .iter()
            .chain(others)
            .flat_map(|file| entries_of_kind(file, "context"))
            .filter(|entry| entry["context"]["user"] == name)
            .all(|entry| entry["context"]["cluster"] == cluster);
        match (
            find_entry(edited, "context", name),
            find_entry(edited, "user", name),
        ) {
            (Some(context), Some(user)) => {
                let is_pair = context["user"] == name && is_for_this_cluster;
                // kubectl rejects a user that has both a key file and an embedded key.
                let has_key_file = user["client-key"].is_string();
                is_pair && !has_key_file && config.supersedes(&user[CERTIFICATE_FIELD], now)
            }
            (None, None) => {
                let would_hide = find_entry(others, "context", name).is_some()
                    || find_entry(others, "user", name).is_some();
                is_for_this_cluster && !would_hide
            }
            _ => false,
        }
    })
}

/// Whether a document is empty, or has the shape of a kubeconfig.
fn is_kubeconfig(document: &Value) -> bool {
    const FIELDS: [&str; 5] = [
        "kind",
        "clusters",
        "users",
        "contexts",
        CURRENT_CONTEXT_FIELD,
    ];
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
fn entries_of_kind<'a>(document: &'a Value, kind: &str) -> &'a [Value] {
    let entries = document[format!("{kind}s")].as_array();
    entries.map_or(&[], Vec::as_slice)
}

/// Returns the fields of the first cluster, user or context with this name.
fn find_entry<'a>(documents: &'a [Value], kind: &str, name: &str) -> Option<&'a Value> {
    documents
        .iter()
        .flat_map(|document| entries_of_kind(document, kind))
        .find(|entry| entry["name"] == name)
        .map(|entry| &entry[kind])
}

/// Sets fields of a cluster, user or context, and adds the entry if it is missing. The entry's
/// other fields stay, such as the namespace of a context.
fn set_entry(document: &mut Value, kind: &str, name: &str, fields: [(&str, Value); 2]) {
    let mut entries = entries_of_kind(document, kind).to_vec();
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
