//! The kubeconfig of an administrator, as `MachineService.Kubeconfig` returns it.

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

use crate::node::Node;
use crate::pki::{Algorithm, Authority, ClientOptions, LeafOptions};

/// Returns a compressed tar archive with the file `kubeconfig`.
pub(super) fn archive(node: &Node) -> Result<Vec<u8>> {
    let text = kubeconfig(node)?;
    let mut header = tar::Header::new_ustar();
    header.set_size(text.len().try_into()?);
    header.set_mode(0o600);
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    archive.append_data(&mut header, "kubeconfig", text.as_bytes())?;
    Ok(archive.into_inner()?.finish()?)
}

fn kubeconfig(node: &Node) -> Result<String> {
    let config = node.read(|state| state.config.clone());
    let config = config.context("the machine has no configuration")?;
    // The fleet knows only the CAs of its own clusters.
    let ca = match node.shared.kubernetes_ca(&config) {
        Some(ca) => ca,
        None => Authority::new(Algorithm::Ed25519, Some("kubernetes"))?,
    };
    let options = ClientOptions::with_roles(&["system:masters"]);
    let leaf = ca.sign(&LeafOptions {
        common_name: Some("admin".to_owned()),
        organizations: options.organizations,
        dns_names: Vec::new(),
        addresses: Vec::new(),
        usages: options.usages,
        not_before: options.not_before,
        not_after: options.not_after,
    })?;
    let name = &config.cluster_name;
    let user = format!("admin@{name}");
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": user,
        "clusters": [{"name": name, "cluster": {
            "server": config.endpoint, "certificate-authority-data": STANDARD.encode(&ca.certificate),
        }}],
        "users": [{"name": user, "user": {
            "client-certificate-data": STANDARD.encode(&leaf.certificate), "client-key-data": STANDARD.encode(&leaf.key),
        }}],
        "contexts": [{"name": user, "context": {"cluster": name, "namespace": "default", "user": user}}],
    });
    Ok(serde_saphyr::to_string(&kubeconfig)?)
}
