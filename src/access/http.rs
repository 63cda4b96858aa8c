//! The client for services whose URL is in a spec. It follows no redirect, and resolves no name to a local address unless that is allowed
//! [no-local-addresses].

use super::kubernetes::endpoint;
use super::trust::Trust;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use std::time::Duration;

/// Time limit for a connection.
const CONNECT: Duration = Duration::from_secs(10);

/// Creates a client. `read` is the time limit for the next bytes of an answer.
pub(super) fn client(
    own_cas: Option<Vec<CertificateDer<'static>>>,
    allow_local_addresses: bool,
    read: Duration,
) -> Result<reqwest::Client, String> {
    let provider = Arc::new(ichor_certs::crypto_provider());
    let tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|it| it.to_string())?;
    reqwest::Client::builder()
        .tls_backend_preconfigured(
            tls.dangerous()
                .with_custom_certificate_verifier(Arc::new(Trust::new(own_cas)?))
                .with_no_client_auth(),
        )
        .dns_resolver(Resolver(allow_local_addresses))
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("ichor/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT)
        .read_timeout(read)
        .build()
        .map_err(|it| it.to_string())
}

/// Resolves names. The flag allows local addresses.
struct Resolver(bool);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let allow_local = self.0;
        Box::pin(async move {
            Ok(Box::new(endpoint::resolve(name.as_str(), allow_local).await?) as Addrs)
        })
    }
}
