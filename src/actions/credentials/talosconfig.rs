//! Adds a context to a talosconfig. As with `talosctl config merge`, the new context becomes the
//! current context.

use super::{ClientConfig, encode, usable_name};
use anyhow::ensure;
use jiff::Timestamp;
use serde_json::Value;

/// Adds the context of `config` to `document`, which is a talosconfig or is empty. Returns the name
/// of the context.
pub(super) fn add(
    config: &ClientConfig,
    endpoints: &[String],
    document: &mut Value,
    now: Timestamp,
) -> anyhow::Result<String> {
    let contexts = &document["contexts"];
    let is_empty = document.as_object().is_none_or(serde_json::Map::is_empty);
    let has_no_contexts = contexts.is_null() && document.get("context").is_some();
    ensure!(
        is_empty || has_no_contexts || contexts.is_object(),
        "it is not a talosconfig"
    );
    // Take a free name, or renew a context of this cluster if the user loses no access by that.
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
    if let Some(first) = endpoints.first()
        && context["nodes"].is_null()
    {
        context["nodes"] = [first.as_str()].into();
    }
    context["ca"] = encode(&config.ca);
    context["crt"] = encode(&config.signed.certificate);
    context["key"] = encode(config.key.pem());
    Ok(name)
}
