//! The HTTP client for services whose URL comes from a spec.
//!
//! The client follows no redirects. It rejects a name that resolves to a local address, unless
//! local addresses are allowed [no-local-addresses].

use super::kubernetes::endpoint;
use super::trust::Trust;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use std::time::Duration;

/// Time limit for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates a client that trusts `own_cas`, or else the public CAs. `read_timeout` limits each wait
/// for more bytes of a response.
pub(super) fn client(
    own_cas: Option<Vec<CertificateDer<'static>>>,
    allow_local_addresses: bool,
    read_timeout: Duration,
) -> Result<reqwest::Client, String> {
    let provider = Arc::new(ichor_certs::crypto_provider());
    let tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    reqwest::Client::builder()
        .tls_backend_preconfigured(
            tls.dangerous()
                .with_custom_certificate_verifier(Arc::new(Trust::new(own_cas)?))
                .with_no_client_auth(),
        )
        .dns_resolver(Resolver {
            allow_local_addresses,
        })
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("ichor/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(read_timeout)
        .build()
        .map_err(|error| error.to_string())
}

/// A DNS resolver that rejects local addresses unless they are allowed.
struct Resolver {
    allow_local_addresses: bool,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let allow_local = self.allow_local_addresses;
        Box::pin(async move {
            Ok(Box::new(endpoint::resolve(name.as_str(), allow_local).await?) as Addrs)
        })
    }
}
