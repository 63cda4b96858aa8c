//! The TLS configuration: TLS 1.3 only, and HTTP/2 preferred over HTTP/1.1.

use super::client_ca::ClientAuthorities;
use super::error::TlsError;
use rustls::ServerConfig;
use rustls::server::ResolvesServerCert;
use std::sync::Arc;

/// Builds the configuration for [`crate::serve`]. `certificates` is called for every handshake, so a renewed
/// certificate is used at once. With `client_ca`, clients must have a certificate of one of its CAs
/// (`--client-ca-file`: the CA of the API server's client certificate).
pub fn server_config(
    certificates: Arc<dyn ResolvesServerCert>,
    client_ca: Option<Arc<ClientAuthorities>>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(ichor_certs::webhook_provider());
    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?;
    let builder = match client_ca {
        None => builder.with_no_client_auth(),
        Some(authorities) => builder.with_client_cert_verifier(authorities),
    };
    let mut config = builder.with_cert_resolver(certificates);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
