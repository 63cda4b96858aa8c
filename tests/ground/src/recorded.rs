//! Configurations that Talos has generated (`machineconfig/tests/golden`), with the keys, the name and the endpoint of another cluster.

use crate::paths::workspace;
use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

const RECORDED_NAME: &str = "clusterName: demo";
const RECORDED_ENDPOINT: &str = "https://10.5.0.2:6443";
const RECORDED_HOST: &str = "10.5.0.2";

/// Returns what `talosctl gen config` writes for a contract and a role. `bundle` is the YAML of the secrets.
pub(crate) fn config(
    bundle: &str,
    cluster: &str,
    endpoint: &str,
    (contract, role): (&str, &str),
) -> Result<String> {
    let read = |name: &str| {
        let path = workspace().join(format!("machineconfig/tests/golden/{contract}/{name}"));
        std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))
    };
    let mut text = read(&format!("{role}-default.yaml"))?;
    let recorded: Value = serde_saphyr::from_str(&read("secrets.yaml")?)?;
    replace_secrets(&mut text, &recorded, &serde_saphyr::from_str(bundle)?)?;
    let url: http::Uri = endpoint.parse()?;
    Ok(text
        .replace(RECORDED_NAME, &format!("clusterName: {cluster}"))
        .replace(RECORDED_ENDPOINT, endpoint)
        .replace(RECORDED_HOST, url.host().context("an endpoint has a host")?))
}

/// Replaces each text in `recorded` with the one at the same place in `own`.
fn replace_secrets(text: &mut String, recorded: &Value, own: &Value) -> Result<()> {
    if let Some(secret) = recorded.as_str() {
        let own = own.as_str().context("the bundle lacks a secret")?;
        *text = text.replace(secret, own);
        // From contract v1.14 on, documents have PEM in an indented block.
        let decoded = |it: &str| String::from_utf8(BASE64_STANDARD.decode(it).ok()?).ok();
        if let Some((old, new)) = decoded(secret).zip(decoded(own)) {
            for indent in (2..=16).map(|it| format!("\n{}", " ".repeat(it))) {
                let [old, new] = [&old, &new].map(|it| it.trim_end().replace('\n', &indent));
                *text = text.replace(&old, &new);
            }
        }
    }
    for (key, inner) in recorded.as_object().into_iter().flatten() {
        replace_secrets(text, inner, &own[key])?;
    }
    Ok(())
}
