//! Selects the cryptography provider for all TLS connections.

use rustls::crypto::CryptoProvider;

/// Returns the rustls provider that is based on the crate `ring`. Ichor also uses that crate for
/// its keys and signatures.
#[allow(
    deprecated,
    reason = "rustls deprecates this provider because it has no post-quantum key exchange, but still supports it"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
