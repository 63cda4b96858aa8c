//! Selects the cryptography providers for TLS.

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};

/// Returns the provider for all of Ichor's clients, and for the web UI. It is based on AWS-LC, which also
/// creates Ichor's keys and signatures. It has ML-DSA, and prefers the key exchange X25519MLKEM768.
pub fn crypto_provider() -> CryptoProvider {
    // A client also sends a share for the first classical group, and that of X25519 is part of the hybrid one.
    CryptoProvider {
        kx_groups: vec![X25519MLKEM768, X25519, SECP384R1, SECP256R1],
        ..rustls::crypto::aws_lc_rs::default_provider()
    }
}

/// Returns the provider for the webhook's server, which is based on the crate `ring`.
#[allow(
    deprecated,
    reason = "it has no post-quantum key exchange, but admission reviews carry no keys of a cluster"
)]
pub fn webhook_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
