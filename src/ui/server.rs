//! Accepts connections, with HTTP/1.1 and HTTP/2. The webhook's server does not fit: it limits headers to less than a login's cookies, and
//! closes a connection whose only request is a stream.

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

const CONNECTIONS_MAX: usize = 512;
/// Time limit for a handshake, and for the headers of a request.
const PATIENCE: Duration = Duration::from_secs(30);
/// An answer that a client does not read needs at most this much memory, in bytes.
const BUFFER: usize = 64 << 10;

/// The certificate of the server.
#[derive(Clone)]
pub struct Tls {
    files: Option<(PathBuf, PathBuf)>,
    config: Arc<ServerConfig>,
}

impl Tls {
    /// Uses the files of a certificate and its key. Without them, it signs its own certificate for the hosts.
    pub fn new(files: Option<(PathBuf, PathBuf)>, hosts: &[String]) -> anyhow::Result<Self> {
        let config = if let Some(files) = &files {
            read(files)?
        } else {
            let made =
                rcgen::generate_simple_self_signed([hosts, &["localhost".to_owned()]].concat())?;
            config(
                made.cert.pem().as_bytes(),
                made.signing_key.serialize_pem().as_bytes(),
            )?
        };
        Ok(Self { files, config })
    }

    /// Files that are just being renewed may not match, so the last good pair stays.
    fn acceptor(&mut self) -> TlsAcceptor {
        if let Some(Ok(config)) = self.files.as_ref().map(read) {
            self.config = config;
        }
        Arc::clone(&self.config).into()
    }
}

fn read((certificate, key): &(PathBuf, PathBuf)) -> anyhow::Result<Arc<ServerConfig>> {
    let pair = FilePair::read(certificate, key)?;
    let text = || {
        format!(
            "{} and {} must be a certificate and its key, in PEM",
            certificate.display(),
            key.display()
        )
    };
    config(&pair.certificate, &pair.key).with_context(text)
}

fn config(certificate: &[u8], key: &[u8]) -> anyhow::Result<Arc<ServerConfig>> {
    let [certificate, key] = [certificate, key].map(ichor_certs::file::decode);
    // The errors of the parser quote lines.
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
        // It waits after an error, such as a lack of file descriptors.
        let (stream, _) = axum::serve::Listener::accept(&mut listener).await;
        stream.set_nodelay(true).ok();
        let (acceptor, router) = (tls.as_mut().map(Tls::acceptor), router.clone());
        tokio::spawn(async move {
            let _permit = permit;
            let Some(acceptor) = acceptor else {
                return answer(stream, router).await;
            };
            if let Ok(Ok(stream)) = tokio::time::timeout(PATIENCE, acceptor.accept(stream)).await {
                answer(stream, router).await;
            }
        });
    }
}

async fn answer(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: axum::Router,
) {
    // A client that sends nothing must not keep its connection.
    let mut stream = tokio::io::BufReader::new(stream);
    let first = tokio::io::AsyncBufReadExt::fill_buf(&mut stream);
    if tokio::time::timeout(PATIENCE, first).await.is_err() {
        return;
    }
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(PATIENCE)
        .max_buf_size(BUFFER);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PATIENCE)
        .max_send_buf_size(BUFFER)
        .max_header_list_size(64 << 10);
    builder
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await
        .ok();
}
