//! The cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;

/// Returns the algorithms of ring, which Ichor also uses for its keys and signatures.
#[allow(
    deprecated,
    reason = "rustls deprecates this provider because it has no post-quantum key exchange, but still supports it"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
