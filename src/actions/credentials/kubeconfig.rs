//! Adds a context to a kubeconfig. As in a merge by kubectl, the current context stays: it is the one with which the user reaches Ichor.

use super::{ADMIN, ClientConfig, encode, usable_name};
use anyhow::ensure;
use jiff::Timestamp;
use serde_json::{Value, json};

const CURRENT: &str = "current-context";
const CA: &str = "certificate-authority-data";
const CERTIFICATE: &str = "client-certificate-data";

/// Adds the context to a mapping or an empty document. Returns its name, and whether it is the current one. `others` are the other files in
/// `KUBECONFIG`, whose entries a new one with the same name would hide.
pub(super) fn add(
    config: &ClientConfig,
    url: &str,
    document: &mut Value,
    others: &[Value],
    now: Timestamp,
) -> anyhow::Result<(String, bool)> {
    ensure!(is_kubeconfig(document), "it is not a kubeconfig");
    let own = std::slice::from_ref(&*document);
    let elsewhere = |kind, name: &str| find(others, kind, name).is_some();
    let cluster = usable_name(&config.cluster, |name| {
        let is_same = |old: &Value| old["server"] == url && config.has_ca(&old[CA]);
        find(own, "cluster", name).map_or(!elsewhere("cluster", name), is_same)
    });
    // The user and the context have the same name.
    let name = usable_name(&format!("{ADMIN}@{}", config.cluster), |name| {
        let users = own.iter().chain(others).flat_map(|it| list(it, "context"));
        let mut users = users.filter(|it| it["context"]["user"] == name);
        let is_for_this_cluster = users.all(|it| it["context"]["cluster"] == cluster);
        match (find(own, "context", name), find(own, "user", name)) {
            (Some(context), Some(user)) => {
                let is_pair = context["user"] == name && is_for_this_cluster;
                // kubectl refuses a user with two keys.
                let has_key_file = user["client-key"].is_string();
                is_pair && !has_key_file && config.supersedes(&user[CERTIFICATE], now)
            }
            (None, None) => {
                let is_hiding = elsewhere("context", name) || elsewhere("user", name);
                is_for_this_cluster && !is_hiding
            }
            _ => false,
        }
    });
    let mut current = own.iter().chain(others).map(|it| it[CURRENT].as_str());
    let current = current.find_map(|it| it.filter(|it| !it.is_empty()));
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

fn is_kubeconfig(document: &Value) -> bool {
    const FIELDS: [&str; 5] = ["kind", "clusters", "users", "contexts", CURRENT];
    let has_entries = |kind: &str| {
        let is_entry = |it: &Value| it.is_object() && (it[kind].is_object() || it[kind].is_null());
        let entries = &document[format!("{kind}s")];
        entries.is_null() || entries.as_array().is_some_and(|it| it.iter().all(is_entry))
    };
    let is_empty = document.as_object().is_none_or(serde_json::Map::is_empty);
    (is_empty || FIELDS.iter().any(|field| document.get(field).is_some()))
        && (document["kind"].is_null() || document["kind"] == "Config")
        && ["cluster", "user", "context"].into_iter().all(has_entries)
}

/// Returns the clusters, users or contexts of a document.
fn list<'a>(document: &'a Value, kind: &str) -> &'a [Value] {
    let entries = document[format!("{kind}s")].as_array();
    entries.map_or(&[], Vec::as_slice)
}

fn find<'a>(documents: &'a [Value], kind: &str, name: &str) -> Option<&'a Value> {
    let mut entries = documents.iter().flat_map(|it| list(it, kind));
    entries.find(|it| it["name"] == name).map(|it| &it[kind])
}

/// Sets fields of an entry, which is added if it is missing. Its other fields stay, such as the namespace of a context.
fn set(document: &mut Value, kind: &str, name: &str, fields: [(&str, Value); 2]) {
    let mut entries = list(document, kind).to_vec();
    let index = entries.iter().position(|it| it["name"] == name);
    let index = index.unwrap_or_else(|| {
        entries.push(json!({"name": name}));
        entries.len() - 1
    });
    for (field, value) in fields {
        entries[index][kind][field] = value;
    }
    document[format!("{kind}s")] = entries.into();
}
