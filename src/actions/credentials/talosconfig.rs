//! Adds a context to a talosconfig. As with `talosctl config merge`, it becomes the current one.

use super::{ClientConfig, encode, usable_name};
use anyhow::ensure;
use jiff::Timestamp;
use serde_json::Value;

/// Adds the context to a mapping or an empty document, and returns its name.
pub(super) fn add(
    config: &ClientConfig,
    endpoints: &[String],
    document: &mut Value,
    now: Timestamp,
) -> anyhow::Result<String> {
    let contexts = &document["contexts"];
    let is_empty = document.as_object().is_none_or(serde_json::Map::is_empty);
    let has_none = contexts.is_null() && document.get("context").is_some();
    ensure!(
        is_empty || has_none || contexts.is_object(),
        "it is not a talosconfig"
    );
    let name = usable_name(&config.cluster, |name| {
        let old = contexts.get(name);
        old.is_none_or(|old| config.has_ca(&old["ca"]) && config.supersedes(&old["crt"], now))
    });
    document["context"] = name.as_str().into();
    // A renewed context keeps the other settings of the user, such as nodes and proxy-url.
    let context = &mut document["contexts"][&name];
    if !endpoints.is_empty() || context["endpoints"].is_null() {
        context["endpoints"] = endpoints.into();
    }
    // Without nodes, talosctl refuses even `talosctl version`.
    if let Some(first) = endpoints.first().filter(|_| context["nodes"].is_null()) {
        context["nodes"] = [first.as_str()].into();
    }
    context["ca"] = encode(&config.ca);
    context["crt"] = encode(&config.signed.certificate);
    context["key"] = encode(config.key.pem());
    Ok(name)
}
