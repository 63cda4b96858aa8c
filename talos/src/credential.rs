//! Credentials for connecting to a node.

use crate::certificate;
use ichor_certs::crypto_provider;
use ichor_certs::{CertificateAuthority, ClientCertificate, keys};
use jiff::Timestamp;
use rustls::RootCertStore;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::fmt;
use std::sync::Arc;

/// Why a credential is invalid. The texts contain no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// The CA certificate is missing.
    #[error("the credential has no CA certificate")]
    NoCa,
    /// The CA certificate is invalid.
    #[error("the CA certificate of the credential is not valid X.509")]
    Ca,
    /// The client certificate is missing.
    #[error("the credential has no client certificate")]
    NoCertificate,
    /// The client certificate is invalid.
    #[error("the client certificate of the credential is not valid X.509")]
    Certificate,
    /// The private key is invalid.
    #[error("the private key of the credential {0}")]
    Key(#[from] keys::KeyError),
    /// The algorithm of the private key is not supported.
    #[error("the private key of the credential has an unsupported algorithm")]
    KeyKind,
    /// The private key does not belong to the certificate.
    #[error("the private key of the credential does not match its client certificate")]
    KeyMismatch,
}

/// A client certificate with its key, and the CA to verify the node with.
#[derive(Clone)]
pub struct Credential {
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) client: Arc<CertifiedKey>,
    /// Whether it was made from the secrets bundle of a managed cluster.
    pub(crate) is_minted: bool,
    /// Start and end of the client certificate's validity.
    pub(crate) validity: (Timestamp, Timestamp),
}

impl Credential {
    /// The credential for a managed cluster: its Talos API CA and a certificate issued by it.
    pub fn minted(
        ca: &CertificateAuthority,
        client: &ClientCertificate,
    ) -> Result<Self, CredentialError> {
        let credential = Self::build(
            ca.trusted_der().cloned().collect(),
            vec![client.certificate_der().clone()],
            client.key_der(),
        )?;
        Ok(Self {
            is_minted: true,
            ..credential
        })
    }

    /// Builds a credential from PEM texts, such as those of a talosconfig.
    pub fn from_pem(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, CredentialError> {
        let into = |ders: Vec<Vec<u8>>| ders.into_iter().map(CertificateDer::from).collect();
        let ca: Vec<CertificateDer<'static>> = into(keys::certificates(ca));
        let chain: Vec<CertificateDer<'static>> = into(keys::certificates(certificate));
        let point = chain
            .first()
            .ok_or(CredentialError::NoCertificate)
            .and_then(|leaf| public_key(leaf).ok_or(CredentialError::Certificate))?;
        let pkcs8 = keys::private_key(key, &point)?;
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pkcs8.to_vec()));
        Self::build(ca, chain, key)
    }

    fn build(
        ca: Vec<CertificateDer<'static>>,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, CredentialError> {
        if ca.is_empty() {
            return Err(CredentialError::NoCa);
        }
        let mut roots = RootCertStore::empty();
        for certificate in ca {
            roots.add(certificate).map_err(|_| CredentialError::Ca)?;
        }
        let leaf = chain.first().ok_or(CredentialError::NoCertificate)?;
        let validity = certificate::validity(leaf).ok_or(CredentialError::Certificate)?;
        let key = crypto_provider()
            .key_provider
            .load_private_key(key)
            .map_err(|_| CredentialError::KeyKind)?;
        let client = CertifiedKey::new(chain, key);
        client
            .keys_match()
            .map_err(|_| CredentialError::KeyMismatch)?;
        Ok(Self {
            roots: Arc::new(roots),
            client: Arc::new(client),
            is_minted: false,
            validity,
        })
    }

    /// The end of the client certificate's validity.
    pub fn expires_at(&self) -> Timestamp {
        self.validity.1
    }
}

fn public_key(leaf: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(leaf).ok()?;
    Some(certificate.public_key().subject_public_key.data.to_vec())
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential")
            .field("validity", &self.validity)
            .finish_non_exhaustive()
    }
}
