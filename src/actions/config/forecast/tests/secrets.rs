//! [never-show-secrets]

use super::mistyped::{MARK, mistyped};
use super::*;
use proptest::prelude::*;

/// Returns all formats for the commit that adds a patch, and for its revert.
fn outputs(patch: &str, is_secret: bool) -> String {
    let mut without = Files::prod();
    without.0.truncate(2);
    let mut with = without.clone();
    if is_secret {
        with.secret(patch);
    } else {
        with.patch("login", patch);
    }
    let both = [(&without, &with), (&with, &without)].map(|(old, new)| {
        match compare(&old.sources(), &new.sources()) {
            Ok(report) => [text(&report), markdown(&report), json!(report).to_string()].concat(),
            Err(error) => format!("{error:#}"),
        }
    });
    both.concat()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn no_format_has_a_part_of_a_mistyped_password(patch in mistyped(), is_secret: bool) {
        let output = outputs(&patch, is_secret);
        prop_assert!(!output.contains(MARK), "{output}");
    }
}

#[test]
fn what_looks_like_a_credential_is_hidden_in_any_field() {
    for (setting, is_shown) in [
        ("a: ZEBRA", true),
        ("a: gate=ZEBRA", true),
        ("a: 'https://ZEBRA.example.com/v2'", true),
        ("Authorization: ZEBRA", false),
        ("a: Bearer ZEBRA", false),
        ("a: 'X-Api-Key: ZEBRA'", false),
        ("bmc-pw: ZEBRA", false),
        ("a: 'user:ZEBRA@tcp(db)/a'", false),
        ("a: 'ZEBRA:v1@sha256:ab'", true),
        ("a: psk=ZEBRA", false),
        ("a: 'b=c key=ZEBRA'", false),
        ("a: 'https://example.com/ping/ZEBRA'", false),
    ] {
        for place in [
            "machine: {kubelet: {extraArgs: {@}}}",
            "machine: {sysctls: {@}}",
        ] {
            let output = outputs(&place.replace('@', setting), false);
            assert!(output.contains("+ machine."), "{output}");
            assert_eq!(output.contains("ZEBRA"), is_shown, "{output}");
        }
    }
}

#[test]
#[rustfmt::skip]
fn a_secret_is_compared_or_unknown() {
    let encrypted: Edit = |files| files.secret("ENC[AES256_GCM,data:a]")["sops"] = json!({"mac": "a"});
    let decrypted: Edit = |files| _ = files.secret("machine: {sysctls: {vm.a: '1'}}");
    let external: Edit = |files| *files.secret("") = json!({"kind": "SealedSecret", "metadata": {"name": "password"}, "spec": {"encryptedData": "a"}});
    let bundle: Edit = |files| files.0.push(json!({"kind": "Secret", "metadata": {"name": "bundle"}, "data": {"bundle": "ENC[a]"}, "sops": {}}));
    let unknown = &["prod: some effects are unknown", "unknown: the effect of patch login"];
    check(&[
        ("the same ciphertext", encrypted, |files| files.object("password")["sops"]["mac"] = json!("b"), 0, &["assumed: these unread Secrets"]),
        ("a renamed patch", encrypted, |files| files.object("login")["metadata"]["name"] = json!("other"), 0, &[]),
        ("another ciphertext", encrypted, |files| files.object("password")["stringData"]["patch"] = json!("ENC[AES256_GCM,data:b]"), 1, unknown),
        ("a deletion", encrypted, |files| _ = files.patch("z", "machine: {env: {$patch: delete}}"), 1, &["whether a deletion concerns"]),
        ("a wrong key", encrypted, |files| files.spec("login")["secretRef"]["key"] = json!("pach"), 2, &["has nothing in key"]),
        ("a new patch", nothing, encrypted, 1, unknown),
        ("another target", encrypted, |files| files.spec("login")["target"] = json!({"role": "worker"}), 1, &["cp-1, cp-2, cp-3: may change"]),
        ("a removed Secret", decrypted, |files| files.remove("password"), 1, unknown),
        ("a SealedSecret", external, |files| files.spec("password")["encryptedData"] = json!("b"), 1, unknown),
        ("a decrypted Secret", nothing, decrypted, 1, &["+ machine.sysctls.vm.a   (patch login)"]),
        ("a hidden acceptance", nothing, |files| _ = files.secret("machine: {features: {kubePrism: {port: 7999}}}"), 1, &["# kubePrism: after the merge"]),
        ("another bundle", bundle, |files| files.object("bundle")["data"]["bundle"] = json!("ENC[b]"), 1, &["whether Secret bundle still has the keys"]),
    ]);
}

#[test]
fn a_migration_shows_no_loss_of_the_keys_of_the_sample() {
    let mut old = Files::prod();
    old.remove("kubelet");
    old.spec("prod")["talosVersion"] = json!("v1.14.0");
    let mut new = old.clone();
    new.spec("prod")["versionContract"] = json!("v1.14");
    let output = text(&compare(&old.sources(), &new.sources()).expect("a report"));
    assert!(
        output.contains("+ document KubeEtcdEncryptionConfig"),
        "{output}"
    );
    assert!(!output.contains("EncryptionSecret"), "{output}");
}
