//! The Kubernetes API of the new cluster. The simulated machines register their Nodes in a control plane with another CA, so requests are forwarded
//! to it.

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_ground::ControlPlane;
use ichor_simulator::pki::{Authority, Leaf, LeafOptions, Usage};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use time::{Duration, OffsetDateTime};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Serves the API until the demo ends. Clients need a certificate of the cluster's CA, and act as administrators.
pub(crate) fn serve(listener: TcpListener, ca: &Authority, plane: &ControlPlane) -> Result<()> {
    let acceptor = acceptor(ca, listener.local_addr()?.ip())?;
    let connector = connector(plane)?;
    let server: SocketAddr = plane.url().trim_start_matches("https://").parse()?;
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (acceptor, connector) = (acceptor.clone(), connector.clone());
            tokio::spawn(async move {
                // Errors of a connection are handled by its two ends.
                forward(client, &acceptor, server, &connector).await.ok();
            });
        }
    });
    Ok(())
}

/// Writes a kubeconfig for the API at `server`, and returns its path.
pub(crate) fn kubeconfig(ca: &Authority, server: SocketAddr, folder: &Path) -> Result<String> {
    let leaf = sign(ca, "admin", Usage::Client, Vec::new())?;
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "edge",
        "clusters": [{"name": "edge", "cluster": {
            "server": format!("https://{server}"),
            "certificate-authority-data": STANDARD.encode(&ca.certificate),
        }}],
        "users": [{"name": "admin", "user": {
            "client-certificate-data": STANDARD.encode(&leaf.certificate),
            "client-key-data": STANDARD.encode(&leaf.key),
        }}],
        "contexts": [{"name": "edge", "context": {"cluster": "edge", "user": "admin"}}],
    });
    let path = folder.join("edge.kubeconfig");
    std::fs::write(&path, config.to_string())?;
    Ok(path.display().to_string())
}

async fn forward(
    client: TcpStream,
    acceptor: &TlsAcceptor,
    server: SocketAddr,
    connector: &TlsConnector,
) -> std::io::Result<()> {
    let mut client = acceptor.accept(client).await?;
    let stream = TcpStream::connect(server).await?;
    let mut server = connector.connect(server.ip().into(), stream).await?;
    let copied = tokio::io::copy_bidirectional(&mut client, &mut server);
    copied.await.map(drop)
}

fn acceptor(ca: &Authority, address: IpAddr) -> Result<TlsAcceptor> {
    let leaf = sign(ca, "kube-apiserver", Usage::Server, vec![address])?;
    let verifier = WebPkiClientVerifier::builder_with_provider(
        trust(&ca.certificate)?,
        ichor_simulator::crypto_provider().into(),
    )
    .build()?;
    let config = ServerConfig::builder_with_provider(ichor_simulator::crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain(&leaf.certificate)?, key(&leaf.key)?)?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

fn sign(ca: &Authority, name: &str, usage: Usage, addresses: Vec<IpAddr>) -> Result<Leaf> {
    let now = OffsetDateTime::now_utc();
    ca.sign(&LeafOptions {
        common_name: Some(name.to_owned()),
        organizations: Vec::new(),
        dns_names: Vec::new(),
        addresses,
        usages: vec![usage],
        not_before: now,
        not_after: now + Duration::days(30),
    })
}

fn connector(plane: &ControlPlane) -> Result<TlsConnector> {
    let administrator = plane.ca.client("edge", &["system:masters"])?;
    let certificate = chain(&administrator.certificate)?;
    let config = ClientConfig::builder_with_provider(ichor_simulator::crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(trust(&plane.ca.certificate)?)
        .with_client_auth_cert(certificate, key(&administrator.key)?)?;
    Ok(TlsConnector::from(Arc::new(config)))
}

fn trust(ca: &str) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes())?)?;
    Ok(Arc::new(roots))
}

fn chain(certificate: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes())?;
    Ok(vec![certificate])
}

fn key(text: &str) -> Result<PrivateKeyDer<'static>> {
    Ok(PrivateKeyDer::from_pem_slice(text.as_bytes())?)
}
