//! Tests the certificates that the Service presents to the API server.

use crate::conformance::pods::SERVICE;
use crate::conformance::release::Release;
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::handshake::{self, TlsSettings};
use ichor_ground::pki::KubernetesCa;
use rustls::ProtocolVersion;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Returns the caBundle of every webhook by name, as PEM. Fails if a webhook does not name the chart's Service.
pub async fn bundles(ichor: &Release<'_>) -> Result<BTreeMap<String, Vec<u8>>> {
    let kinds = "mutatingwebhookconfigurations,validatingwebhookconfigurations";
    let get = [
        "get",
        kinds,
        "-l",
        "app.kubernetes.io/name=ichor",
        "-o",
        "json",
    ];
    let found: Value = serde_json::from_str(&ichor.kubectl().run(&get).await?)?;
    let items = found["items"].as_array().context("a list")?;
    let webhooks = items.iter().filter_map(|item| item["webhooks"].as_array());
    let mut bundles = BTreeMap::new();
    for webhook in webhooks.flatten() {
        let config = &webhook["clientConfig"];
        let service = &config["service"];
        ensure!(
            service["name"] == SERVICE
                && service["namespace"] == NAMESPACE
                && service["port"] == 443,
            "a webhook names another Service: {webhook}"
        );
        let bundle = config["caBundle"].as_str().unwrap_or_default();
        let name = webhook["name"].as_str().context("a name")?;
        bundles.insert(name.to_owned(), STANDARD.decode(bundle)?);
    }
    ensure!(
        bundles.len() == 2 * ichor_crds::all_crds().len(),
        "expected two webhooks for each kind, got {:?}",
        bundles.keys()
    );
    Ok(bundles)
}

/// Connects with TLS 1.3, or with TLS 1.2 if `old`, as a client that trusts `bundle`. Returns the leaf certificate.
pub async fn connect(webhook: SocketAddr, bundle: &[u8], old: bool) -> Result<Vec<u8>> {
    let tls = TlsSettings {
        bundle: bundle.to_vec(),
        old,
        ..TlsSettings::default()
    };
    let (stream, leaf) = handshake::connect(webhook, &tls, "h2").await?;
    ensure!(stream.get_ref().1.protocol_version() == Some(ProtocolVersion::TLSv1_3));
    Ok(leaf)
}

/// The caBundle of every webhook configuration verifies the certificate of every replica, with TLS 1.3 only.
pub async fn check_certificates(ichor: &Release<'_>) -> Result<()> {
    let reached = ichor.service_address().await?;
    for _ in 0..reached.replicas {
        // In a fast rotation, a bundle is current for only a few handshakes through a port-forward.
        let distinct: BTreeMap<_, _> = bundles(ichor)
            .await?
            .into_iter()
            .map(|(webhook, bundle)| (bundle, webhook))
            .collect();
        for (bundle, webhook) in &distinct {
            connect(reached.address, bundle, false)
                .await
                .with_context(|| {
                    format!("the certificate does not verify with the caBundle of {webhook}")
                })?;
        }
    }
    let bundles = bundles(ichor).await?;
    let bundle = bundles.values().next().context("a bundle")?;
    expect_failure(&reached.address, bundle, true, "ProtocolVersion").await?;
    let stranger = KubernetesCa::generate()?.certificate.into_bytes();
    expect_failure(&reached.address, &stranger, false, "UnknownIssuer").await
}

async fn expect_failure(webhook: &SocketAddr, bundle: &[u8], old: bool, why: &str) -> Result<()> {
    let shown = connect(*webhook, bundle, old).await;
    let output = shown.err().map(|error| format!("{error:#}"));
    ensure!(
        output.as_ref().is_some_and(|output| output.contains(why)),
        "expected a handshake that fails with {why}, got {output:?}"
    );
    Ok(())
}
