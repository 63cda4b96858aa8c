//! Tests what remains of the text of a peer.

use super::*;

const CONFIGURATION: &str = r#"
version: v1alpha1
machine:
  type: worker
  token: short.token
  certSANs: [api.example.com]
  env: {MODE: node, PIN_TOKEN: "731"}
  registries:
    mirrors:
      example.com:
        endpoints: ["https://bob:Winter2026#x@mirror.example.com"]
    config:
      registry.example.com:
        auth: {username: robot-7, password: swordfish, auth: cm9ib3Q6dGlnZXItbGlseS05}
  files:
    - {op: create, path: /var/a, permissions: 384, content: "first-line-1\n  db_password = it's \"4\\2\"!\nreplicas: 1\n"}
---
apiVersion: v1alpha1
kind: ExtensionServiceConfig
name: agent
environment: [API=plum-tree-3]
"#;

#[test]
fn the_secrets_of_a_configuration_are_removed_in_every_spelling() {
    let redactor = Redactor::of(CONFIGURATION).expect("a configuration");
    for (text, want) in [
        ("cannot use short.token here", "cannot use (hidden) here"),
        ("swordfish is wrong", "(hidden) is wrong"),
        ("731 is wrong, not 17310", "(hidden) is wrong, not 17310"),
        (
            "invalid port \":Winter2026\" after host",
            "invalid port \":(hidden)\" after host",
        ),
        ("user robot-7", "user (hidden)"),
        ("bad value plum-tree-3", "bad value (hidden)"),
        ("bad \"API=plum-tree-3\"", "bad \"(hidden)\""),
        // Decoded, and encoded.
        ("login tiger-lily-9", "login (hidden)"),
        ("login c3dvcmRmaXNo failed", "login (hidden) failed"),
        // As Go quotes it, and as YAML wraps it.
        (
            r#"bad "first-line-1\n  db_password = it's \"4\\2\"!\n""#,
            r#"bad "(hidden)\n (hidden)\"!\n""#,
        ),
        (
            "unknown keys found during decoding:\nextra: |\n    first-\n    line-1\nmode: node\n",
            "unknown keys found during decoding: extra: | (hidden) mode: (hidden)",
        ),
        (
            "cannot construct !!str `swordfi...` into int",
            "cannot construct !!str `(hidden)...` into int",
        ),
    ] {
        assert_eq!(redactor.sanitize(text), want);
    }
}

#[test]
fn the_reason_remains() {
    let redactor = Redactor::of(CONFIGURATION).expect("a configuration");
    let nested = "1 error occurred:\n\t* v1alpha1.Config: 1 error occurred:\n\t* field \"port\" is wrong\n\n\n";
    assert_eq!(
        redactor.sanitize(nested),
        "v1alpha1.Config: field \"port\" is wrong"
    );
    for text in [
        "invalid machine node labels on line 1 of a worker",
        "\"api.example.com\" is not valid",
        "error decoding document v1alpha1/ExtensionServiceConfig/agent (line 9)",
        "kube-system/kube-controller-manager-control-plane-1 not ready",
        "open /var/lib/kubelet/pods/volumes/kubernetes/projected: no such file",
        "Get \"https://example.com/v2/a@sha256:0a1b\": größer",
    ] {
        assert_eq!(redactor.sanitize(text), text);
    }
    assert!(Redactor::of("{").is_none());
}

#[test]
fn unknown_secrets_are_recognized_by_their_form() {
    for (text, want) in [
        (
            "bad -----BEGIN EC KEY-----\nabc\n-----END EC KEY----- here",
            "bad (hidden) here",
        ),
        ("bad -----BEGIN EC KEY-----\nabc", "bad (hidden)"),
        (
            "key 5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU= differs",
            "key (hidden) differs",
        ),
        ("with a1b2c3.0123456789abcdef", "with (hidden)"),
        (
            "Get \"https://me:p@ss@example.com/a?api_key=x1&b=2\": EOF",
            "Get \"https://(hidden)@example.com/a?api_key=(hidden)\": EOF",
        ),
    ] {
        assert_eq!(remote(text), want);
    }
}

#[test]
fn a_text_is_one_bounded_line_without_control_characters() {
    assert_eq!(remote("a\r\n\tb\u{1b}[2J\u{202e}"), r"a b\u{1b}[2J\u{202e}");
    let long = remote(&"wörd ".repeat(100_000));
    assert!(long.starts_with("wörd wörd") && long.chars().count() <= REMOTE_MAX);
}

#[test]
fn a_file_loses_the_values_of_secrets_and_keeps_its_other_lines() {
    let mut redactor = Redactor::default();
    redactor.add_secret(&serde_json::json!({
        "kind": "ExtensionServiceConfig", "name": "vpn", "environment": ["LOGIN=marmalade"], "motto": "tangerine", "phrase": "Tr0ub&dor3", "pin": 48_151_623,
        "pem": BASE64_STANDARD.encode("first0123456789\nsecond0123456789"),
    }));
    redactor.add_credentials(&serde_json::json!({"password": "hunter", "hostname": "worker-7"}));
    for (line, want) in [
        ("signing in as marmalade now", "signing in as (hidden) now"),
        ("a tangerine for 48151623", "a (hidden) for (hidden)"),
        ("tried Tr0ub\\u0026dor3 once", "tried (hidden) once"),
        ("tried Tr0ub%26dor3 once", "tried (hidden) once"),
        ("sent dGFuZ2VyaW5l", "sent (hidden)"),
        ("read second0123456789", "read (hidden)"),
        ("worker-7 rejects hunter", "worker-7 rejects (hidden)"),
        (
            "GET https://me:pw@host/ token=abc (:authority=10.5.0.2:50000) --cert-auth=true --key-file=/system/a.key",
            "GET https://(hidden)@host/ token=(hidden) (:authority=10.5.0.2:50000) --cert-auth=true --key-file=/system/a.key",
        ),
        ("cut off: -----BEGIN KEY", "cut off: (hidden)"),
        (
            "the vpn has an ExtensionServiceConfig",
            "the vpn has an ExtensionServiceConfig",
        ),
    ] {
        let file = |line| format!("before\n{line}\n  after\n");
        assert_eq!(redactor.scrub(&file(line)), file(want));
    }
}

#[test]
fn a_known_secret_is_removed_in_its_usual_encodings() {
    let mut redactor = Redactor::default();
    redactor.add_credentials(
        &serde_json::json!({"http_proxy": "http://alice:s3%40cret%21x@proxy:3128"}),
    );
    redactor.add_secret(&serde_json::json!({"bootstraptoken": "a1b2c3.0123456789abcdef"}));
    for secret in [
        "s3%40cret%21x".to_owned(),
        "s3@cret!x".to_owned(),
        BASE64_STANDARD.encode("s3@cret!x"),
        BASE64_STANDARD.encode("alice:s3@cret!x"),
        "0123456789abcdef".to_owned(),
    ] {
        assert_eq!(
            redactor.scrub(&format!("it was {secret} then")),
            "it was (hidden) then",
            "{secret}"
        );
    }
}
