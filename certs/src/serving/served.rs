//! The current serving certificate, which can be replaced without a restart.

use super::plan::verify;
use super::rejection::Rejection;
use super::{Injected, Wanted};
use crate::keys;
use crate::webhook_provider;
use crate::x509::{self, Validity};
use arc_swap::ArcSwapOption;
use jiff::Timestamp;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::fmt;
use std::sync::Arc;

/// Why a new certificate is rejected. The previous one stays in use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OfferError {
    /// The text contains no certificate.
    #[error("the serving certificate is not a PEM certificate")]
    NoCertificate,
    /// The key is invalid.
    #[error("the key of the serving certificate {0}")]
    Key(#[from] keys::KeyError),
    /// The algorithm of the key is not supported.
    #[error("the key of the serving certificate has an unsupported algorithm")]
    KeyKind,
    /// The key does not belong to the certificate, for example in the middle of a renewal.
    #[error("the serving certificate and its key do not match")]
    Mismatch,
    /// Clients would reject the certificate.
    #[error("API servers do not accept the serving certificate: {0}")]
    NotAccepted(Rejection),
}

/// The result of offering a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    /// New handshakes use it.
    Served,
    /// It was already in use.
    Known,
    /// Its CA has not been in the webhook configurations long enough. Until then the previous certificate stays in use.
    Waits,
}

/// The serving certificate, if there is one. Without one, handshakes fail and the process is not ready, but keeps
/// running [stay-up-when-unready].
pub struct ServedCertificate {
    wanted: Wanted,
    current: ArcSwapOption<CertifiedKey>,
}

impl ServedCertificate {
    /// Creates it without a certificate.
    pub fn new(wanted: Wanted) -> Self {
        Self {
            wanted,
            current: ArcSwapOption::empty(),
        }
    }

    /// Uses a certificate for new handshakes, if clients that trust the injected CAs accept it. Otherwise the previous
    /// one stays in use.
    pub fn offer(
        &self,
        certificate: &[u8],
        key: &[u8],
        injected: Injected<'_>,
        now: Timestamp,
    ) -> Result<Offer, OfferError> {
        let chain: Vec<CertificateDer<'static>> = keys::certificates(certificate)
            .into_iter()
            .map(CertificateDer::from)
            .collect();
        let leaf = chain.first().ok_or(OfferError::NoCertificate)?.clone();
        let point = x509::parse(&leaf)
            .map(|leaf| leaf.public_key().subject_public_key.data.to_vec())
            .ok_or(OfferError::NoCertificate)?;
        let pkcs8 = keys::private_key(key, &point)?;
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pkcs8.to_vec()));
        let key = webhook_provider()
            .key_provider
            .load_private_key(key)
            .map_err(|_| OfferError::KeyKind)?;
        let pair = CertifiedKey::new(chain, key);
        pair.keys_match().map_err(|_| OfferError::Mismatch)?;
        let names = &self.wanted.names;
        verify_chain(&pair.cert, injected.bundle, now, names).map_err(OfferError::NotAccepted)?;
        if let Some(before) = self.current.load().as_ref() {
            if before.cert == pair.cert {
                return Ok(Offer::Known);
            }
            let settled = signer(&pair.cert, injected.settled, now, names).is_some();
            let by_another = signer(&before.cert, injected.bundle, now, names).is_some_and(|ca| {
                let ca = keys::certificate_pem(&ca);
                signer(&pair.cert, ca.as_bytes(), now, names).is_none()
            });
            if by_another && !settled {
                return Ok(Offer::Waits);
            }
        }
        self.current.store(Some(Arc::new(pair)));
        Ok(Offer::Served)
    }

    /// Whether clients that trust `ca_bundle` accept the current certificate. This is the readiness of the webhook.
    pub fn is_accepted_by(&self, ca_bundle: &[u8], now: Timestamp) -> bool {
        self.current
            .load()
            .as_ref()
            .is_some_and(|pair| signer(&pair.cert, ca_bundle, now, &self.wanted.names).is_some())
    }

    /// The current leaf certificate.
    pub fn leaf(&self) -> Option<CertificateDer<'static>> {
        self.current.load().as_ref()?.cert.first().cloned()
    }

    /// The validity of the current leaf certificate.
    pub fn validity(&self) -> Option<Validity> {
        validity(&self.leaf()?)
    }

    /// The validity of the CA in `ca_bundle` that clients verify the current certificate with.
    pub fn signer_validity(&self, ca_bundle: &[u8], now: Timestamp) -> Option<Validity> {
        let current = self.current.load();
        let pair = current.as_ref()?;
        validity(&signer(&pair.cert, ca_bundle, now, &self.wanted.names)?)
    }
}

fn validity(certificate: &[u8]) -> Option<Validity> {
    x509::validity(&x509::parse(certificate)?)
}

/// The CA in `ca_bundle` with which clients accept `chain` for all `names`.
fn signer(
    chain: &[CertificateDer<'_>],
    ca_bundle: &[u8],
    now: Timestamp,
    names: &[String],
) -> Option<CertificateDer<'static>> {
    verify_chain(chain, ca_bundle, now, names).ok()
}

/// As [`signer`], but returns the error of the best matching CA.
fn verify_chain(
    chain: &[CertificateDer<'_>],
    ca_bundle: &[u8],
    now: Timestamp,
    names: &[String],
) -> Result<CertificateDer<'static>, Rejection> {
    let (leaf, intermediates) = chain.split_first().ok_or(Rejection::Unreadable)?;
    let mut nearest = Rejection::NoBundle;
    for ca in keys::certificates(ca_bundle) {
        let ca = CertificateDer::from(ca);
        match verify(leaf, intermediates, &ca, now, names) {
            Ok(()) => return Ok(ca),
            Err(refused) => nearest = nearest.max(refused),
        }
    }
    Err(nearest)
}

impl ResolvesServerCert for ServedCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current.load_full()
    }
}

impl fmt::Debug for ServedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServedCertificate")
            .field("names", &self.wanted.names)
            .field("served", &self.current.load().is_some())
            .finish_non_exhaustive()
    }
}
