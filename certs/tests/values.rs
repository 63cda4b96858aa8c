//! The forms of the tokens and keys in a bundle.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use crate::common::{base64, encode, golden};
use ichor_certs::SecretsBundle;
use ichor_certs::bundle::{ValueError, check_values};
use ichor_certs::file::FileError;

const SECRETBOX: &str = "secrets.secretboxencryptionsecret";

/// A bundle of talosctl with another value in one field.
fn with(field: &str, value: &str) -> String {
    let text = golden("v1.14.yaml");
    let after = |at: usize, key: &str| {
        at + text[at..].find(&format!("{key}:")).expect(field) + key.len() + 1
    };
    let start = field.split('.').fold(0, after);
    let end = start + text[start..].find('\n').expect("a line");
    format!("{} {value}{}", &text[..start], &text[end..])
}

#[test]
fn values_that_work_in_talos_are_accepted() {
    let old = |size| with(SECRETBOX, &encode(&vec![7; size])).replace("secretbox", "aescbc");
    let both = format!(
        "{}\n    aescbcencryptionsecret: {}",
        encode(&[1; 32]),
        encode(&[2; 32])
    );
    for text in [
        golden("v1.9.yaml"),
        golden("v1.14.yaml"),
        old(32),
        old(16),
        with(SECRETBOX, &both),
        with(SECRETBOX, &format!("{}B=", "A".repeat(42))),
        with("cluster.id", "a-_bL2eCgn1gK2Q1W0Ph5A8FCH5X2abl3pRm5gGxLub="),
        with("cluster.id", "production"),
        with("trustdinfo.token", "Chosen-by-$omebody"),
        with("trustdinfo.token", "4711"),
        with("secrets.bootstraptoken", "123456.1234567890123450"),
        with(
            "certs.k8sserviceaccount.key",
            &base64(&golden("ecdsa-p384.key")),
        ),
        with(
            "certs.etcd.crt",
            &base64(&golden("rsa.crt").replace('\n', "\r\n")),
        ),
    ] {
        assert_eq!(check_values(text.as_bytes()), Ok(()), "{text}");
    }
}

/// The cluster can still be dialled.
#[test]
fn a_wrong_value_is_named_by_its_field() {
    let key = golden("rsa.key");
    let lines: Vec<_> = key.lines().collect();
    let cut = [&lines[..3], &lines[4..]].concat().join("\n");
    for (field, value) in [
        (SECRETBOX, "${SECRETBOX}".to_owned()),
        (SECRETBOX, encode(&[7; 16])),
        (SECRETBOX, "1234567890".to_owned()),
        (SECRETBOX, encode(&[0xff; 32]).replace('/', "_")),
        ("cluster.id", "$CLUSTER_ID".to_owned()),
        ("cluster.secret", "changeme".to_owned()),
        (
            "secrets.bootstraptoken",
            "ABCDEF.0123456789abcdef".to_owned(),
        ),
        (
            "secrets.bootstraptoken",
            "abcdef.0123456789abcde".to_owned(),
        ),
        (
            "secrets.bootstraptoken",
            "abcdef0123456789abcdef".to_owned(),
        ),
        ("trustdinfo.token", "abc123.${SECRET}".to_owned()),
        ("trustdinfo.token", "${TRUSTD_TOKEN}".to_owned()),
        ("trustdinfo.token", "'{{ .Values.token }}'".to_owned()),
        ("trustdinfo.token", "op://vault/talos/token".to_owned()),
        ("trustdinfo.token", "<path:talos#token>".to_owned()),
        ("trustdinfo.token", "'******'".to_owned()),
        ("certs.etcd.crt", base64(&key)),
        ("certs.k8s.key", "${K8S_KEY}".to_owned()),
        ("certs.k8saggregator.key", base64(&golden("rsa.crt"))),
        ("certs.k8sserviceaccount.key", base64(&cut)),
    ] {
        let bundle = SecretsBundle::parse(with(field, &value).as_bytes()).expect(field);
        let error = bundle.check_values().expect_err(&value);
        let shown = format!("{error} {error:?}");
        assert!(
            shown.starts_with(&format!("{field} of the secrets bundle is not")),
            "{shown}"
        );
        assert!(!shown.contains(value.trim_matches('\'')), "{shown}");
    }
}

/// `envsubst` leaves nothing of a variable that is not set.
#[test]
fn an_empty_value_is_missing() {
    for field in [SECRETBOX, "trustdinfo.token", "certs.etcd.key"] {
        let checked = check_values(with(field, "").as_bytes());
        assert_eq!(checked, Err(ValueError::Missing { field }));
    }
}

#[test]
fn an_encrypted_value_is_named_as_such() {
    let value = "ENC[AES256_GCM,data:c2VjcmV0,iv:aXY=,tag:dGFn,type:str]";
    for field in [SECRETBOX, "trustdinfo.token", "certs.os.key"] {
        let text = with(field, value);
        let want = Err(ValueError::File(FileError::Encrypted));
        assert_eq!(check_values(text.as_bytes()), want, "{field}");
        let can_be_dialled = SecretsBundle::parse(text.as_bytes()).is_ok();
        assert_eq!(can_be_dialled, field != "certs.os.key");
    }
}
