use super::*;
use serde_json::json;

fn found(text: &str) -> String {
    Credential::first_in(text).map_or_default(|kind| kind.to_string())
}

#[track_caller]
fn check(text: &str, want: &str) {
    let found = found(text);
    assert!(
        found.ends_with(want) && found.is_empty() == want.is_empty() && !found.contains("hunter2"),
        "{text}: {found}"
    );
}

#[test]
#[rustfmt::skip]
fn a_value_in_a_field_for_credentials_is_found() {
    for (text, want) in [
        ("machine: {registries: {config: {r.example: {auth: {username: a, password: hunter2}}}}}", "in password"),
        ("machine: {registries: {config: {r.example: {auth: {username: a}}}}}", ""),
        ("{kind: RegistryAuthConfig, auth: YTpi}", "in auth"),
        ("{kind: RegistryAuthConfig, identityToken: a}", "in identityToken"),
        ("password: 123456", "in password"),
        ("keys: [{slot: 0, static: {passphrase: correct horse}}]", "in passphrase"),
        ("keys: [{slot: 0, nodeID: {}}]", ""),
        ("privateKey: /AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", "in privateKey"),
        ("publicKey: AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", ""),
        ("clientIdentity: {key: LS0tLS1CRUdJTiBFQyBQUklWQVRFIEtFWS0t}", "a private key"),
        ("ca: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0t", ""),
        ("extraManifestHeaders: {Authorization: Bearer hunter2}", "in Authorization"),
        ("machine: {env: {DB_PASS: hunter2}}", "in DB_PASS"),
        ("machine: {env: {GRPC_GO_LOG_SEVERITY_LEVEL: info, BYPASS: a}}", ""),
        ("- {op: add, path: /machine/env/PASSWORD, value: hunter2}", "in PASSWORD"),
        ("- {op: remove, path: /machine/env/PASSWORD}", ""),
        ("password: {$patch: delete}", ""),
        ("password: ''", ""),
        ("password: ${PASSWORD}", ""),
        ("{username: a, password: ${PASSWORD}}", ""),
        ("{username: ${USER}, password: hunter2}", "in password"),
        ("password: '{{ .Values.password }}'", ""),
        ("password: ENC[AES256_GCM,data:YQ==,type:str]", ""),
        ("# password: hunter2\na: b # TS_AUTHKEY=hunter2", ""),
        ("\u{feff}---\r\n---\r\n# a\r\npassword: hunter2\r\n", "in password"),
        ("{\"password\":\"hunter2\"}", "in password"),
        ("extraArgs: {service-account-max-token-expiration: 24h, anonymous-auth: 'false', token-auth-file: /a}", ""),
    ] {
        check(text, want);
    }
}

#[test]
#[rustfmt::skip]
fn free_text_needs_a_private_key_or_a_named_credential() {
    for (content, want) in [
        ("TS_AUTHKEY=hunter2", "in TS_AUTHKEY"),
        ("TS_AUTHKEY=${TS_AUTHKEY}", ""),
        ("TS_AUTHKEY=${TS_AUTHKEY:=none}", ""),
        ("TS_AUTHKEY= TS_ROUTES=10.5.0.0/24", ""),
        ("TS_KUBE_SECRET=tailscale", ""),
        ("TS_EXTRA_ARGS=--accept-routes --authkey=hunter2", "in --authkey"),
        ("JWT_SECRET=tiger", "in JWT_SECRET"),
        ("siderolink.api=https://omni.example?jointoken=hunter2&a=b", "in jointoken"),
        ("http://me:hunter2@proxy.example:3128", "a password in a URL"),
        ("http://${USER}:${PASSWORD}@proxy.example:3128", ""),
        ("https://example.com:443/a@b?ref=main", ""),
        ("oci://ghcr.example/a:v1@sha256:00", ""),
        ("[auth]\n  username = \"a\"\n  password = \"hunter2\"\n", "in password"),
        ("[plugins]\n  # password = \"hunter2\"\n  discard_unpacked_layers = false\n", ""),
        ("#!/bin/sh\nlogin --password hunter2\n", "in --password"),
        ("#!/bin/sh\nTOKEN=$(cat /a)\ncurl -H \"Authorization: Bearer $TOKEN\" a\necho \"password: \" >&2\n", ""),
        ("#!/bin/sh\ncurl -H \"Authorization: Bearer hunter2\" a\n", "in Authorization"),
        ("curl -H \"Authorization: Bearer $TOKEN\" a", ""),
        ("password: $PASSWORD", ""),
        ("password: $hunter2", "in password"),
        ("-----BEGIN PRIVATE KEY-----\nhunter2\n", "a private key"),
        ("-----BEGIN CERTIFICATE-----\nAAAA\n", ""),
        ("AGE-SECRET-KEY-1HUNTER2", "a private key"),
        ("kind: Secret\nstringData: {anything: hunter2}\n", "the data of a Secret"),
        ("kind: Secret\nstringData: {username: a, ca.crt: b, key: '${KEY}'}\n", ""),
        ("env:\n- {name: API_TOKEN, value: hunter2}\n", "in API_TOKEN"),
        ("env:\n- {name: API_TOKEN, valueFrom: {secretKeyRef: {name: a, key: token}}}\n", ""),
        ("args: [--token, hunter2]\n", "in --token"),
        ("args: [--token, $(TOKEN), --private-key=/etc/tls/a.key]\n", ""),
        ("automountServiceAccountToken: true\nsecret: cilium-ca\nexistingSecret: route53\n", ""),
        ("[auth]\n  password = \"k9(hunter2\"\n", "in password"),
        ("DB_PASSWORD=k9(hunter2", "in DB_PASSWORD"),
        ("DB_PASSWORD=$9hunter2", "in DB_PASSWORD"),
        ("#!/bin/sh\nPASSWORD=$1\nTOKEN=\"$token\"\nAPI_KEY={{ .key }}\ntoken = read(path)\n", ""),
        ("http://me:a(hunter2@proxy.example:3128", "a password in a URL"),
        ("https://ghp_hunter2A1b2C3d4E5f6G7h8I9j0@git.example/a.yaml", "a password in a URL"),
        ("ssh://git@git.example/a", ""),
        ("TLS_KEY=-----BEGIN PRIVATE KEY-----hunter2", "a private key"),
        ("grep -e '-----BEGIN PRIVATE KEY-----' a", ""),
        ("MONITOR ups@nas.example 1 remote hunter2 secondary\nSHUTDOWNCMD /sbin/poweroff\n", "in MONITOR"),
        ("MONITOR ups@nas.example 1 remote ${PASSWORD} secondary", ""),
        ("TS_AUTHKEY=file:/var/lib/ts/key", ""),
        ("example.com/auth: oidc", ""),
        ("kind: Secret\nstringData: {url: a, type: helm, project: b, enableOCI: 'true'}\n", ""),
        ("data:\n- {secretKey: s3AccessKeyId, remoteRef: {key: a}}\n", ""),
        ("description: The token is a secret, and so is the password\n", ""),
    ] {
        check(&json!({"machine": {"files": [{"content": content}]}}).to_string(), want);
    }
}

#[test]
fn every_free_text_of_an_object_is_searched() {
    let text = "password: hunter2";
    for (spec, want) in [
        (json!({"patch": text}), Some("spec.patch")),
        (json!({"schematic": text}), Some("spec.schematic")),
        (
            json!({"install": {"schematic": text}}),
            Some("spec.install.schematic"),
        ),
        (
            json!({"cni": {"cilium": {"values": text}}}),
            Some("spec.cni.cilium.values"),
        ),
        (json!({"secretRef": {"name": "password"}}), None),
    ] {
        let found = Credential::first_in_object(&json!({"spec": spec}));
        assert_eq!(found.map(|(path, _)| path), want);
    }
}

#[test]
#[rustfmt::skip]
fn what_talos_redacts_is_a_credential_whatever_it_contains() {
    let provider = |content| format!("{{kind: KubeCredentialProviderConfig, configFiles: [{{name: token, content: '{content}'}}]}}");
    let guest = |data| format!("{{kind: VirtualMachineConfig, guest: {{cloudInit: {{userData: \"{data}\"}}}}}}");
    let files = |secret| format!("{{kind: InlineDataVolumeConfig, secret: {secret}, files: {{a: {{contents: hunter2}}}}}}");
    for (text, want) in [
        (provider("hunter2"), "in content"),
        (provider("${TOKEN}"), ""),
        (guest("chpasswd:\\n  list: root:hunter2"), "in userData"),
        (guest("hostname: ${NAME}\\nruncmd: [login hunter2]"), "in userData"),
        (files(true), "in files"),
        (files(false), ""),
        (files(false) + "\n---\n{kind: InlineDataVolumeConfig, secret: true}", "in files"),
        (files(true).replace("hunter2", "'${TOKEN}', mode: 0o600"), ""),
    ] {
        check(&text, want);
    }
}

#[test]
fn files_that_another_patch_may_mark_as_secret_are_not_copied() {
    for (fields, want) in [
        ("files: {a: {contents: hunter2}}", true),
        ("files: {a: {contents: hunter2}}, secret: false", false),
        ("name: a", false),
    ] {
        let text = format!("{{kind: InlineDataVolumeConfig, {fields}}}");
        assert_eq!(Credential::may_be_in(&text), want, "{fields}");
        check(&text, "");
    }
}

/// Fails after `make generate` with a newer library, until each new fact has its row.
#[test]
fn every_fact_of_talos_is_judged() {
    let unjudged = ichor_machineconfig::unjudged(|text| Credential::first_in(text).is_some());
    assert!(unjudged.is_empty(), "\n{}", unjudged.join("\n"));
}
