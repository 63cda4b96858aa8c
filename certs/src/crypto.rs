//! Selects the cryptography providers for TLS.

use rustls::crypto::CryptoProvider;

/// Returns the provider for all of Ichor's clients, and for the web UI. It is based on AWS-LC, which also
/// creates Ichor's keys and signatures. It has ML-DSA, and prefers the key exchange X25519MLKEM768.
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// Returns the provider for the webhook's server, which is based on the crate `ring`.
#[allow(
    deprecated,
    reason = "it has no post-quantum key exchange, but admission reviews carry no keys of a cluster"
)]
pub fn webhook_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
