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
    compare(bundle::CaKeys::MlDsaAndP384, "v1.15-ml-dsa-65.yaml");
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
    use KeyKind::{Ed25519, MlDsa44, MlDsa65, MlDsa87, P256, P384, Rsa};
    for (old, prefers_p384, with_pqc, want) in [
        (Ed25519, false, None, Ed25519),
        (Ed25519, true, None, P384),
        (Ed25519, true, Some(false), P384),
        (P256, false, None, P256),
        (P256, true, None, P384),
        (P384, false, None, P384),
        (P384, true, Some(true), MlDsa65),
        (Rsa(2048), true, None, Rsa(4096)),
        (MlDsa44, true, None, MlDsa44),
        (MlDsa87, true, None, MlDsa87),
        (MlDsa87, true, Some(true), MlDsa87),
        (MlDsa65, true, Some(false), P384),
    ] {
        let kind = old.successor(prefers_p384, with_pqc);
        let new = bundle::CaPair::create(bundle::Part::TalosApi, kind, now()).expect("a CA");
        assert_eq!(new.kind(), want, "{old}");
        let is_lowered = with_pqc == Some(false) && old.is_post_quantum();
        assert_eq!(want.is_weaker_than(old), is_lowered, "{old}");
    }
    for (weaker, old) in [(Ed25519, P384), (MlDsa65, MlDsa87), (Rsa(2048), P256)] {
        assert!(weaker.is_weaker_than(old), "{weaker}");
    }
}

#[test]
fn only_the_talos_ca_may_be_post_quantum_and_both_cas_of_a_rotation_count() {
    let at = "2027-06-01T00:00:00Z".parse().expect("a time");
    let classical = golden("v1.15.yaml");
    let old = bundle::CaPair::read(classical.as_bytes(), bundle::Part::TalosApi).expect("a CA");
    let is_post_quantum = |text: &str| {
        let bundle = SecretsBundle::parse(text.as_bytes()).expect("a bundle");
        bundle.is_post_quantum()
    };
    assert!(!is_post_quantum(&classical));
    for (file, kind) in [
        ("v1.15-ml-dsa-65.yaml", KeyKind::MlDsa65),
        ("v1.15-ml-dsa-87.yaml", KeyKind::MlDsa87),
    ] {
        let text = golden(file);
        let new = bundle::CaPair::read(text.as_bytes(), bundle::Part::TalosApi).expect(file);
        assert_eq!(new.kind(), kind);
        assert_eq!(bundle::check_values(text.as_bytes()), Ok(()));
        mint_client(new.authority(at).expect(file), Role::Admin, at).expect(file);
        let accepting = old.put_into(classical.as_bytes(), Some(new.certificate()));
        assert!(is_post_quantum(&text) && is_post_quantum(&accepting.expect(file)));
    }
    for part in [bundle::Part::Kubernetes, bundle::Part::Etcd] {
        let refused = bundle::CaPair::create(part, KeyKind::MlDsa65, now());
        assert!(refused.is_err_and(|error| error.to_string().contains("do not support")));
    }
}
