//! Checks every example in Talos's library, for kinds and for fields, as admission and
//! `ichor config validate` do.

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{golden, oracle};
use ichor_machineconfig::{Config, Merging, Patch, Weight, findings};
use std::collections::{BTreeMap, BTreeSet};

/// The reasons for which Ichor refuses an example that Talos accepts, each by words of its message.
const REASONS: [(&str, &str); 3] = [
    (
        "no address or route reaches gateway",
        "the gateway is outside the example's subnet, so the kernel refuses the route",
    ),
    (
        "exemptions.namespaces repeats",
        "the example repeats a default, with which the API server does not start",
    ),
    (
        "is protected",
        "keys, access and the fields of Ichor's specs are not for patches",
    ),
];

/// Returns what Ichor has against a patch.
fn problems(text: &str, base: &Config) -> Vec<String> {
    let tried = Patch::parse(text).and_then(|patch| {
        let trial = patch.try_on(base, Merging::TALOSCTL)?;
        Ok((trial, patch.apply(base)?))
    });
    let (trial, config) = match tried {
        Ok(tried) => tried,
        Err(error) => return vec![error.to_string()],
    };
    let protected = trial
        .protected
        .iter()
        .map(|field| format!("{field} is protected"));
    let found = findings(&config)
        .into_iter()
        .filter(|finding| finding.weight > Weight::Advice);
    protected.chain(found.map(|finding| finding.text)).collect()
}

#[test]
fn each_example_passes_or_is_refused_for_a_listed_reason() {
    let mut accepted = BTreeMap::new();
    let mut used = BTreeSet::new();
    let mut unexplained = Vec::new();
    // Talos rejects the old fields beside their documents, so they need an older base.
    for file in [
        "v1.11/controlplane-default.yaml",
        "v1.15/controlplane-default.yaml",
    ] {
        let base = Config::parse(&golden(file)).unwrap();
        let path = format!("{}/tests/golden/{file}", env!("CARGO_MANIFEST_DIR"));
        for example in oracle(&["examples", "--base", &path], b"")
            .as_array()
            .unwrap()
        {
            let name = example["name"].as_str().unwrap();
            let text = example["patch"].as_str().unwrap();
            let found = problems(text, &base);
            let is_valid = example["error"].is_null();
            *accepted.entry(text.to_owned()).or_insert(false) |= is_valid;
            // Even an example that Talos rejects beside this base has the right types.
            let is_loaded = !example["error"]
                .as_str()
                .is_some_and(|error| error.starts_with("load:"));
            assert!(
                !is_loaded || Patch::parse(text).is_ok(),
                "{name}: {found:?}"
            );
            for problem in found.into_iter().filter(|_| is_valid) {
                match REASONS.iter().find(|(words, _)| problem.contains(words)) {
                    Some(reason) => drop(used.insert(reason)),
                    None => unexplained.push(format!("{name}: {problem}")),
                }
            }
        }
    }
    let valid = accepted.values().filter(|is_valid| **is_valid).count();
    println!("Talos accepts {valid} of {} examples", accepted.len());
    assert!(unexplained.is_empty(), "{unexplained:#?}");
    assert_eq!(used.len(), REASONS.len());
    assert!(valid > 300, "{valid}");
}

/// Settings of Talos 1.15, each with the words of its finding.
#[test]
fn a_value_is_checked_with_the_type_of_talos() {
    let base = Config::parse(&golden("v1.14/controlplane-default.yaml")).unwrap();
    let volume = "UserVolumeConfig, name: t, volumeType: tmpfs, provisioning: {maxSize: 64MiB}";
    #[rustfmt::skip]
    let cases = [
        ("WorkloadResourceConfig, reserved: {memory: 2GiB}", ""),
        ("InlineDataVolumeConfig, name: web, files: {index.html: {contents: hi}}", ""),
        ("LinkConfig, name: eth1, addresses: [{address: 10.9.0.2/24, scope: link}]", ""),
        ("ResolverConfig, hostDNS: {enabled: true, logLevel: warn}", ""),
        (volume, ""),
        (&format!("{volume}, mount: {{mode: 0o2770}}"), ""),
        ("EtcFileConfig, name: iscsi/iscsid.conf, contents: x", ""),
        ("DiskSMARTConfig, interval: '${INTERVAL}'", ""),
        ("EtcFileConfig, name: iscsi/initiatorname.iscsi, contents: x", "does not manage"),
        (&format!("{volume}, mount: {{mode: 2770}}"), "mount.mode must be an octal number"),
        ("WorkloadResourceConfig, reserved: {memory: much}", "reserved.memory must be a size"),
        ("DiskSMARTConfig, interval: 1d", "interval must be a duration"),
        ("StaticEndpointsConfig, addresses: [10.0.0.300]", "addresses[0] must be an IP address"),
        ("LinkConfig, name: eth1, addresses: [{address: 10.9.0.2/24, scope: near}]", "scope must be one of global"),
        ("VirtualMachineConfig, name: a, disks: [{name: d, provision: {fromImage: {mode: copy}}}]", "mode is not a field of Talos"),
    ];
    for (fields, want) in cases {
        let found = problems(&format!("{{apiVersion: v1alpha1, kind: {fields}}}"), &base);
        assert_eq!(
            found.len(),
            usize::from(!want.is_empty()),
            "{fields}: {found:?}"
        );
        assert!(found.concat().contains(want), "{fields}: {found:?}");
    }
}
