//! Certificate data in types of this crate.

use jiff::Timestamp;
use rcgen::SerialNumber;
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::FromDer;

/// The validity of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Start of the validity.
    pub not_before: Timestamp,
    /// End of the validity.
    pub not_after: Timestamp,
}

/// Parses exactly one certificate.
pub(crate) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Some(certificate),
        _ => None,
    }
}

pub(crate) fn validity(certificate: &X509Certificate<'_>) -> Option<Validity> {
    let validity = certificate.validity();
    Some(Validity {
        not_before: Timestamp::from_second(validity.not_before.timestamp()).ok()?,
        not_after: Timestamp::from_second(validity.not_after.timestamp()).ok()?,
    })
}

/// The subject key identifier of the certificate. Talos chooses it at random, so it cannot be derived from the key
/// [talos-tls].
pub(crate) fn subject_key_identifier<'a>(certificate: &X509Certificate<'a>) -> Option<&'a [u8]> {
    certificate
        .extensions()
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        })
}

/// Whether the certificate is for a key of any size of ML-DSA (RFC 9881).
pub(crate) fn has_ml_dsa_key(certificate: &X509Certificate<'_>) -> bool {
    let algorithm = certificate.public_key().algorithm.algorithm.to_id_string();
    matches!(
        algorithm.strip_prefix("2.16.840.1.101.3.4.3."),
        Some("17" | "18" | "19")
    )
}

/// The time for a new certificate, in whole seconds.
pub(crate) fn datetime(time: Timestamp) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(time.as_second()).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// A random positive serial number of 128 bits.
pub(crate) fn serial() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    bytes[0] &= 0x7f;
    SerialNumber::from_slice(&bytes)
}
