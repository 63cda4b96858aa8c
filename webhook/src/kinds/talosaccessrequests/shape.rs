//! Validates the fields of a request on create. The CRD's rules keep them immutable, and limit `duration` and `inspect`.

use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::common::readable_text;
use ichor_crds::text::is_hidden;
use ichor_crds::{TalosAccessRequest, TalosRole};
use x509_parser::asn1_rs::Any;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::error::X509Error;
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_SIG_ED25519};
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

type Facts = crate::request::Facts<TalosAccessRequest>;

/// Size limits of RSA keys in bits.
const RSA_LEAST: usize = 2048;
const RSA_MOST: usize = 8192;

pub(super) fn cluster_name(facts: &Facts) -> Vec<FieldError> {
    let reference = facts.created().map(|spec| &spec.cluster_ref);
    validate_reference("spec.clusterRef.name", reference)
        .into_iter()
        .collect()
}

pub(super) fn reason(facts: &Facts) -> Vec<FieldError> {
    let Some(text) = facts.created().map(|spec| &spec.reason) else {
        return Vec::new();
    };
    let is_blank = |character: char| character.is_whitespace() || is_hidden(character);
    if text.chars().all(is_blank) {
        let why = "say why you need access";
        return vec![FieldError::required("spec.reason", why)];
    }
    readable_text("spec.reason", text).into_iter().collect()
}

/// Requires one certificate signing request, signed with its own key. Errors do not repeat its text, which may contain
/// a private key.
pub(super) fn csr(facts: &Facts) -> Vec<FieldError> {
    let error = facts.created().and_then(|spec| defect(&spec.csr));
    let create = "create one with openssl req -new -newkey ed25519 -nodes -keyout key.pem -subj /CN=me -out csr.pem";
    let error =
        error.map(|defect| FieldError::forbidden("spec.csr", format!("{defect}; {create}")));
    error.into_iter().collect()
}

fn defect(text: &str) -> Option<&'static str> {
    let Ok(blocks) = pem::parse_many(text) else {
        return Some("is not PEM");
    };
    if blocks
        .iter()
        .any(|block| block.tag().contains("PRIVATE KEY"))
    {
        return Some("contains a private key, which is now compromised; create a new key");
    }
    let [block] = blocks.as_slice() else {
        return Some("must be exactly one certificate signing request in PEM");
    };
    if block.tag() != "CERTIFICATE REQUEST" {
        return Some("is not a certificate signing request (-----BEGIN CERTIFICATE REQUEST-----)");
    }
    let Ok((rest, request)) = X509CertificationRequest::from_der(block.contents()) else {
        return Some("is not a valid certificate signing request");
    };
    if !rest.is_empty() {
        return Some("has extra data after the certificate signing request");
    }
    if !is_signed_for(&request.certification_request_info.subject_pki) {
        return Some(
            "has an unsupported key type: use Ed25519, ECDSA on P-256 or P-384, or RSA of 2048 to 8192 bits",
        );
    }
    match request.verify_signature() {
        Ok(()) => None,
        Err(X509Error::SignatureUnsupportedAlgorithm) => {
            Some("has an unsupported signature algorithm: use SHA-256 or SHA-384")
        }
        Err(_) => Some("is not signed with its own key"),
    }
}

/// Accepts the key types that Talos's own CAs accept and that are strong enough.
fn is_signed_for(key: &SubjectPublicKeyInfo<'_>) -> bool {
    let algorithm = &key.algorithm;
    match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => (RSA_LEAST..=RSA_MOST).contains(&rsa.key_size()),
        Ok(PublicKey::EC(_)) => {
            let curve = algorithm.parameters.as_ref().map(Any::as_oid);
            matches!(curve, Some(Ok(curve)) if curve == OID_EC_P256 || curve == OID_NIST_EC_P384)
        }
        _ => algorithm.algorithm == OID_SIG_ED25519,
    }
}

/// Warns about role os:admin, which allows everything on every node and cannot be revoked.
pub(super) fn admin(snapshot: &crate::request::Snapshot<TalosAccessRequest>) -> Option<String> {
    let spec = snapshot.facts.created()?;
    (spec.role == TalosRole::Admin).then(|| {
        format!(
            "os:admin can wipe nodes and read every Secret, and cannot be revoked for {}; os:reader is enough to inspect, os:operator to reboot",
            spec.duration
        )
    })
}
