//! The kinds of keys that a CA can have, and which one replaces which in a rotation.

use std::fmt;

/// The algorithm of a CA's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Talos's default for its API up to 1.14.
    Ed25519,
    /// Talos's default for the other CAs up to 1.14.
    P256,
    /// Talos's default for all CAs from 1.15.
    P384,
    /// RSA of any size. A new key has 4096 bits.
    Rsa,
}

impl KeyKind {
    pub(crate) const ALL: [Self; 4] = [Self::Ed25519, Self::P256, Self::P384, Self::Rsa];

    /// Returns the kind for the CA that replaces one of this kind. It is never weaker. The old defaults
    /// are raised if `prefers_p384`, which says that P-384 is the default of each machine's Talos.
    #[must_use]
    pub fn successor(self, prefers_p384: bool) -> Self {
        match self {
            Self::Ed25519 | Self::P256 if prefers_p384 => Self::P384,
            Self::Ed25519 | Self::P256 | Self::P384 | Self::Rsa => self,
        }
    }

    /// Whether a signature of this kind is easier to forge. RSA counts with its smallest size.
    pub fn is_weaker_than(self, other: Self) -> bool {
        self.security_bits() < other.security_bits()
    }

    /// The strength according to NIST SP 800-57.
    fn security_bits(self) -> u16 {
        match self {
            Self::Rsa => 112,
            Self::Ed25519 | Self::P256 => 128,
            Self::P384 => 192,
        }
    }

    pub(crate) fn algorithm(self) -> &'static rcgen::SignatureAlgorithm {
        match self {
            Self::Ed25519 => &rcgen::PKCS_ED25519,
            Self::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
            Self::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
            Self::Rsa => &rcgen::PKCS_RSA_SHA256,
        }
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ed25519 => "Ed25519",
            Self::P256 => "P-256",
            Self::P384 => "P-384",
            Self::Rsa => "RSA",
        })
    }
}
