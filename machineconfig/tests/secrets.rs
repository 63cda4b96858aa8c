//! Secrets bundles.

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{Objects, golden};
use ichor_machineconfig::Secrets;

/// Other tools write the same fields with capitals, underscores or `cert`.
#[test]
fn other_spellings_are_read() {
    let bundle = golden("v1.13/secrets.yaml");
    let want = Objects::new("v1.13", "controlplane");
    for (one, other) in [
        ("k8sserviceaccount:", "K8sServiceAccount:"),
        ("trustdinfo:", "trustd_info:"),
        ("crt:", "cert:"),
        ("certs:", "Certs:"),
    ] {
        let mut objects = Objects::new("v1.13", "controlplane");
        objects.secrets = Secrets::parse(&bundle.replace(one, other)).unwrap();
        assert_eq!(objects.render(), want.render(), "{other}");
    }
}

#[test]
fn empty_documents_around_a_bundle_are_ignored() {
    let bundle = golden("v1.13/secrets.yaml");
    let want = Objects::new("v1.13", "controlplane");
    let mut objects = Objects::new("v1.13", "controlplane");
    objects.secrets = Secrets::parse(&format!("---\n# prod\n---\n{bundle}---\n")).unwrap();
    assert_eq!(objects.render(), want.render());
}

#[test]
fn errors_name_the_field_and_no_value() {
    let bundle = golden("v1.13/secrets.yaml");
    let field = |name: &str| {
        let mut lines = bundle.lines().map(str::trim);
        lines
            .find(|line| line.starts_with(name))
            .unwrap()
            .to_owned()
    };
    for (one, other, want) in [
        (
            field("token: "),
            "token:".to_owned(),
            "has no trustdinfo.token",
        ),
        (
            field("secretbox"),
            String::new(),
            "has no secrets.secretboxencryptionsecret",
        ),
        (
            "    k8s:".to_owned(),
            "    other:".to_owned(),
            "has no certs.k8s.crt",
        ),
        (
            field("key: "),
            "key: hunter2".to_owned(),
            "certs.etcd.key of the secrets bundle is not PEM",
        ),
        (
            field("key: "),
            "key: aHVudGVyMg==".to_owned(),
            "certs.etcd.key of the secrets bundle is not PEM",
        ),
        (
            field("key: "),
            "key: \"hunter2".to_owned(),
            "the secrets bundle cannot be read: line",
        ),
    ] {
        let error = Secrets::parse(&bundle.replace(&one, &other)).unwrap_err();
        assert!(error.to_string().contains(want), "{error}");
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    }
    assert!(Secrets::parse("").is_err());
}
