//! One CA of a bundle, as a rotation reads, creates and replaces it.

use super::layout::Layout;
use super::{BundleError, CreateError, Part, authority, create, pem_pair, valid_at};
use crate::{CertificateAuthority, keys};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use std::fmt;
use zeroize::Zeroizing;

/// A CA with the texts of its certificate and its key, which Talos gets unchanged. `Debug` shows neither.
pub struct CaPair {
    part: Part,
    certificate: String,
    key: Zeroizing<String>,
    authority: CertificateAuthority,
}

impl CaPair {
    /// Reads a CA from a bundle, or from a file that has only its `certs`.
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

    /// Creates a CA like that of `talosctl gen secrets`.
    pub fn create(part: Part, now: Timestamp) -> Result<Self, CreateError> {
        let text = create::ca_file(part, now)?;
        Self::read(text.as_bytes(), part).map_err(|it| CreateError(it.to_string()))
    }

    /// The certificate as PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The private key as PEM.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Whether its certificate is the one in this PEM text.
    pub fn is(&self, certificate: &str) -> bool {
        let all = keys::certificates(certificate.as_bytes());
        all.first().map(Vec::as_slice) == Some(self.authority.certificate_der().as_ref())
    }

    /// The CA, if it is valid at `now`.
    pub fn authority(&self, now: Timestamp) -> Result<&CertificateAuthority, BundleError> {
        valid_at(self.part, &self.authority, now)
    }

    /// Returns a bundle with this CA in place of its own. `{}` gives a file with only the CA.
    ///
    /// During a rotation, machines also accept another CA. Its certificate goes into the field `accepted`, which talosctl does not know, so
    /// such a bundle stays in memory.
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
            let value = pem.map(|it| Zeroizing::new(STANDARD.encode(it)));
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
