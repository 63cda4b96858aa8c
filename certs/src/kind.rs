//! The kinds of keys that a CA can have, and which one replaces which in a rotation.

use std::fmt;

/// The size of a new RSA key, and the largest that a CA may have.
pub(crate) const RSA_BITS: usize = 4096;

/// The algorithm of a CA's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Talos's default for its API up to 1.14.
    Ed25519,
    /// Talos's default for the other CAs up to 1.14.
    P256,
    /// Talos's default for all CAs from 1.15.
    P384,
    /// RSA with this number of bits.
    Rsa(usize),
    /// The smallest post-quantum key.
    MlDsa44,
    /// The key of the Talos CA with `--with-pqc`.
    MlDsa65,
    /// The same in FIPS mode.
    MlDsa87,
}

impl KeyKind {
    /// Returns the kind for the CA that replaces one of this kind.
    ///
    /// `with_pqc` is the flag of `talosctl rotate-ca`, which moves to ML-DSA or away from it. Only the
    /// latter gives a weaker kind. The old defaults are raised if `prefers_p384`, which says that P-384
    /// is the default of each machine's Talos.
    #[must_use]
    pub fn successor(self, prefers_p384: bool, with_pqc: Option<bool>) -> Self {
        match self {
            Self::MlDsa44 | Self::MlDsa65 | Self::MlDsa87 if with_pqc == Some(false) => Self::P384,
            Self::Ed25519 | Self::P256 | Self::P384 | Self::Rsa(_) if with_pqc == Some(true) => {
                Self::MlDsa65
            }
            Self::Ed25519 | Self::P256 if prefers_p384 => Self::P384,
            Self::Rsa(_) => Self::Rsa(RSA_BITS),
            Self::Ed25519
            | Self::P256
            | Self::P384
            | Self::MlDsa44
            | Self::MlDsa65
            | Self::MlDsa87 => self,
        }
    }

    /// Whether a quantum computer cannot forge a signature of this kind.
    pub fn is_post_quantum(self) -> bool {
        matches!(self, Self::MlDsa44 | Self::MlDsa65 | Self::MlDsa87)
    }

    /// Whether a signature of this kind is easier to forge, with a classical or a quantum computer.
    pub fn is_weaker_than(self, other: Self) -> bool {
        self.security_bits() < other.security_bits()
            || (other.is_post_quantum() && !self.is_post_quantum())
    }

    /// The classical strength according to NIST SP 800-57 and FIPS 204.
    fn security_bits(self) -> u16 {
        match self {
            Self::Rsa(..3072) => 112,
            Self::Ed25519 | Self::P256 | Self::Rsa(_) | Self::MlDsa44 => 128,
            Self::P384 | Self::MlDsa65 => 192,
            Self::MlDsa87 => 256,
        }
    }

    pub(crate) fn algorithm(self) -> &'static rcgen::SignatureAlgorithm {
        match self {
            Self::Ed25519 => &rcgen::PKCS_ED25519,
            Self::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
            Self::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
            Self::Rsa(_) => &rcgen::PKCS_RSA_SHA256,
            Self::MlDsa44 => &rcgen::PKCS_ML_DSA_44,
            Self::MlDsa65 => &rcgen::PKCS_ML_DSA_65,
            Self::MlDsa87 => &rcgen::PKCS_ML_DSA_87,
        }
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ed25519 => f.write_str("Ed25519"),
            Self::P256 => f.write_str("P-256"),
            Self::P384 => f.write_str("P-384"),
            Self::Rsa(bits) => write!(f, "RSA-{bits}"),
            Self::MlDsa44 => f.write_str("ML-DSA-44"),
            Self::MlDsa65 => f.write_str("ML-DSA-65"),
            Self::MlDsa87 => f.write_str("ML-DSA-87"),
        }
    }
}
