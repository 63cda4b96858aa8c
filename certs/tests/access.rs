//! Signs the requests of people.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use crate::common::{golden, golden_os, now};
use ichor_certs::access::{Grant, PrivateKey, Summary, sign};
use ichor_certs::{CertificateAuthority, SecretsBundle, keys};
use jiff::SignedDuration;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    PublicKeyData as _,
};
use x509_parser::prelude::{FromDer, X509Certificate};

const READER: Grant<'static> = Grant {
    organization: "os:reader",
    name: "alice@example.com",
    life: SignedDuration::from_hours(8),
};

fn ca() -> CertificateAuthority {
    let (crt, key) = golden_os("v1.14.yaml");
    CertificateAuthority::from_pem(crt.as_bytes(), key.as_bytes()).expect("a CA")
}

#[test]
fn only_the_key_of_a_signing_request_is_used() {
    let ca = ca();
    let mut greedy = CertificateParams::new(["10.5.0.2".to_owned()]).expect("a name");
    let subject = &mut greedy.distinguished_name;
    subject.push(DnType::OrganizationName, "os:admin");
    greedy.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    greedy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let rsa = keys::private_key(golden("rsa.key").as_bytes(), &[]).expect("RSA");
    for key in [
        KeyPair::generate_for(&rcgen::PKCS_ED25519),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384),
        KeyPair::try_from(rsa.as_slice()),
    ] {
        let key = key.expect("a key");
        let request = greedy.serialize_request(&key).and_then(|it| it.pem());
        let signed = sign(&ca, &request.expect("a request"), READER, now()).expect("signed");
        let der = keys::certificates(signed.certificate.as_bytes()).remove(0);
        let (_, certificate) = X509Certificate::from_der(&der).expect("a certificate");
        let subject = certificate.subject().to_string();
        assert_eq!(subject, "O=os:reader, CN=alice@example.com");
        assert_eq!(certificate.public_key().raw, key.subject_public_key_info());
        let usage = certificate.extended_key_usage().expect("one");
        let usage = usage.expect("usages").value;
        assert!(usage.client_auth && !usage.server_auth && !certificate.is_ca());
        assert_eq!(certificate.subject_alternative_name(), Ok(None));
        assert_eq!(signed.not_after, now() + READER.life);
    }
}

#[test]
fn a_certificate_belongs_to_its_key_and_ends_with_its_ca() {
    let ca = ca();
    let key = PrivateKey::for_talos().expect("a key");
    let other = PrivateKey::for_kubernetes().expect("a key");
    let request = key.signing_request().expect("a request");
    let late = ca.not_after() - SignedDuration::from_hours(1);
    let signed = sign(&ca, &request, READER, late).expect("signed");
    let summary = Summary::of(signed.certificate.as_bytes()).expect("a certificate");
    assert_eq!([summary.not_after, signed.not_after], [ca.not_after(); 2]);
    let saved = PrivateKey::from_pem(key.pem()).expect("the same key");
    assert!(saved.matches(&summary) && !other.matches(&summary));
}

#[test]
fn a_request_must_be_signed_with_its_key() {
    let request = PrivateKey::for_talos().and_then(|key| key.signing_request());
    let block = pem::parse(request.expect("a request")).expect("PEM");
    let mut der = block.contents().to_vec();
    *der.last_mut().expect("a signature") ^= 1;
    for text in [pem::encode(&pem::Pem::new(block.tag(), der)), String::new()] {
        sign(&ca(), &text, READER, now()).expect_err("no valid request");
    }
}

#[test]
fn the_end_of_every_ca_of_a_bundle_is_known() {
    let bundle = SecretsBundle::parse(golden("v1.14.yaml").as_bytes()).expect("a bundle");
    let names: Vec<_> = bundle.ca_expiry().iter().map(|(name, _)| *name).collect();
    assert_eq!(names, ["talos", "kubernetes", "etcd", "aggregator"]);
    assert_eq!(bundle.ca_expiry()[0].1, ca().not_after());
}
