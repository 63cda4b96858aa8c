//! Certificate authorities with their private keys.

use crate::keys::{self, KeyError};
use crate::kind::{KeyKind, RSA_BITS};
use crate::x509::{self, Validity};
use jiff::Timestamp;
use rcgen::{CertificateParams, Issuer, KeyPair, PublicKeyData};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use std::fmt;
use x509_parser::public_key::PublicKey;
use zeroize::{Zeroize, Zeroizing};

/// Why a certificate and a key cannot be used as a certificate authority. The texts follow the name of the affected
/// part.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    /// The certificate is not PEM.
    #[error("certificate is not PEM text")]
    CertificateNotPem,
    /// The PEM block is a key instead of a certificate.
    #[error("certificate has the PEM label {0:?} instead of CERTIFICATE")]
    NotACertificate(String),
    /// The certificate is not valid X.509.
    #[error("certificate is not valid X.509")]
    CertificateMalformed,
    /// The certificate is not a CA.
    #[error("certificate is not a CA certificate (basicConstraints)")]
    NotAnAuthority,
    /// The subject contains a name that cannot be used as an issuer.
    #[error(
        "certificate has an unsupported subject name (every element must have exactly one attribute)"
    )]
    Name,
    /// The key is invalid.
    #[error("key {0}")]
    Key(#[from] KeyError),
    /// The algorithm or the size of the key is not supported.
    #[error(
        "key has an unsupported algorithm or size: use Ed25519, ECDSA P-256 or P-384, ML-DSA, or RSA of 2048 to 4096 bits"
    )]
    KeyUnusable,
    /// The key of another CA than that of the Talos API is post-quantum.
    #[error("key is ML-DSA, which Kubernetes and etcd do not support: use ECDSA P-384")]
    PostQuantum,
    /// The key does not belong to the certificate.
    #[error("key does not match the certificate")]
    KeyMismatch,
}

/// A certificate authority with its private key, which is zeroed when it is dropped.
pub struct CertificateAuthority {
    certificate: CertificateDer<'static>,
    key: SigningKey,
    kind: KeyKind,
    validity: Validity,
    key_identifier: Option<Vec<u8>>,
    /// During a rotation, the certificate of the other CA.
    accepted: Vec<CertificateDer<'static>>,
}

struct SigningKey(KeyPair);

impl Drop for SigningKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl CertificateAuthority {
    /// Reads a PEM certificate and a PEM private key, and checks that they belong together.
    pub fn from_pem(certificate: &[u8], key: &[u8]) -> Result<Self, AuthorityError> {
        let block = pem::parse(certificate).map_err(|_| AuthorityError::CertificateNotPem)?;
        if block.tag() != "CERTIFICATE" {
            return Err(AuthorityError::NotACertificate(block.tag().to_owned()));
        }
        let der = CertificateDer::from(block.into_contents());
        let parsed = x509::parse(&der).ok_or(AuthorityError::CertificateMalformed)?;
        let validity = x509::validity(&parsed).ok_or(AuthorityError::CertificateMalformed)?;
        if parsed.version() == x509_parser::x509::X509Version::V3 && !parsed.is_ca() {
            return Err(AuthorityError::NotAnAuthority);
        }
        // rcgen supports exactly one attribute per element, and panics on others and on invalid object identifiers.
        let repeatable = |part: &x509_parser::x509::RelativeDistinguishedName<'_>| {
            let mut attributes = part.iter();
            let first = attributes.next().and_then(|one| one.attr_type().iter());
            let arc = first.and_then(|mut arcs| arcs.next());
            attributes.next().is_none() && arc.is_some_and(|arc| arc <= 2)
        };
        if !parsed.subject().iter().all(repeatable) {
            return Err(AuthorityError::Name);
        }
        let point = parsed.public_key().subject_public_key.data.as_ref();
        let pkcs8 = keys::private_key(key, point)?;
        let (key, kind) = signing_key(&pkcs8, &parsed)?;
        let key_identifier = x509::subject_key_identifier(&parsed).map(<[u8]>::to_vec);
        Ok(Self {
            certificate: der.clone(),
            key,
            kind,
            validity,
            key_identifier,
            accepted: Vec::new(),
        })
    }

    /// Adds the certificates in a PEM text to those that verify servers.
    pub(crate) fn accepting(mut self, text: &[u8]) -> Self {
        let all = keys::certificates(text).into_iter();
        self.accepted.extend(all.map(CertificateDer::from));
        self
    }

    /// The certificates that verify servers: its own, and during a rotation that of the other CA.
    pub fn trusted_der(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        std::iter::once(&self.certificate).chain(&self.accepted)
    }

    /// The same as PEM.
    pub fn trusted_pem(&self) -> String {
        let all = self.trusted_der();
        all.map(|it| keys::certificate_pem(it)).collect()
    }

    /// The certificate as DER.
    pub fn certificate_der(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The certificate as PEM.
    pub fn certificate_pem(&self) -> String {
        keys::certificate_pem(&self.certificate)
    }

    /// The private key as PKCS#8 PEM, for the Secret of the serving CA and for tests.
    pub fn key_pem(&self) -> Zeroizing<String> {
        keys::key_pem(self.key.0.serialized_der())
    }

    /// The algorithm of the key.
    pub fn kind(&self) -> KeyKind {
        self.kind
    }

    /// Whether this CA, or during a rotation the other one, has an ML-DSA key.
    pub(crate) fn trusts_post_quantum(&self) -> bool {
        let mut certificates = self.trusted_der().filter_map(|der| x509::parse(der));
        certificates.any(|certificate| x509::has_ml_dsa_key(&certificate))
    }

    /// Start of the validity.
    pub fn not_before(&self) -> Timestamp {
        self.validity.not_before
    }

    /// End of the validity.
    pub fn not_after(&self) -> Timestamp {
        self.validity.not_after
    }

    /// Issues a certificate for `subject_key`. Its authority key identifier is the subject key identifier of this CA.
    pub(crate) fn sign(
        &self,
        mut params: CertificateParams,
        subject_key: &impl PublicKeyData,
    ) -> Result<CertificateDer<'static>, rcgen::Error> {
        params.use_authority_key_identifier_extension = self.key_identifier.is_some();
        let issuer = Issuer::from_ca_cert_der(&self.certificate, &self.key.0)?;
        let signed = params.signed_by(subject_key, &issuer)?.der().clone();
        // rcgen encodes the issuer's name again. If the encoding differed, clients would reject the certificate.
        let same_name = match (x509::parse(&signed), x509::parse(&self.certificate)) {
            (Some(leaf), Some(ca)) => leaf.issuer().as_raw() == ca.subject().as_raw(),
            _ => false,
        };
        if same_name {
            Ok(signed)
        } else {
            Err(rcgen::Error::CouldNotParseCertificate)
        }
    }
}

fn signing_key(
    pkcs8: &[u8],
    certificate: &x509_parser::certificate::X509Certificate<'_>,
) -> Result<(SigningKey, KeyKind), AuthorityError> {
    let der = PrivatePkcs8KeyDer::from(pkcs8);
    let rsa_bits = match certificate.public_key().parsed() {
        Ok(PublicKey::RSA(key)) => key.key_size(),
        _ => 0,
    };
    if rsa_bits > RSA_BITS {
        return Err(AuthorityError::KeyUnusable);
    }
    let kinds = [
        KeyKind::Ed25519,
        KeyKind::P256,
        KeyKind::P384,
        KeyKind::Rsa(rsa_bits),
        KeyKind::MlDsa44,
        KeyKind::MlDsa65,
        KeyKind::MlDsa87,
    ];
    let (key, kind) = kinds
        .into_iter()
        .find_map(|kind| {
            let pair = KeyPair::from_pkcs8_der_and_sign_algo(&der, kind.algorithm()).ok()?;
            Some((SigningKey(pair), kind))
        })
        .ok_or(AuthorityError::KeyUnusable)?;
    if key.0.subject_public_key_info() == certificate.public_key().raw {
        Ok((key, kind))
    } else {
        Err(AuthorityError::KeyMismatch)
    }
}

impl fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateAuthority")
            .field("not_before", &self.validity.not_before)
            .field("not_after", &self.validity.not_after)
            .finish_non_exhaustive()
    }
}
