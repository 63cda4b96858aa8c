//! Problems of whole configurations [check-the-render].

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{MAC, Objects, oracle};
use ichor_machineconfig::{
    CONTRACTS, Config, Merging, Patch, Weight, derive, findings, network, patch_text, sample,
};
use serde_json::json;

pub fn patched(contract: &str, control_plane: bool, text: &str) -> Config {
    // `Kind field: value` is short for a document.
    let document = |text: &str| match text.split_once(' ') {
        Some((kind, fields)) if kind.ends_with("Config") => {
            format!("{{apiVersion: v1alpha1, kind: {kind}, {fields}}}")
        }
        _ => text.to_owned(),
    };
    let text: Vec<_> = text.split(" --- ").map(document).collect();
    let patch = Patch::parse(&text.join("\n---\n")).unwrap();
    patch
        .apply(&sample(contract, control_plane).unwrap())
        .unwrap()
}

/// Requires exactly one finding that contains `want`, or none if it is empty.
#[track_caller]
pub fn check(config: &Config, want: &str, what: &str) {
    let found = findings(config);
    assert_eq!(
        found.len(),
        usize::from(!want.is_empty()),
        "{what}: {found:?}"
    );
    assert!(
        found.iter().all(|it| it.text.contains(want)),
        "{what}: {found:?}"
    );
}

#[test]
fn default_configurations_have_no_findings() {
    for contract in CONTRACTS {
        for control_plane in [true, false] {
            check(&sample(contract, control_plane).unwrap(), "", contract);
        }
    }
}

/// Patches for a worker of contract v1.13, with their finding. Talos's validator must agree.
#[rustfmt::skip]
const VALIDATED: &[(&str, &str)] = &[
    ("machine: {nodeLabels: {example.org/row: b_2, empty: ''}}", ""),
    ("machine: {nodeLabels: {'shelf no': b}}", "machine.nodeLabels: \"shelf no\" is not a valid key"),
    ("machine: {nodeLabels: {Example.org/row: b}}", "is not a valid key"),
    ("machine: {nodeLabels: {owner: 'team a'}}", "\"owner\" has an invalid value"),
    ("machine: {nodeAnnotations: {owner: 'team a'}}", ""),
    ("machine: {nodeAnnotations: {a/b/c: d}}", "machine.nodeAnnotations: \"a/b/c\""),
    ("machine: {nodeTaints: {a: NoExecute, b: 'c:NoSchedule'}}", ""),
    ("machine: {nodeTaints: {a: 'true'}}", "use EFFECT or VALUE:EFFECT"),
    ("machine: {network: {interfaces: [{interface: eth1, addresses: [10.7.0.4, 'fd00::4/64']}]}}", ""),
    ("machine: {network: {interfaces: [{interface: eth1, addresses: [10.7.0.400/24]}]}}", "interfaces \"eth1\": addresses must be"),
    ("machine: {network: {interfaces: [{interface: eth1, dhcp: true, routes: [{gateway: 10.7.0.1/24}]}]}}", "gateway must be an IP address"),
    ("machine: {network: {interfaces: [{interface: eth1, dhcp: true, routes: [{network: 10.8.0.0, gateway: 10.7.0.1}]}]}}", "network must be"),
    ("machine: {network: {interfaces: [{interface: eth1, routes: [{metric: 5}]}]}}", "requires network, gateway or both"),
    ("machine: {network: {interfaces: [{interface: eth1, vip: {ip: 10.7.0.9}}]}}", "Talos rejects vip on a worker"),
    ("LinkConfig name: eth1, addresses: [{address: 0.0.0.0/32}]", "LinkConfig eth1: addresses must be"),
    ("LinkConfig name: eth1, addresses: [{address: 10.7.0.4/24}], routes: [{destination: 0.0.0.0/0, gateway: 10.7.0.1}]", "leave it out for the default route"),
    ("Layer2VIPConfig name: 10.7.0.9/24, link: eth1", "without a prefix length"),
    ("UserVolumeConfig name: db, provisioning: {diskSelector: {match: system_disk}, minSize: 2GB, maxSize: 2GiB}", ""),
    ("UserVolumeConfig name: db, provisioning: {diskSelector: {match: system_disk}, minSize: 2GiB, maxSize: 2GB}", "provisioning.minSize must not be larger than maxSize 2GB"),
    ("UserVolumeConfig name: db, provisioning: {diskSelector: {match: system_disk}, minSize: 2GiB, maxSize: -1GB}", ""),
    ("UserVolumeConfig name: db, provisioning: {diskSelector: {match: system_disk}, minSize: -2GiB}", "must not be negative"),
    ("UserVolumeConfig name: db, provisioning: {diskSelector: {match: system_disk}, grow: true}", "UserVolumeConfig db: provisioning requires minSize, maxSize or both"),
    ("RawVolumeConfig name: osd, provisioning: {diskSelector: {match: disk.rotational}}", "requires minSize, maxSize or both"),
    ("SwapVolumeConfig name: swap, provisioning: {maxSize: 10%}", "provisioning.diskSelector.match is required"),
    ("UserVolumeConfig name: my_db, volumeType: directory", "name must be 1 to 34"),
    ("UserVolumeConfig name: db, volumeType: directory", ""),
    ("UserVolumeConfig name: db, volumeType: directory, provisioning: {maxSize: 1GB}", "is not allowed for a directory"),
    ("UserVolumeConfig name: db, volumeType: disk, provisioning: {diskSelector: {match: disk.rotational}}", ""),
    ("UserVolumeConfig name: db, volumeType: disk, provisioning: {diskSelector: {match: disk.rotational}, maxSize: 1GiB}", "is not allowed for a whole disk"),
    ("VolumeConfig name: DATA, provisioning: {maxSize: 1GB}", "use a UserVolumeConfig"),
    ("VolumeConfig name: STATE, provisioning: {maxSize: 1GB}", "is not allowed for STATE"),
    ("VolumeConfig name: STATE, encryption: {provider: luks2, keys: [{tpm: {}}, {slot: 3, nodeID: {}}]}", ""),
    ("VolumeConfig name: STATE, encryption: {keys: [{slot: 2, tpm: {}}]}", "encryption.provider is required"),
    ("VolumeConfig name: STATE, encryption: {provider: luks2, keys: [{tpm: {}, lockToState: true}]}", "may not use lockToState"),
    ("VolumeConfig name: EPHEMERAL, encryption: {provider: luks2}", "encryption.keys requires a key"),
    ("VolumeConfig name: EPHEMERAL, encryption: {provider: luks2, keys: [{tpm: {}}, {slot: 0, nodeID: {}}]}", "has slot 0 twice"),
    ("VolumeConfig name: EPHEMERAL, encryption: {provider: luks2, keys: [{slot: 4}]}", "or tpm in slot 4"),
    ("machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{nodeID: {}}]}}}", ""),
    ("machine: {systemDiskEncryption: {state: {provider: luks2}}}", "machine.systemDiskEncryption.state.keys requires a key"),
    ("machine: {install: {extraKernelArgs: [quiet]}}", "set machine.install.grubUseUKICmdline to false"),
    ("machine: {install: {extraKernelArgs: [quiet], grubUseUKICmdline: false}}", ""),
    ("machine: {time: {servers: [a]}} --- TimeSyncConfig ntp: {servers: [b]}", "use only the document TimeSyncConfig"),
];

/// [let-talos-judge]
#[test]
fn what_talos_rejects_is_found() {
    let configs = VALIDATED.iter().map(|(text, want)| {
        let config = patched("v1.13", false, text);
        check(&config, want, text);
        config.to_yaml()
    });
    let configs: Vec<_> = configs.collect();
    let results = oracle(&["validate-all"], &serde_json::to_vec(&configs).unwrap());
    for (at, (text, want)) in VALIDATED.iter().enumerate() {
        assert_eq!(
            results[at]["valid"],
            want.is_empty(),
            "{text}: {}",
            results[at]
        );
    }
}

#[test]
fn the_node_document_has_the_same_rules() {
    for (fields, want) in [
        ("labels: {row: b}", ""),
        (
            "labels: {'rack row': b}",
            "KubeNodeConfig: labels: \"rack row\" is not a valid key",
        ),
        ("labels: {row: b/c}", "has an invalid value"),
        ("annotations: {'-a': b}", "is not a valid key"),
        ("taints: {a: Never}", "has an invalid value"),
    ] {
        check(
            &patched("v1.14", true, &format!("KubeNodeConfig {fields}")),
            want,
            fields,
        );
    }
}

#[test]
fn files_are_created_only_where_talos_boots_with_them() {
    for (op, path, want) in [
        ("create", "/var/lib/site/owner", ""),
        (
            "create",
            "/etc/kubernetes/manifests/pod.yaml",
            "1.10 to 1.13 would not boot",
        ),
        ("create", "/etc/cri/conf.d/20-customization.part", ""),
        ("overwrite", "/etc/nfsmount.conf", ""),
        ("append", "/etc/hosts", ""),
        (
            "create",
            "/opt/site/owner.txt",
            "\"/opt/site/owner.txt\" is outside /var",
        ),
        ("create", "/variable/a", "or machine.pods"),
        (
            "create",
            "/etc/kubernetes/manifests/more/pod.yaml",
            "is outside /var",
        ),
        ("create", "/etc/cri/conf.d/30-more.part", "is outside /var"),
        ("replace", "/var/a", "has no valid op"),
        ("''", "/var/a", "has no valid op"),
    ] {
        let text = format!("machine: {{files: [{{op: {op}, path: {path}, content: 'x = 1'}}]}}");
        check(&patched("v1.14", false, &text), want, &text);
    }
}

/// The endpoint of the cluster is 10.5.0.2.
#[test]
fn the_network_of_a_spec_must_be_usable_in_every_contract() {
    let via = |gateway: &str| json!([{"gateway": gateway}]);
    let hosted = json!([{"network": "10.9.0.1/32"}, {"gateway": "10.9.0.1"}]);
    for (role, address, routes, want) in [
        ("worker", "10.5.0.7/24", via("10.5.0.1"), ""),
        (
            "worker",
            "10.5.0.7/24",
            via("10.5.1.1"),
            "no address or route reaches gateway 10.5.1.1",
        ),
        (
            "worker",
            "10.5.0.7/32",
            via("10.9.0.1"),
            "add a route to 10.9.0.1/32 without a gateway",
        ),
        ("worker", "10.5.0.7/32", hosted, ""),
        ("worker", "10.5.0.7/32", via("169.254.0.1"), ""),
        ("worker", "fd00:5::7/128", via("fe80::1"), ""),
        (
            "worker",
            "fd00:5::7/64",
            via("fd00:6::1"),
            "reaches gateway fd00:6::1",
        ),
        (
            "worker",
            "10.5.0.0/24",
            json!([]),
            "10.5.0.0/24 is the address of its network",
        ),
        (
            "worker",
            "10.5.0.7/30",
            json!([]),
            "is the broadcast address",
        ),
        ("worker", "10.5.1.0/23", json!([]), ""),
        ("worker", "10.5.0.6/31", via("10.5.0.7"), ""),
        ("worker", "fd00:5::/64", json!([]), ""),
        (
            "worker",
            "10.5.0.2/24",
            json!([]),
            "is the endpoint of the cluster",
        ),
        ("controlplane", "10.5.0.2/24", json!([]), ""),
    ] {
        let network = json!({"interface": MAC, "addressing": "static", "addresses": [address], "routes": routes});
        for contract in ["v1.11", "v1.13"] {
            let objects = Objects::new(contract, role).machine(json!({"network": network}));
            let config = objects.render().unwrap();
            check(&config, want, &format!("{contract} {network}"));
            let links = network::links(&config);
            assert!(
                matches!(links.as_slice(), [link] if link.is_from_spec()),
                "{links:?}"
            );
        }
    }
}

#[test]
fn the_links_of_patches_must_be_usable() {
    #[rustfmt::skip]
    let cases = [
        ("LinkConfig name: eth1, routes: [{gateway: 10.7.0.1}]", Some(Weight::Dependent)),
        ("LinkConfig name: eth1, routes: [{gateway: 10.7.0.1}] --- DHCPv4Config name: eth1", None),
        ("VLANConfig name: v7, vlanID: 7, parent: eth1, addresses: [{address: 10.8.0.4/24}], routes: [{gateway: 10.7.0.1}]", Some(Weight::Invalid)),
        ("machine: {network: {interfaces: [{interface: eth1, vlans: [{vlanId: 7, addresses: [10.8.0.255/24]}]}]}}", Some(Weight::Invalid)),
        ("LinkConfig name: eth1, addresses: [{address: 10.7.0.9/24}] --- Layer2VIPConfig name: 10.7.0.9, link: eth1", Some(Weight::Invalid)),
        ("LinkConfig name: lo, addresses: [{address: 10.7.0.9/32}] --- Layer2VIPConfig name: 10.7.0.9, link: eth1", None),
        ("DummyLinkConfig name: any, addresses: [{address: 10.7.0.0/24}]", None),
    ];
    for (text, want) in cases {
        let found = findings(&patched("v1.13", true, text));
        let weights: Vec<_> = found.iter().map(|it| it.weight).collect();
        assert_eq!(weights, Vec::from_iter(want), "{text}");
    }
}

#[test]
fn an_exemption_of_pod_security_must_not_be_repeated() {
    #[rustfmt::skip]
    let cases = [
        ("PodSecurity", "namespaces: [kube-system, storage]", "Talos exempts it by default"),
        ("PodSecurity", "namespaces: [a, a, a]", "exemptions.namespaces repeats"),
        ("PodSecurity", "runtimeClasses: [a, b, a]", "exemptions.runtimeClasses repeats"),
        ("PodSecurity", "usernames: [a, a]", "exemptions.usernames repeats"),
        ("PodSecurity", "namespaces: [storage], usernames: [kube-system]", ""),
        ("Other", "namespaces: [a, a]", ""),
    ];
    for (name, lists, want) in cases {
        let plugin = format!("name: {name}, configuration: {{exemptions: {{{lists}}}}}");
        let field = format!("cluster: {{apiServer: {{admissionControl: [{{{plugin}}}]}}}}");
        let document = format!("KubeAdmissionControlConfig {plugin}");
        for (contract, text) in [("v1.13", field), ("v1.14", document)] {
            let config = patched(contract, true, &text);
            check(&config, want, &text);
            for finding in findings(&config) {
                let weight = if finding.text.contains("by default") {
                    Weight::Invalid
                } else {
                    Weight::Dependent
                };
                assert_eq!(finding.weight, weight, "{text}");
            }
            // The patch that adoption derives adds no repetition.
            let base = sample(contract, true).unwrap();
            let derived = patch_text(&derive(&base, &config, Merging::of(contract)));
            let adopted = Patch::parse(&derived).unwrap().apply(&base).unwrap();
            check(&adopted, want, &derived);
        }
    }
}

#[test]
fn a_firewall_must_leave_the_talos_api_open() {
    let anybody = "[{subnet: 10.0.0.0/8}]";
    for (default, ports, protocol, ingress, is_closed) in [
        ("block", "6443", "tcp", anybody, true),
        ("block", "50000", "udp", anybody, true),
        ("block", "50001-50010", "tcp", anybody, true),
        ("block", "6443, 50000", "tcp", anybody, false),
        ("block", "49000-50000", "tcp", anybody, false),
        ("accept", "6443", "tcp", anybody, false),
        ("accept", "50000", "tcp", "[]", true),
    ] {
        let text = format!(
            "NetworkDefaultActionConfig ingress: {default} --- NetworkRuleConfig name: a, portSelector: {{ports: [{ports}], protocol: {protocol}}}, ingress: {ingress}"
        );
        let config = patched("v1.14", false, &text);
        check(
            &config,
            if is_closed { "closes port 50000" } else { "" },
            &text,
        );
        assert!(
            findings(&config)
                .iter()
                .all(|it| it.weight == Weight::Advice)
        );
    }
}

/// A real configuration may have a protected value that the sample lacks.
#[test]
fn a_skipped_deletion_cannot_reach_a_protected_field() {
    for (path, want) in [
        ("/machine/nodeLabels/row", vec![]),
        (
            "/machine/network/hostname",
            vec!["machine.network.hostname"],
        ),
        (
            "/cluster/aescbcEncryptionSecret",
            vec!["cluster.aescbcEncryptionSecret"],
        ),
    ] {
        let patch = Patch::parse(&format!("- {{op: remove, path: {path}}}")).unwrap();
        let trial = patch.try_on_sample("v1.11", true).unwrap().unwrap();
        let protected: Vec<_> = trial.protected.iter().map(ToString::to_string).collect();
        assert_eq!(protected, want, "{path}");
    }
}

#[test]
fn the_settings_of_the_kubelet_must_fit_its_type() {
    #[rustfmt::skip]
    let cases = [
        ("maxPods: 200, failSwapOn: false, syncFrequency: 90s, memoryThrottlingFactor: 1, podsPerCore: null", ""),
        ("featureGates: {Any: true}, systemReserved: {cpu: '1'}, logging: {flushFrequency: 5}", ""),
        ("reservedMemory: [{numaNode: 0, limits: {memory: 1Gi, hugepages-2Mi: 0}}]", ""),
        ("maxPods: '${PODS}', clusterDNS: '${DNS}', '${FIELD}': 1", ""),
        ("maxPod: hunter2", "onfig.maxPod is not a field of the kubelet that Ichor knows (did you mean \"maxPods\"?)"),
        ("serverTlsBootstrap: true", "did you mean \"serverTLSBootstrap\""),
        ("registerWithTaints: [{key: a, efect: hunter2}]", "registerWithTaints[0].efect is not a field"),
        ("'password:hunter2': 1", "onfig.(hidden) is not a field"),
        ("maxPods: '200'", "2147483647, without quotes"),
        ("maxPods: 1.5", "maxPods must be a whole number"),
        ("featureGates: {Any: yes}", "featureGates.Any must be true or false"),
        ("systemReserved: {cpu: 1}", "systemReserved.cpu must be text; put it in quotes"),
        ("shutdownGracePeriod: 0", "must be a duration"),
        ("imageMaximumGCAge: 7d", "must be a duration"),
        ("clusterDNS: hunter2", "must be a list"),
        ("memorySwap: [hunter2]", "must be a map"),
    ];
    for (fields, want) in cases {
        let field = format!("machine: {{kubelet: {{extraConfig: {{{fields}}}}}}}");
        let document = format!("KubeletConfig config: {{{fields}}}");
        for (contract, text) in [("v1.13", field), ("v1.14", document)] {
            let config = patched(contract, false, &text);
            check(&config, want, &text);
            for finding in findings(&config) {
                assert_eq!(finding.weight, Weight::Advice, "{text}");
                assert!(!finding.text.contains("hunter2"), "{finding:?}");
            }
        }
    }
}

#[test]
fn a_mirror_is_refused_only_if_containerd_cannot_get_it() {
    let advice = Some(Weight::Advice);
    let invalid = Some(Weight::Invalid);
    // Only `secure:5000` has TLS settings.
    for (url, in_field, in_document) in [
        ("https://secure:5000", None, None),
        ("http://secure", None, None),
        ("http://secure:5000", advice, advice),
        ("http://user:pass@secure:5000/v2", advice, advice),
        ("mirror.example", advice, invalid),
        ("mirror.example:5000/v2", advice, invalid),
        ("htps://mirror.example", invalid, invalid),
        ("https//mirror.example", invalid, invalid),
    ] {
        let document = format!(
            "RegistryMirrorConfig name: a.io, endpoints: [{{url: '{url}'}}] --- RegistryTLSConfig name: 'secure:5000', insecureSkipVerify: true"
        );
        assert_eq!(weights(&mirror(url)), Vec::from_iter(in_field), "{url}");
        assert_eq!(weights(&document), Vec::from_iter(in_document), "{url}");
    }
    assert_eq!(weights(&mirror("192.0.2.9:5000")), [Weight::Invalid]);
}

#[test]
fn a_file_with_a_static_pod_is_not_refused() {
    let file = "machine: {files: [{op: create, path: /etc/kubernetes/manifests/a.yaml}]}";
    assert_eq!(weights(file), [Weight::Advice]);
}

fn mirror(url: &str) -> String {
    let config = json!({"secure:5000": {"tls": {"insecureSkipVerify": true}}});
    json!({"machine": {"registries": {"mirrors": {"a.io": {"endpoints": [url]}}, "config": config}}}).to_string()
}

fn weights(patch: &str) -> Vec<Weight> {
    let found = findings(&patched("v1.13", false, patch));
    found.iter().map(|finding| finding.weight).collect()
}
