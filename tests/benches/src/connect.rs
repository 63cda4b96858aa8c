//! Connects to a server under load like an API server.

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{Request, Uri, header};
use hyper::body::Body;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The name of the webhook in calls of the API server.
pub const HOST: &str = "ichor-webhook.ichor-system.svc";

/// The address and the CAs of a server.
#[derive(Clone, Debug, clap::Args)]
pub struct Target {
    /// Its address.
    #[arg(long)]
    pub addr: SocketAddr,
    /// Trusted CAs as PEM.
    #[arg(long)]
    ca: PathBuf,
}

/// Opens connections.
#[derive(Clone)]
pub struct Dialler {
    addr: SocketAddr,
    roots: Arc<rustls::RootCertStore>,
}

impl Dialler {
    /// Creates a dialler for the server `target`.
    pub fn new(target: &Target) -> Result<Self> {
        Ok(Self {
            addr: target.addr,
            roots: Arc::new(roots(&target.ca)?),
        })
    }

    /// Opens a connection without TLS.
    pub async fn tcp(&self) -> Result<TcpStream> {
        let stream = TcpStream::connect(self.addr).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    /// Opens a TLS connection with `protocol`.
    pub async fn tls(&self, protocol: &[u8]) -> Result<TlsStream<TcpStream>> {
        let provider = Arc::new(ichor_certs::crypto_provider());
        let mut config = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(self.roots.clone())
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.to_vec()];
        // Each connection represents another client, so no TLS session is resumed.
        config.resumption = rustls::client::Resumption::disabled();
        let connector = TlsConnector::from(Arc::new(config));
        let stream = self.tcp().await?;
        Ok(connector
            .connect(ServerName::try_from(HOST)?, stream)
            .await?)
    }

    /// Opens an HTTP/2 connection. Returns it with its task.
    pub async fn http2<B>(&self) -> Result<(SendRequest<B>, JoinHandle<()>)>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        let stream = self.tls(b"h2").await?;
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        // Errors of the connection are reported by its requests.
        Ok((
            sender,
            tokio::spawn(async { connection.await.unwrap_or(()) }),
        ))
    }
}

/// Returns a POST request with a review.
pub fn post<B>(uri: Uri, body: B) -> Result<Request<B>> {
    let post = Request::post(uri).header(header::CONTENT_TYPE, "application/json");
    Ok(post.body(body)?)
}

/// Returns the URI of the webhook at `path`.
pub fn uri(path: &str) -> Result<Uri> {
    Ok(format!("https://{HOST}{path}").parse()?)
}

fn roots(ca: &Path) -> Result<rustls::RootCertStore> {
    let mut roots = rustls::RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(ca).context("read the CAs")? {
        roots.add(certificate?)?;
    }
    Ok(roots)
}
