//! Compares patches with Talos's own patcher [patch-like-talos]. `tests/go/oracle` generates a corpus from Talos's types,
//! and every patch must have the same result or be rejected by both. The intended differences are listed below.

#![allow(
    clippy::unwrap_used,
    reason = "the lints treat test helpers as product code"
)]

use crate::common::oracle;
use ichor_machineconfig::{Config, Error, Patch, diff, findings};
use serde_json::Value;
use std::collections::BTreeMap;

/// Intended differences.
fn reason(case: &Value, ours: &Result<Config, Error>) -> Option<&'static str> {
    match ours {
        // Talos accepts an empty JSON patch.
        Err(Error::EmptyPatch) => Some("an empty patch is rejected"),
        // RFC 6902, 4.5: Talos copies null.
        Err(Error::Operation { reason, .. }) if reason.contains("at the path in from") => {
            Some("the source of a JSON patch copy must exist")
        }
        // RFC 6902, 4.6: Talos treats missing values as null.
        Err(Error::Operation { .. }) if text(case, "patch").contains("test") => {
            Some("the value that a JSON patch tests must exist")
        }
        // Talos treats it as an unknown interface, file or rule, and may crash.
        Err(Error::WrongType { .. }) if text(case, "result").contains("- null") => {
            Some("null is not a list item")
        }
        Ok(_) if text(case, "patch").contains("<<:") => Some("a merge key of YAML is accepted"),
        _ => None,
    }
}

fn text<'a>(case: &'a Value, field: &str) -> &'a str {
    case[field].as_str().unwrap_or_default()
}

/// Whether a document of the patch has a value that Talos cannot read.
fn has_type_finding(case: &Value) -> bool {
    let found = Config::parse(text(case, "patch")).map_or_default(|patch| findings(&patch));
    let is_about_type = |text: &str| text.contains(" must be ") || text.contains("is not a field");
    text(case, "error").starts_with("load:")
        && found.iter().any(|finding| is_about_type(&finding.text))
}

fn ours(case: &Value) -> Result<Config, Error> {
    Patch::parse(text(case, "patch"))?.apply(&Config::parse(text(case, "base"))?)
}

#[test]
fn patches_do_what_talos_does() {
    let seed = std::env::var("SEED").unwrap_or_else(|_| "1".to_owned());
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");
    let bases = [
        "v1.9/worker",
        "v1.11/controlplane",
        "v1.13/controlplane",
        "v1.14/worker",
        "v1.15/controlplane",
    ];
    let bases = bases
        .map(|it| format!("{golden}/{it}-default.yaml"))
        .join(",");
    let corpus = oracle(&["corpus", "--seed", &seed, "--bases", &bases], b"");
    let cases = corpus.as_array().unwrap();
    assert!(cases.len() > 3_000, "{} cases", cases.len());
    let ours: Vec<_> = cases.iter().map(ours).collect();
    let written: Vec<_> = ours.iter().flatten().map(Config::to_yaml).collect();
    // Our result is converted with Talos's own types, so that only the meaning is compared.
    let read = oracle(&["normalise"], &serde_json::to_vec(&written).unwrap());
    let mut read = read.as_array().unwrap().iter();

    let mut named = BTreeMap::new();
    let mut wrong = Vec::new();
    for (case, ours) in cases.iter().zip(&ours) {
        let result = match ours {
            Ok(_) => read.next().unwrap()["result"]
                .as_str()
                .unwrap_or("rejected by Talos")
                .to_owned(),
            Err(fault) => format!("rejected: {fault}"),
        };
        let agreed = match (ours, case["result"].as_str()) {
            (Ok(_), Some(want)) => result == want,
            (Err(_), None) => true,
            // Ichor reads some fields loosely, and reports a value of a wrong type as a finding.
            (Ok(_), None) => has_type_finding(case),
            _ => false,
        };
        match reason(case, ours) {
            _ if agreed => {}
            Some(reason) => *named.entry(reason).or_insert(0) += 1,
            None => wrong.push((case, result)),
        }
    }
    println!("{} cases, differences by reason: {named:#?}", cases.len());
    for (case, result) in wrong.iter().take(8) {
        let want = format!("{}{}", text(case, "result"), text(case, "error"));
        let only = |one: &str, other: &str| {
            let lines = one
                .lines()
                .filter(|it| !other.lines().any(|line| line == *it));
            lines.collect::<Vec<_>>().join("\n")
        };
        println!(
            "=== {}\npatch:\n{}\nonly Talos:\n{}\nonly ours:\n{}",
            text(case, "name"),
            text(case, "patch"),
            only(&want, result),
            only(result, &want),
        );
    }
    assert!(
        wrong.is_empty(),
        "{} of {} cases differ",
        wrong.len(),
        cases.len()
    );
}

/// Secrets that are too deep for the corpus.
const DEEP_SECRETS: [&str; 3] = [
    "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: a, encryption: {provider: luks2, keys: [{slot: 0, static: {passphrase: x}}]}}",
    "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, static: {passphrase: x}}]}}}",
    "machine: {registries: {config: {a: {auth: {username: x, password: x, auth: x, identityToken: x}}}}, \
     network: {interfaces: [{interface: a, wireguard: {privateKey: x}, vip: {ip: 10.0.0.1, hcloud: {apiToken: x}}}]}}",
];

/// Everything that Talos redacts is hidden in a difference [never-show-secrets].
#[test]
fn differences_show_nothing_that_talos_hides() {
    let corpus = oracle(&["corpus"], b"");
    let results = corpus.as_array().unwrap().iter();
    let results = results.filter_map(|case| case["result"].as_str());
    let texts: Vec<_> = results.chain(DEEP_SECRETS).collect();
    let redacted = oracle(&["redact"], &serde_json::to_vec(&texts).unwrap());
    let mut secrets = BTreeMap::new();
    for (text, redacted) in texts.iter().zip(redacted.as_array().unwrap()) {
        let read = (
            Config::parse(text),
            Config::parse(redacted["result"].as_str().unwrap_or_default()),
        );
        let (Ok(config), Ok(redacted)) = read else {
            continue;
        };
        for difference in diff(&config, &redacted) {
            let hidden = |value: Option<String>| value.is_none_or(|it| it == "(hidden)");
            let all = hidden(difference.current) && hidden(difference.rendered);
            secrets.insert(difference.path, all);
        }
    }
    let shown: Vec<_> = secrets.iter().filter(|(_, hidden)| !**hidden).collect();
    assert!(shown.is_empty(), "{shown:#?}");
    assert!(secrets.len() > 25, "{secrets:#?}");
}

#[test]
fn the_table_of_the_kubelet_matches_the_type_of_kubernetes() {
    let committed: Value = serde_json::from_str(include_str!("../data/kubelet.json")).unwrap();
    assert!(
        oracle(&["kubelet-schema"], b"") == committed,
        "stale: run make generate"
    );
}

/// The committed data is the current output of the oracle.
#[test]
fn the_table_matches_talos_own_types() {
    let committed = include_str!("../data/talos.json");
    let committed: Value = serde_json::from_str(committed).unwrap();
    assert!(
        oracle(&["schema"], b"") == committed,
        "stale: run make generate"
    );
}
