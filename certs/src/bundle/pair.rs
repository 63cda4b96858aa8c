//! Reads, creates and replaces a single CA of a secrets bundle, for the rotation of that CA.

use super::layout::Layout;
use super::{BundleError, CreateError, Part, authority, create, pem_pair, valid_at};
use crate::{CertificateAuthority, KeyKind, keys};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use std::fmt;
use zeroize::Zeroizing;

/// A CA with the original PEM texts of its certificate and its key, so that Talos gets both
/// unchanged. `Debug` shows neither text.
pub struct CaPair {
    part: Part,
    certificate: String,
    key: Zeroizing<String>,
    authority: CertificateAuthority,
}

impl CaPair {
    /// Reads a CA from a secrets bundle, or from a file that has only the section `certs` of a
    /// bundle.
    pub fn read(text: &[u8], part: Part) -> Result<Self, BundleError> {
        let layout = Layout::read(text)?;
        let [certificate, key] = pem_pair(part, &layout)?;
        Ok(Self {
            part,
            certificate: String::from_utf8_lossy(&certificate).into_owned(),
            key: Zeroizing::new(String::from_utf8_lossy(&key).into_owned()),
            authority: authority(part, &layout)?,
        })
    }

    /// Creates a new CA, as `talosctl gen secrets` does.
    pub fn create(part: Part, kind: KeyKind, now: Timestamp) -> Result<Self, CreateError> {
        let text = create::ca_file(part, kind, now)?;
        Self::read(text.as_bytes(), part).map_err(|error| CreateError(error.to_string()))
    }

    /// The algorithm of the key.
    pub fn kind(&self) -> KeyKind {
        self.authority.kind()
    }

    /// The certificate as PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The private key as PEM.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Whether the first certificate in a PEM text is the certificate of this CA.
    pub fn is(&self, certificate: &str) -> bool {
        let certificates = keys::certificates(certificate.as_bytes());
        certificates.first().map(Vec::as_slice) == Some(self.authority.certificate_der().as_ref())
    }

    /// The same, but during a rotation the other CA counts, too.
    pub fn trusts(&self, certificate: &str) -> bool {
        let certificates = keys::certificates(certificate.as_bytes());
        let mut trusted = self.authority.trusted_der();
        trusted.any(|der| certificates.first().map(Vec::as_slice) == Some(der.as_ref()))
    }

    /// Returns the CA for signing, or an error if it is not valid at `now`.
    pub fn authority(&self, now: Timestamp) -> Result<&CertificateAuthority, BundleError> {
        valid_at(self.part, &self.authority, now)
    }

    /// Returns a copy of `bundle` in which this CA replaces its counterpart, such as the Talos CA.
    /// If `bundle` is `{}`, the result is a file with only this CA.
    ///
    /// During a rotation, machines also accept a second CA, whose certificate is `accepted`. It
    /// goes into a field that talosctl does not know, so keep such a bundle in memory only.
    pub fn put_into(
        &self,
        bundle: &[u8],
        accepted: Option<&str>,
    ) -> Result<Zeroizing<String>, BundleError> {
        let mut layout = Layout::read(bundle)?;
        let fields = [
            ("crt", Some(self.certificate())),
            ("key", Some(self.key())),
            ("accepted", accepted),
        ];
        for (name, pem) in fields {
            let value = pem.map(|text| Zeroizing::new(STANDARD.encode(text)));
            layout.set(&self.part.field(name), value);
        }
        Ok(layout.text())
    }
}

impl fmt::Debug for CaPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CaPair({})", self.part)
    }
}
