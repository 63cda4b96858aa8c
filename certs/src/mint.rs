//! Issues client certificates from the CAs of a bundle. Each is for one node, short-lived and only in memory.

mod cache;

pub use cache::CertificateCache;

use crate::authority::CertificateAuthority;
use crate::bundle::BundleError;
use crate::keys;
use crate::x509::{datetime, serial};
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::fmt;
use zeroize::{Zeroize, Zeroizing};

/// Validity of a client certificate [short-lived-credentials].
pub const LIFE: SignedDuration = SignedDuration::from_hours(1);
/// How far the start of the validity is in the past, for nodes whose clocks are slow [tolerate-clock-skew].
pub const BACKDATE: SignedDuration = SignedDuration::from_mins(10);

/// The role of a client certificate in the Talos API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// Full access.
    Admin,
    /// Read access to data that is not sensitive.
    Reader,
}

impl Role {
    /// The role as the organization of the subject.
    pub fn organization(self) -> &'static str {
        match self {
            Self::Admin => "os:admin",
            Self::Reader => "os:reader",
        }
    }
}

/// Why no certificate could be issued.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MintError {
    /// The bundle is invalid.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// Signing failed.
    #[error("this CA could not issue a client certificate: {0}")]
    Sign(String),
}

/// A client certificate with its key, which is zeroed when it is dropped and never shown.
pub struct ClientCertificate {
    certificate: CertificateDer<'static>,
    key: Zeroizing<Vec<u8>>,
    not_before: Timestamp,
    not_after: Timestamp,
}

impl ClientCertificate {
    /// The certificate as DER.
    pub fn certificate_der(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The certificate as PEM.
    pub fn certificate_pem(&self) -> String {
        keys::certificate_pem(&self.certificate)
    }

    /// The private key for a TLS library, which makes its own copy.
    pub fn key_der(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.key.to_vec()))
    }

    /// The private key as PEM.
    pub fn key_pem(&self) -> Zeroizing<String> {
        keys::key_pem(&self.key)
    }

    /// Start of the validity.
    pub fn not_before(&self) -> Timestamp {
        self.not_before
    }

    /// End of the validity.
    pub fn not_after(&self) -> Timestamp {
        self.not_after
    }

    /// Whether more than half of the validity is over, so that the certificate should be renewed.
    pub(crate) fn is_half_spent(&self, now: Timestamp) -> bool {
        let left = now.duration_until(self.not_after);
        let life = self.not_before.duration_until(self.not_after);
        left <= life / 2
    }
}

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCertificate")
            .field("not_before", &self.not_before)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

/// Issues a certificate for one node: subject `O=os:admin` (or `os:reader`) only, key usage digitalSignature, extended
/// key usage clientAuth only, and a new Ed25519 key. Talos rejects any other extended key usages [talos-tls].
pub fn mint_client(
    ca: &CertificateAuthority,
    role: Role,
    now: Timestamp,
) -> Result<ClientCertificate, MintError> {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, role.organization());
    mint(ca, subject, &rcgen::PKCS_ED25519, now)
}

/// Issues an administrator certificate for the Kubernetes API: `O=system:masters`, `CN=ichor` (`kubernetesAccess:
/// bundle`) [right-kubernetes-api].
pub fn kubernetes_admin(
    ca: &CertificateAuthority,
    now: Timestamp,
) -> Result<ClientCertificate, MintError> {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, "system:masters");
    subject.push(DnType::CommonName, "ichor");
    mint(ca, subject, &rcgen::PKCS_ECDSA_P256_SHA256, now)
}

fn mint(
    ca: &CertificateAuthority,
    subject: DistinguishedName,
    algorithm: &'static rcgen::SignatureAlgorithm,
    now: Timestamp,
) -> Result<ClientCertificate, MintError> {
    let sign = |fault: rcgen::Error| MintError::Sign(fault.to_string());
    let mut pair = KeyPair::generate_for(algorithm).map_err(sign)?;
    let (not_before, not_after) = validity(ca, now, LIFE);
    let params = client_params(subject, not_before, not_after);
    let signed = ca.sign(params, &pair).map_err(sign);
    let key = Zeroizing::new(pair.serialize_der());
    pair.zeroize();
    Ok(ClientCertificate {
        certificate: signed?,
        key,
        not_before,
        not_after,
    })
}

/// The content of a client certificate.
pub(crate) fn client_params(
    subject: DistinguishedName,
    not_before: Timestamp,
    not_after: Timestamp,
) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = subject;
    params.is_ca = IsCa::NoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.not_before = datetime(not_before);
    params.not_after = datetime(not_after);
    params.serial_number = Some(serial());
    params
}

/// The validity: from ten minutes ago until `life` from now, within the validity of the CA. Certificates have whole
/// seconds.
pub(crate) fn validity(
    ca: &CertificateAuthority,
    now: Timestamp,
    life: SignedDuration,
) -> (Timestamp, Timestamp) {
    let second = |time: Timestamp| Timestamp::from_second(time.as_second()).unwrap_or(time);
    let start = now.checked_sub(BACKDATE).unwrap_or(Timestamp::MIN);
    let end = now.checked_add(life).unwrap_or(Timestamp::MAX);
    (
        second(start.max(ca.not_before())),
        second(end.min(ca.not_after())),
    )
}
