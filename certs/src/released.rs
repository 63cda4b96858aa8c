//! Deprecated public items that Ichor no longer uses, kept for users of earlier releases.

use crate::serving::ServedCertificate;
use jiff::Timestamp;

impl ServedCertificate {
    /// The expiry of the current leaf certificate.
    #[deprecated(since = "0.2.0", note = "use `validity`")]
    pub fn not_after(&self) -> Option<Timestamp> {
        Some(self.validity()?.not_after)
    }

    /// The expiry of the CA in `ca_bundle` that has signed the current certificate.
    #[deprecated(since = "0.2.0", note = "use `signer_validity`")]
    pub fn signer_not_after(&self, ca_bundle: &[u8], now: Timestamp) -> Option<Timestamp> {
        Some(self.signer_validity(ca_bundle, now)?.not_after)
    }
}
