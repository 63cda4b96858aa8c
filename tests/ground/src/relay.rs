//! Serves the Kubernetes API of a control plane at the address of a simulated machine, whose own API server has only `/readyz`.

use crate::ControlPlane;
use crate::pki::Pair;
use anyhow::Result;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::{TlsAcceptor, TlsConnector};

const PORT: u16 = 16443;

/// Passes on the connections of all clients that have a certificate of the cluster, as those of an administrator.
#[derive(Debug)]
pub struct Relay {
    address: IpAddr,
    task: JoinHandle<()>,
}

impl Relay {
    /// Listens at an address.
    pub async fn start(plane: &ControlPlane, address: IpAddr) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(
            plane.ca.certificate.as_bytes(),
        )?)?;
        let roots = Arc::new(roots);
        let own = plane.ca.server(address, "kubernetes")?;
        let server = ServerConfig::builder_with_provider(ichor_simulator::crypto_provider().into())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(
                WebPkiClientVerifier::builder_with_provider(
                    Arc::clone(&roots),
                    ichor_simulator::crypto_provider().into(),
                )
                .build()?,
            )
            .with_single_cert(chain(&own)?, key(&own)?)?;
        let admin = plane.ca.client("relay", &["system:masters"])?;
        let client = ClientConfig::builder_with_provider(ichor_simulator::crypto_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain(&admin)?, key(&admin)?)?;
        let acceptor = TlsAcceptor::from(Arc::new(server));
        let connector = TlsConnector::from(Arc::new(client));
        let target: SocketAddr = plane.url().trim_start_matches("https://").parse()?;
        let listener = TcpListener::bind((address, PORT)).await?;
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let accepted = acceptor.accept(stream);
                let connector = connector.clone();
                connections.spawn(async move {
                    let mut caller = accepted.await?;
                    let stream = TcpStream::connect(target).await?;
                    let mut server = connector.connect(target.ip().into(), stream).await?;
                    tokio::io::copy_bidirectional(&mut caller, &mut server).await
                });
            }
        });
        Ok(Self { address, task })
    }

    /// Returns the URL of a relay at an address.
    pub fn url_of(address: IpAddr) -> String {
        format!("https://{}", SocketAddr::new(address, PORT))
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        Self::url_of(self.address)
    }

    /// Closes the port and all connections.
    pub fn close(&self) {
        self.task.abort();
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.close();
    }
}

fn chain(pair: &Pair) -> Result<Vec<CertificateDer<'static>>> {
    Ok(vec![CertificateDer::from_pem_slice(
        pair.certificate.as_bytes(),
    )?])
}

fn key(pair: &Pair) -> Result<PrivateKeyDer<'static>> {
    Ok(PrivateKeyDer::from_pem_slice(pair.key.as_bytes())?)
}
