//! Creating secrets bundles: they have the same content as those of Talos, except for the random values.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common::{golden, now};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ichor_certs::mint::mint_client;
use ichor_certs::{KeyKind, Role, SecretsBundle, bundle, keys};
use std::collections::BTreeSet;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The lines of a bundle: what is before the value, and the value.
fn entries(text: &str) -> Vec<(&str, &str)> {
    let lines = text.lines();
    let split = lines.map(|line| line.split_once(": ").unwrap_or((line, "")));
    split
        .map(|(name, value)| (name, value.trim_matches('"')))
        .collect()
}

fn pem(value: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(value).ok()?).ok()
}

/// Everything about a CA certificate that is not random.
fn properties(pem: &str) -> String {
    let der = keys::certificates(pem.as_bytes()).remove(0);
    let (_, ca) = X509Certificate::from_der(&der).expect("a certificate");
    let life = ca.validity().not_after.timestamp() - ca.validity().not_before.timestamp();
    let usage = ca.key_usage().expect("valid extensions").map(|it| it.value);
    let purposes = ca.extended_key_usage().expect("valid extensions");
    let constraints = ca.basic_constraints().expect("valid extensions");
    format!(
        "{} {:?} {life} {usage:?} {:?} {constraints:?}",
        ca.subject(),
        ca.public_key().algorithm,
        purposes.map(|it| it.value),
    )
}

#[test]
fn a_new_bundle_differs_from_one_of_talos_only_in_its_random_values() {
    compare(bundle::CaKeys::Ed25519AndP256, "v1.14.yaml");
    compare(bundle::CaKeys::P384, "v1.15.yaml");
}

fn compare(keys: bundle::CaKeys, reference: &str) {
    let created = bundle::create(keys, now()).expect("a bundle");
    let reference = golden(reference);
    let (own, theirs) = (entries(&created), entries(&reference));
    let names = |entries: &[(&str, &str)]| -> Vec<String> {
        entries.iter().map(|(name, _)| (*name).to_owned()).collect()
    };
    assert_eq!(names(&own), names(&theirs));
    let mut values = BTreeSet::new();
    for ((name, own), (_, theirs)) in own.iter().zip(&theirs) {
        assert!(own.is_empty() || values.insert(*own), "{name} is not new");
        match (pem(own), pem(theirs)) {
            (Some(own), Some(theirs)) if name.trim() == "crt" => {
                assert_eq!(properties(&own), properties(&theirs));
            }
            // The label and the size of a key. The numbers of an RSA key vary by some bytes.
            (Some(own), Some(theirs)) => {
                assert_eq!(own.lines().next(), theirs.lines().next());
                assert!(own.len().abs_diff(theirs.len()) < 16, "{name}");
            }
            _ => assert_eq!(own.len(), theirs.len(), "{name}"),
        }
    }

    let bundle = SecretsBundle::parse(created.as_bytes()).expect("a valid bundle");
    let ca = bundle.os_ca(now()).expect("a valid CA");
    mint_client(ca, Role::Admin, now()).expect("a client certificate");
    bundle.kubernetes_ca(now()).expect("a valid CA");
}

#[test]
fn a_rotation_never_weakens_a_ca() {
    use KeyKind::{Ed25519, P256, P384, Rsa};
    for (old, prefers_p384, want) in [
        (Ed25519, false, Ed25519),
        (Ed25519, true, P384),
        (P256, false, P256),
        (P256, true, P384),
        (P384, false, P384),
        (Rsa, true, Rsa),
    ] {
        let kind = old.successor(prefers_p384);
        let new = bundle::CaPair::create(bundle::Part::TalosApi, kind, now()).expect("a CA");
        assert_eq!(new.kind(), want, "{old}");
        assert!(!want.is_weaker_than(old), "{old}");
    }
    assert!(Ed25519.is_weaker_than(P384));
}
