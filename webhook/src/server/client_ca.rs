//! The client CAs of `--client-ca-file`, which can be replaced without a restart when the mounted file is renewed.

use super::error::TlsError;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use std::sync::{Arc, PoisonError, RwLock};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Verifies client certificates with the latest CAs, and rejects all clients until there are any. If there are names,
/// the certificate must have one of them, because the CA of a cluster also signs certificates of kubelets and users.
#[derive(Debug, Default)]
pub struct ClientAuthorities {
    names: Vec<String>,
    current: RwLock<Option<Current>>,
}

#[derive(Clone, Debug)]
struct Current {
    authorities: Vec<Vec<u8>>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl ClientAuthorities {
    /// Clients must have one of these names, as common name or DNS name. An empty list allows any name.
    pub fn named(names: Vec<String>) -> Self {
        Self {
            names,
            current: RwLock::default(),
        }
    }

    /// Replaces the CAs (DER) for new handshakes. Returns whether they changed.
    ///
    /// # Errors
    /// If the list is empty or a CA is invalid. The previous CAs remain in use.
    pub fn replace(&self, authorities: Vec<Vec<u8>>) -> Result<bool, TlsError> {
        if self
            .current()
            .is_some_and(|known| known.authorities == authorities)
        {
            return Ok(false);
        }
        let provider = Arc::new(ichor_certs::webhook_provider());
        let roots = Arc::new(roots(authorities.clone())?);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build()?;
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        *current = Some(Current {
            authorities,
            verifier,
        });
        Ok(true)
    }

    fn knows(&self, leaf: &[u8]) -> bool {
        let is_known = |name: &str| self.names.iter().any(|known| known == name);
        self.names.is_empty() || names(leaf).iter().any(|name| is_known(name))
    }

    fn current(&self) -> Option<Current> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        current.clone()
    }

    fn verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        let current = self.current().map(|current| current.verifier);
        current.ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))
    }
}

/// Builds a root store from certificates (DER).
///
/// # Errors
/// If a certificate is not a valid CA.
fn roots(ders: Vec<Vec<u8>>) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for der in ders {
        roots.add(der.into())?;
    }
    Ok(roots)
}

/// The common names and DNS names of a certificate (DER).
fn names(leaf: &[u8]) -> Vec<String> {
    let Ok((_, leaf)) = X509Certificate::from_der(leaf) else {
        return Vec::new();
    };
    let common = leaf.subject().iter_common_name();
    let common = common.filter_map(|name| name.as_str().ok());
    let alternative = leaf.subject_alternative_name().ok().flatten();
    let alternative = alternative
        .iter()
        .flat_map(|names| &names.value.general_names);
    let dns = alternative.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(*name),
        _ => None,
    });
    common.chain(dns).map(ToOwned::to_owned).collect()
}

impl ClientCertVerifier for ClientAuthorities {
    /// No hints: they would have to outlive the handshake, and clients without hints send the certificate that they
    /// have.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .verifier()?
            .verify_client_cert(leaf, intermediates, now)?;
        if self.knows(leaf) {
            Ok(verified)
        } else {
            Err(Error::InvalidCertificate(
                CertificateError::ApplicationVerificationFailure,
            ))
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier()?
            .verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier()?
            .verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let provider = ichor_certs::webhook_provider();
        provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
