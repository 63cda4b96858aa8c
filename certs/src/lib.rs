//! Certificates: the serving CA and its certificates, the secrets bundle and client certificates issued from it, and
//! fingerprints of machines in maintenance mode.
//!
//! The current time is always a parameter. Keys are zeroed when they are dropped, and never appear in `Debug` output or
//! errors [never-show-secrets].

pub mod access;
mod authority;
pub mod bundle;
mod crypto;
pub mod file;
pub mod keys;
mod kind;
pub mod mint;
pub mod pinned;
pub mod serving;
mod x509;

pub use authority::{AuthorityError, CertificateAuthority};
pub use bundle::{BundleError, SecretsBundle};
pub use crypto::{crypto_provider, webhook_provider};
pub use kind::KeyKind;
pub use mint::{CertificateCache, ClientCertificate, MintError, Role};
