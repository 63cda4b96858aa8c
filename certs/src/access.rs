//! Creates and signs the client certificates of users.
//!
//! The private key is created on the user's computer and never leaves it. The CA receives only a
//! certificate signing request [key-stays-with-requester].

use crate::authority::CertificateAuthority;
use crate::bundle::create::{ed25519_key, p256_key};
use crate::mint::{MintError, client_params, validity};
use crate::{keys, x509};
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, KeyPair, PublicKeyData as _, SubjectPublicKeyInfo,
};
use rustls_pki_types::PrivatePkcs8KeyDer;
use std::fmt;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer as _;
use zeroize::{Zeroize as _, Zeroizing};

/// A private key. Its memory is zeroed when it is dropped, and `Debug` does not show the key.
pub struct PrivateKey {
    pem: Zeroizing<String>,
    pair: KeyPair,
}

impl PrivateKey {
    /// Creates an Ed25519 key, in the form that talosctl writes.
    pub fn for_talos() -> Result<Self, MintError> {
        Self::from_pem(&ed25519_key().map_err(sign_error)?)
    }

    /// Creates an ECDSA key on P-256, as in the kubeconfigs of Talos.
    pub fn for_kubernetes() -> Result<Self, MintError> {
        Self::from_pem(&p256_key().map_err(sign_error)?)
    }

    /// Reads a key that [`Self::pem`] returned.
    pub fn from_pem(text: &str) -> Result<Self, MintError> {
        let pkcs8 = keys::private_key(text.as_bytes(), &[]).map_err(sign_error)?;
        let pair = KeyPair::try_from(&PrivatePkcs8KeyDer::from(pkcs8.as_slice()));
        Ok(Self {
            pair: pair.map_err(sign_error)?,
            pem: Zeroizing::new(text.to_owned()),
        })
    }

    /// The key as PEM.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Returns a certificate signing request for this key, as PEM.
    pub fn signing_request(&self) -> Result<String, MintError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "ichor");
        let request = params.serialize_request(&self.pair).map_err(sign_error)?;
        request.pem().map_err(sign_error)
    }

    /// Whether the certificate is for this key.
    pub fn matches(&self, certificate: &Summary) -> bool {
        self.pair.subject_public_key_info() == certificate.public_key
    }
}

impl Drop for PrivateKey {
    fn drop(&mut self) {
        self.pair.zeroize();
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey")
    }
}

/// What a certificate allows, and for how long.
#[derive(Clone, Copy, Debug)]
pub struct Grant<'a> {
    /// The role in the Talos API, or the group in Kubernetes.
    pub organization: &'a str,
    /// The name of the user.
    pub name: &'a str,
    /// How long the certificate is valid from now on. It never outlasts the CA.
    pub life: SignedDuration,
}

/// A signed certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The certificate as PEM.
    pub certificate: String,
    /// The time at which the certificate expires.
    pub not_after: Timestamp,
}

/// Issues a client certificate for the public key in a certificate signing request.
///
/// The subject and the validity come from `grant`. The subject and the extensions of the signing
/// request are ignored, because the requester can put any role there [role-from-the-request].
pub fn sign(
    ca: &CertificateAuthority,
    request: &str,
    grant: Grant<'_>,
    now: Timestamp,
) -> Result<Signed, MintError> {
    let key = verified_public_key(request).ok_or_else(|| {
        sign_error("the certificate signing request is invalid, or has an unsupported key")
    })?;
    let mut subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, grant.organization);
    subject.push(DnType::CommonName, grant.name);
    let (not_before, not_after) = validity(ca, now, grant.life);
    let signed = ca.sign(client_params(subject, not_before, not_after), &key);
    Ok(Signed {
        certificate: keys::certificate_pem(&signed.map_err(sign_error)?),
        not_after,
    })
}

/// Returns the public key in a certificate signing request. Returns `None` if the request cannot be
/// parsed, or was not signed with the matching private key.
fn verified_public_key(request: &str) -> Option<SubjectPublicKeyInfo> {
    let block = pem::parse(request).ok()?;
    let (_, request) = X509CertificationRequest::from_der(block.contents()).ok()?;
    request.verify_signature().ok()?;
    SubjectPublicKeyInfo::from_der(request.certification_request_info.subject_pki.raw).ok()
}

fn sign_error(cause: impl fmt::Display) -> MintError {
    MintError::Sign(cause.to_string())
}

/// The facts about a certificate that matter to its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The roles in the Talos API, or the groups in Kubernetes.
    pub organizations: Vec<String>,
    /// The time at which the certificate expires.
    pub not_after: Timestamp,
    public_key: Vec<u8>,
}

impl Summary {
    /// Reads the first certificate of a PEM text.
    pub fn of(text: &[u8]) -> Option<Self> {
        let der = keys::certificates(text).into_iter().next()?;
        let certificate = x509::parse(&der)?;
        let organizations = certificate
            .subject()
            .iter_organization()
            .map(|organization| organization.as_str().unwrap_or_default().to_owned())
            .collect();
        Some(Self {
            organizations,
            not_after: x509::validity(&certificate)?.not_after,
            public_key: certificate.public_key().raw.to_vec(),
        })
    }
}
