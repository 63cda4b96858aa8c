//! Accepts the HTTP/1.1 and HTTP/2 connections of the web UI.
//!
//! The webhook's server cannot be reused here. Its limit on headers is too small for the cookies of
//! a login, and it closes a connection whose only request is a stream.

use anyhow::Context as _;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use ichor_certs::serving::FilePair;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

/// Maximum number of open connections. Further clients wait until a connection closes.
const CONNECTIONS_MAX: usize = 512;
/// Time limit for a TLS handshake, and for the headers of a request. It is also the interval of
/// HTTP/2 pings.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of the buffer for a response that the client does not read.
const BUFFER_BYTES: usize = 64 << 10;
/// Maximum size of the headers of an HTTP/2 request, which may carry large cookies.
const HEADERS_MAX_BYTES: u32 = 64 << 10;

/// The certificate of the server.
#[derive(Clone)]
pub struct Tls {
    /// The paths of the certificate and its key, or `None` for a self-signed certificate.
    files: Option<(PathBuf, PathBuf)>,
    /// The configuration with the last valid certificate and key.
    config: Arc<ServerConfig>,
}

impl Tls {
    /// Reads the certificate and its key from `files`, in that order. Without files, it creates a
    /// self-signed certificate for `hosts` and localhost.
    pub fn new(files: Option<(PathBuf, PathBuf)>, hosts: &[String]) -> anyhow::Result<Self> {
        let config = if let Some(files) = &files {
            read_config(files)?
        } else {
            let generated =
                rcgen::generate_simple_self_signed([hosts, &["localhost".to_owned()]].concat())?;
            build_config(
                generated.cert.pem().as_bytes(),
                generated.signing_key.serialize_pem().as_bytes(),
            )?
        };
        Ok(Self { files, config })
    }

    /// Returns the acceptor for a new connection, after reading the files again. During a renewal,
    /// the certificate and the key may not match for a moment, so an error keeps the last valid
    /// pair.
    fn acceptor(&mut self) -> TlsAcceptor {
        if let Some(Ok(config)) = self.files.as_ref().map(read_config) {
            self.config = config;
        }
        Arc::clone(&self.config).into()
    }
}

fn read_config((certificate, key): &(PathBuf, PathBuf)) -> anyhow::Result<Arc<ServerConfig>> {
    let pair = FilePair::read(certificate, key)?;
    let requirement = || {
        format!(
            "{} and {} must be a certificate and its key, in PEM",
            certificate.display(),
            key.display()
        )
    };
    build_config(&pair.certificate, &pair.key).with_context(requirement)
}

fn build_config(certificate: &[u8], key: &[u8]) -> anyhow::Result<Arc<ServerConfig>> {
    let [certificate, key] = [certificate, key].map(ichor_certs::file::decode);
    // The PEM parser's errors quote lines of the file, which may hold a key. So they are dropped.
    let chain: Result<_, _> = CertificateDer::pem_slice_iter(certificate?.as_bytes()).collect();
    let key = PrivateKeyDer::from_pem_slice(key?.as_bytes())
        .ok()
        .context("the second file has no key; they may be swapped")?;
    let provider = Arc::new(ichor_certs::crypto_provider());
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut config = builder
        .with_no_client_auth()
        .with_single_cert(chain.ok().context("there is no certificate")?, key)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Serves until the future is dropped.
pub async fn serve(mut listener: TcpListener, mut tls: Option<Tls>, router: axum::Router) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        // axum's `accept` sleeps and retries after an error, such as running out of file
        // descriptors.
        let (stream, _) = axum::serve::Listener::accept(&mut listener).await;
        stream.set_nodelay(true).ok();
        let acceptor = tls.as_mut().map(Tls::acceptor);
        let router = router.clone();
        tokio::spawn(async move {
            let _permit = permit;
            let Some(acceptor) = acceptor else {
                return serve_connection(stream, router).await;
            };
            if let Ok(Ok(stream)) =
                tokio::time::timeout(CLIENT_TIMEOUT, acceptor.accept(stream)).await
            {
                serve_connection(stream, router).await;
            }
        });
    }
}

/// Serves the requests of one connection until it closes.
async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: axum::Router,
) {
    // A client that sends nothing must not keep its connection.
    let mut stream = tokio::io::BufReader::new(stream);
    let first_bytes = tokio::io::AsyncBufReadExt::fill_buf(&mut stream);
    if tokio::time::timeout(CLIENT_TIMEOUT, first_bytes)
        .await
        .is_err()
    {
        return;
    }
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(CLIENT_TIMEOUT)
        .max_buf_size(BUFFER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(CLIENT_TIMEOUT)
        .max_send_buf_size(BUFFER_BYTES)
        .max_header_list_size(HEADERS_MAX_BYTES);
    builder
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await
        .ok();
}
