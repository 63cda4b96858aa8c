//! Decides the next step of a rotation. Pure, so that tests can simulate years.

use super::rejection::Rejection;
use super::{Injected, ServingSecret, Wanted};
use crate::keys;
use crate::x509;
use jiff::Timestamp;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::time::Duration;

/// One change of the Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create a new CA and a leaf, because none is valid.
    MakeAll,
    /// Add a new CA to the start of the bundle. The leaf is not renewed until the bundle is injected everywhere.
    AddAuthority,
    /// Issue a new leaf from the first CA.
    IssueLeaf,
    /// Remove expired CAs from the bundle.
    DropExpired,
    /// No change is required.
    Keep,
}

/// Decides the next step.
pub fn plan(
    stored: Option<&ServingSecret>,
    injected: Injected<'_>,
    now: Timestamp,
    wanted: &Wanted,
) -> Step {
    let Wanted { names, lifetimes } = wanted;
    let Some(stored) = stored else {
        return Step::MakeAll;
    };
    let authority = &stored.authority;
    if now < authority.not_before() || now > authority.not_after() {
        return Step::MakeAll;
    }
    let all: Vec<&CertificateDer<'_>> = std::iter::once(authority.certificate_der())
        .chain(&stored.older)
        .collect();
    let accepted = all
        .iter()
        .any(|ca| verifies(&stored.leaf, &[], ca, now, names));
    if !accepted || !stored.is_pair() {
        return Step::IssueLeaf;
    }
    // A CA that does not issue certificates yet is not replaced; otherwise no CA would ever be known long enough.
    let current = verifies(&stored.leaf, &[], authority.certificate_der(), now, names);
    let left = now.duration_until(authority.not_after());
    if current && left <= lifetimes.authority_renew_before {
        return Step::AddAuthority;
    }
    let ends = stored
        .leaf_not_after()
        .is_none_or(|end| now.duration_until(end) <= lifetimes.leaf_renew_before);
    if (!current || ends) && is_settled(stored, injected) {
        return Step::IssueLeaf;
    }
    if stored.older.iter().any(|ca| has_expired(ca, now)) {
        return Step::DropExpired;
    }
    Step::Keep
}

/// Whether every API server accepts certificates of the first CA.
fn is_settled(stored: &ServingSecret, injected: Injected<'_>) -> bool {
    let first = stored.authority.certificate_der();
    keys::certificates(injected.settled)
        .iter()
        .any(|ca| ca.as_slice() == first.as_ref())
}

pub(super) fn has_expired(ca: &[u8], now: Timestamp) -> bool {
    let validity = x509::parse(ca).and_then(|ca| x509::validity(&ca));
    validity.is_none_or(|validity| now > validity.not_after)
}

/// Whether a client that trusts `ca` accepts `leaf` for each of `names`.
pub(super) fn verifies(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    ca: &CertificateDer<'_>,
    now: Timestamp,
    names: &[String],
) -> bool {
    verify(leaf, intermediates, ca, now, names).is_ok()
}

/// As [`verifies`], with the reason. The client is an API server, so this follows Go's `crypto/x509`: a certificate
/// that is itself trusted requires no signature, and may also be a CA (as created by `openssl req -x509`). webpki
/// rejects every CA as a server certificate.
pub(super) fn verify(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    ca: &CertificateDer<'_>,
    now: Timestamp,
    names: &[String],
) -> Result<(), Rejection> {
    let parsed = webpki::EndEntityCert::try_from(leaf).map_err(|_| Rejection::Unreadable)?;
    if leaf == ca {
        is_a_servers(leaf, now)?;
    } else {
        let anchors = [webpki::anchor_from_trusted_cert(ca).map_err(|_| Rejection::Untrusted)?];
        let seconds = u64::try_from(now.as_second()).unwrap_or_default();
        parsed
            .verify_for_usage(
                crate::webhook_provider()
                    .signature_verification_algorithms
                    .all,
                &anchors,
                intermediates,
                UnixTime::since_unix_epoch(Duration::from_secs(seconds)),
                webpki::KeyUsage::server_auth(),
                None,
                None,
            )
            .map_err(|error| rejection(&error))?;
    }
    let other = names.iter().find(|name| {
        let name = ServerName::try_from(name.as_str()).ok();
        name.is_none_or(|name| parsed.verify_is_valid_for_subject_name(&name).is_err())
    });
    other.map_or(Ok(()), |name| Err(Rejection::Name(name.clone())))
}

/// The remaining checks for a certificate that is itself trusted.
fn is_a_servers(leaf: &CertificateDer<'_>, now: Timestamp) -> Result<(), Rejection> {
    let parsed = x509::parse(leaf).ok_or(Rejection::Unreadable)?;
    let validity = x509::validity(&parsed).ok_or(Rejection::Unreadable)?;
    if now < validity.not_before || now > validity.not_after {
        return Err(Rejection::Time);
    }
    match parsed.extended_key_usage() {
        Ok(Some(usage)) if !usage.value.server_auth && !usage.value.any => Err(Rejection::Usage),
        Ok(_) => Ok(()),
        Err(_) => Err(Rejection::Unreadable),
    }
}

fn rejection(error: &webpki::Error) -> Rejection {
    use webpki::Error as E;
    match error {
        E::CaUsedAsEndEntity => Rejection::Authority,
        E::CertExpired { .. } | E::CertNotValidYet { .. } => Rejection::Time,
        E::RequiredEkuNotFoundContext(_) => Rejection::Usage,
        E::UnknownIssuer | E::InvalidSignatureForPublicKey => Rejection::Untrusted,
        _ => Rejection::Other,
    }
}
