//! Differences between two configurations.

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{Objects, ROLES, golden};
use ichor_machineconfig::{CONTRACTS, Config, diff};

fn differences(current: &str, rendered: &str) -> Vec<String> {
    let [current, rendered] = [current, rendered].map(|text| Config::parse(text).unwrap());
    let found = diff(&current, &rendered);
    found.iter().map(ToString::to_string).collect()
}

#[test]
fn only_differences_in_meaning_are_listed() {
    let current = "machine: {type: worker, certSANs: [], network: null}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, hostname: a}\n---\n{apiVersion: v1alpha1, kind: LinkConfig, name: eth0}";
    let rendered = "{kind: LinkConfig, apiVersion: v1alpha1, name: eth0, addresses: []}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, hostname: 'a'}\n---\nmachine: {type: worker}";
    assert_eq!(differences(current, rendered), [""; 0]);
}

#[test]
fn differences_name_the_path_and_both_values() {
    for (current, rendered, want) in [
        (
            "machine: {type: worker, sysctls: {vm.x: 1, vm.y: 2}}",
            "machine: {type: worker, sysctls: {vm.x: 3, vm.z: 2}}",
            &[
                "machine.sysctls.vm.x: 1 -> 3",
                "machine.sysctls.vm.y: 2 -> (none)",
                "machine.sysctls.vm.z: (none) -> 2",
            ][..],
        ),
        // An item was inserted, and all others stay.
        (
            "machine: {certSANs: [a, b, c, d]}",
            "machine: {certSANs: [a, x, b, c, d]}",
            &["machine.certSANs[1]: (none) -> x"],
        ),
        (
            "machine: {certSANs: [a, a]}",
            "machine: {certSANs: [a]}",
            &["machine.certSANs[1]: a -> (none)"],
        ),
        (
            "machine: {certSANs: [a, b]}",
            "machine: {certSANs: [c, d]}",
            &["machine.certSANs[0]: a -> c", "machine.certSANs[1]: b -> d"],
        ),
        // All parts of a new value are listed.
        (
            "machine: {type: worker}",
            "machine: {type: worker, kubelet: {image: i, disableManifestsDirectory: true}}",
            &[
                "machine.kubelet.disableManifestsDirectory: (none) -> true",
                "machine.kubelet.image: (none) -> i",
            ],
        ),
        (
            "machine: {type: worker}\n---\n{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, mtu: 9000}\n---\n{apiVersion: v1alpha1, kind: LinkConfig, name: eth1}",
            "machine: {type: worker}\n---\n{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, mtu: 1500}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, hostname: a}",
            &[
                "LinkConfig eth0: mtu: 9000 -> 1500",
                "document HostnameConfig: (none) -> (present)",
                "document LinkConfig eth1: (present) -> (none)",
            ],
        ),
    ] {
        assert_eq!(differences(current, rendered), want);
    }
}

/// A machine can have any text in its configuration.
#[test]
fn texts_of_a_machine_are_escaped_and_short() {
    let long = "x".repeat(1_000);
    let current = format!("machine: {{certSANs: [\"a\\e[31m\", {long}]}}");
    let found = differences(&current, "machine: {}");
    assert_eq!(found[0], "machine.certSANs[0]: a\\u{1b}[31m -> (none)");
    assert!(found[1].len() < 300, "{found:?}");
}

/// Text is hidden unless its field is known to contain no secrets.
#[test]
fn texts_that_may_be_secret_are_hidden() {
    for text in [
        "machine: {token: SECRET}",
        "machine: {env: {PASSWORD: SECRET}}",
        "machine: {files: [{path: /var/a, content: SECRET}]}",
        "machine: {registries: {config: {a: {auth: {password: SECRET}}}}}",
        "machine: {kubelet: {extraArgs: {x: SECRET}, extraConfig: {y: [SECRET]}}}",
        "machine: {registries: {config: {image: {auth: {password: SECRET}}}}}",
        "machine: {env: {servers: SECRET}, kubelet: {extraArgs: {servers: SECRET}}}",
        "cluster: {extraManifestHeaders: {servers: SECRET}}",
        "{apiVersion: v1alpha1, kind: EnvironmentConfig, variables: {servers: SECRET}}",
        "{apiVersion: v1alpha1, kind: KubeExternalManifestConfig, name: a, headers: {servers: SECRET}}",
        "cluster: {inlineManifests: [{name: a, contents: SECRET}]}",
        "cluster: {network: {cni: {name: custom, urls: ['https://a/?token=SECRET']}}}",
        "{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: a, environment: [TOKEN=SECRET]}",
        "{apiVersion: v1alpha1, kind: KubeEtcdEncryptionConfig, config: {a: SECRET}}",
    ] {
        let (one, other) = (
            text.replace("SECRET", "hunter2"),
            text.replace("SECRET", "hunter3"),
        );
        let found = differences(&one, &other);
        let hidden = |it: &String| it.ends_with(": (hidden) -> (hidden)");
        assert!(!found.is_empty() && found.iter().all(hidden), "{found:?}");
        let none = differences("machine: {type: worker}", &one);
        assert!(!none.concat().contains("hunter"), "{none:?}");
    }
}

/// No secret of either bundle appears in the difference between two clusters, nor in any debug output.
#[test]
fn the_secrets_of_a_cluster_are_hidden() {
    let bundles = [golden("v1.9/secrets.yaml"), golden("v1.14/secrets.yaml")];
    let lines = bundles.iter().flat_map(|bundle| bundle.lines());
    let values = lines.filter_map(|line| line.split_once(": ").map(|it| it.1));
    let secrets: Vec<&str> = values.collect();
    assert_eq!(secrets.len(), 28);
    for contract in CONTRACTS {
        for role in ROLES {
            let mut objects = Objects::new(contract, role);
            let [one, other] = ["v1.9", "v1.14"].map(|bundle| {
                objects.secrets = Objects::new(bundle, role).secrets;
                objects.render().unwrap()
            });
            let found = diff(&one, &other);
            assert!(found.len() > 5, "{contract} {role}: {found:#?}");
            let text = format!("{found:?} {one:?} {:?}", objects.secrets);
            let shown = secrets.iter().find(|secret| text.contains(**secret));
            assert_eq!(shown, None, "{contract} {role}");
            assert!(!text.contains("PRIVATE KEY"), "{contract} {role}");
        }
    }
}

#[test]
fn documents_of_unknown_kinds_are_kept() {
    let unknown = "{apiVersion: v1beta9, kind: NewConfig, name: a, x: [1, 2]}";
    let newer = "{apiVersion: v2, kind: HostnameConfig, flavour: sweet}";
    let current = Config::parse(&format!(
        "machine: {{type: worker}}\n---\n{unknown}\n---\n{newer}"
    ))
    .unwrap();
    let rendered = Objects::new("v1.14", "worker").render().unwrap();
    let kept = rendered.clone().keep_unknown(&current);
    assert_eq!(
        kept.documents()[rendered.documents().len()..],
        current.documents()[1..]
    );
    assert_eq!(diff(&current, &rendered), diff(&current, &kept));
    assert_eq!(diff(&kept, &rendered), []);
    assert_eq!(kept.clone().keep_unknown(&current), kept);
}
