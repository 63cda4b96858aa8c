//! Compares rendered configurations with those of Talos's own generator for many options, and lets Talos validate them
//! [let-talos-judge].

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{MAC, Objects, ROLES, oracle, validate};
use ichor_machineconfig::talos::features::Feature;
use ichor_machineconfig::{CONTRACTS, Config, Running, diff};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};

const PODS: [&str; 2] = ["10.1.0.0/16", "fd00:1::/64"];
const SERVICES: [&str; 2] = ["10.2.0.0/16", "fd00:2::/112"];

/// Options for both generators, by the names of the oracle.
fn options() -> impl Strategy<Value = Value> {
    let names = vec!["api.example.com", "*.example.com", "10.5.0.9", "fd00::9"];
    (
        select(CONTRACTS),
        select(&ROLES),
        "[a-z][a-z0-9-]{0,8}",
        select(vec![
            "https://10.5.0.2:6443",
            "https://[fd00::2]:6443",
            "https://api.example.com",
            "https://api.example.com:443/path",
        ]),
        "1\\.3[0-6]\\.[0-9]",
        select(vec!["/dev/sda", "/dev/disk/by-id/ata-1"]),
        select(vec!["", "ghcr.io/siderolabs/installer:v1.9.0"]),
        subsequence(names, 0..=4),
        select(vec!["", "demo.local"]),
        (subsequence(PODS.to_vec(), 0..=2), subsequence(SERVICES.to_vec(), 0..=2)),
        any::<bool>(),
        select(vec!["", "none"]),
    )
        .prop_map(
            |(contract, role, cluster, endpoint, kubernetes, disk, image, sans, domain, subnets, scheduling, cni)| {
                let (mut pods, mut services) = subnets;
                let mut disk = disk;
                if Feature::KubernetesDocuments.is_in_contract(contract) {
                    // Talos requires the same families of addresses, and its generator does not find a disk by a link.
                    (pods, services) = [(vec![], vec![]), (vec!["10.1.0.0/16"], vec![]), (PODS.to_vec(), SERVICES.to_vec())][pods.len()].clone();
                    disk = "/dev/sda";
                }
                json!({
                    "contract": contract, "role": role, "cluster": cluster, "endpoint": endpoint, "kubernetes": kubernetes,
                    "disk": disk, "image": image, "sans": sans, "dnsDomain": domain, "podSubnets": pods,
                    "serviceSubnets": services, "scheduling": scheduling, "cni": cni,
                })
            },
        )
}

fn text<'a>(options: &'a Value, name: &str) -> &'a str {
    options[name].as_str().unwrap()
}

/// The specs with the same options.
fn objects(options: &Value) -> Objects {
    let given = |name| Some(text(options, name)).filter(|text| !text.is_empty());
    let mut objects = Objects::new(text(options, "contract"), text(options, "role"))
        .cluster(json!({
            "endpoint": options["endpoint"],
            "kubernetesVersion": format!("v{}", text(options, "kubernetes")),
            "installImage": given("image"),
            "certSANs": options["sans"],
            "network": {
                "podCIDRs": options["podSubnets"], "serviceCIDRs": options["serviceSubnets"], "dnsDomain": given("dnsDomain"),
            },
            "allowSchedulingOnControlPlanes": options["scheduling"],
            "cni": given("cni").map(|provider| json!({"provider": provider})),
        }))
        .machine(json!({"install": {"disk": options["disk"]}}));
    objects.cluster.metadata.name = Some(text(options, "cluster").to_owned());
    objects
}

/// Values that depend only on the environment variable SEED.
fn generated<T: std::fmt::Debug>(count: usize, strategy: &impl Strategy<Value = T>) -> Vec<T> {
    let seed: u64 = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed.to_le_bytes(); 4].concat());
    let mut runner = TestRunner::new_with_rng(ProptestConfig::default(), rng);
    let mut next = || strategy.new_tree(&mut runner).unwrap().current();
    (0..count).map(|_| next()).collect()
}

#[test]
fn many_options_give_what_talos_generates() {
    let options = generated(500, &options());
    // One bundle serves all contracts.
    let bundle = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/golden/v1.13/secrets.yaml"
    );
    let input = serde_json::to_vec(&options).unwrap();
    let wanted = oracle(&["gen-configs", "--secrets", bundle], &input);
    let wanted = wanted.as_array().unwrap();
    assert_eq!(wanted.len(), options.len());
    for (options, want) in options.iter().zip(wanted) {
        let mut objects = objects(options);
        objects.secrets = Objects::new("v1.13", "worker").secrets;
        let got = objects.render_unchecked(Running::default()).unwrap();
        let want = Config::parse(want.as_str().unwrap()).unwrap();
        assert!(
            got.same_meaning(&want),
            "{options}: {:#?}",
            diff(&want, &got)
        );
    }
}

/// Settings of machines, in addition to the options.
fn settings() -> impl Strategy<Value = (Value, Value, Option<Value>)> {
    let routes = vec![
        json!({"gateway": "10.5.0.1"}),
        json!({"network": "10.9.0.0/16", "gateway": "10.5.0.2"}),
        json!({"network": "::/0", "gateway": "fd00::1"}),
    ];
    let network = prop_oneof![
        Just(json!(null)),
        Just(json!({})),
        subsequence(routes, 0..=3).prop_flat_map(|routes| {
            let fixed = json!({"interface": MAC, "addressing": "static", "addresses": ["10.5.0.7/24", "fd00::7/64"], "routes": routes});
            select(vec![json!({"interface": MAC, "routes": routes}), fixed])
        }),
    ];
    let install = select(vec![
        json!({"disk": "/dev/nvme0n1"}),
        json!({"diskSelector": {"type": "ssd"}}),
        json!({"diskSelector": {"size": "<= 2TB", "model": "WD*", "serial": "1", "uuid": "2", "wwid": "3", "modalias": "4", "busPath": "5"}}),
    ]);
    let taints = vec![
        json!({"key": "dedicated", "value": "database", "effect": "NoSchedule"}),
        json!({"key": "example.com/gpu", "effect": "NoExecute"}),
    ];
    let machine = (
        select(vec![json!(null), json!("node-7"), json!("node-7.example.com")]),
        network,
        install,
        select(vec![json!({}), json!({"rack": "r7", "example.com/zone": ""})]),
        subsequence(taints, 0..=2),
    )
        .prop_map(|(hostname, network, install, labels, taints)| {
            json!({"hostname": hostname, "network": network, "install": install, "labels": labels, "taints": taints})
        });
    let volume = select(vec![
        None,
        Some(
            json!({"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "10GiB"}),
        ),
        Some(json!({
            "name": "data", "diskSelector": {"match": "disk.transport == \"nvme\""}, "minSize": "1GB", "maxSize": "80%",
            "grow": false, "filesystem": "ext4", "encryption": {"key": "tpm"},
        })),
        Some(json!({
            "name": "data", "diskSelector": {"match": "true"}, "maxSize": "1TB", "filesystem": "xfs", "encryption": {"key": "nodeID"},
        })),
    ]);
    (options(), machine, volume)
}

#[test]
fn talos_accepts_every_rendered_configuration() {
    let mut texts = Vec::new();
    for (options, machine, volume) in generated(500, &settings()) {
        let mut objects = objects(&options).machine(machine);
        // Older contracts do not support all of these volumes.
        if Feature::RelativeVolumeSizes.is_in_contract(text(&options, "contract")) {
            objects
                .volumes
                .extend(volume.map(|it| serde_json::from_value(it).unwrap()));
        }
        let config = objects.render_unchecked(Running::default()).unwrap();
        texts.push(config.to_yaml());
    }
    validate(&texts);
}
