//! When changed settings take effect, in cases from Talos's own rules and documentation.

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{Objects, ROLES};
use ichor_machineconfig::Effect::{Immediate, Installation, Reboot};
use ichor_machineconfig::{CONTRACTS, Config, Effect, Patch, diff, effect};
use serde_json::json;

fn between(current: &str, rendered: &str) -> Effect {
    let [current, rendered] = [current, rendered].map(|text| Config::parse(text).unwrap());
    let found = diff(&current, &rendered);
    assert!(!found.is_empty());
    effect(&found)
}

/// Each text is added to a configuration, then removed from it.
#[test]
fn settings_are_added_and_removed() {
    let base = "machine: {type: worker, features: {rbac: true}, kernel: {modules: [{name: br_netfilter}]}}\ncluster: {clusterName: prod}";
    let base = Config::parse(base).unwrap();
    let applied = [
        "machine: {certSANs: [a]}",
        "machine: {sysctls: {vm.max_map_count: 262144}}",
        "machine: {kubelet: {extraArgs: {v: 4}}}",
        "machine: {features: {hostDNS: {enabled: true}}}",
        "machine: {install: {extraKernelArgs: [console=ttyS0]}}",
        "cluster: {apiServer: {extraArgs: {v: 4}}}",
        "{apiVersion: v1alpha1, kind: HostnameConfig, hostname: a}",
        "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, trim: {enabled: true}}",
        "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data, provisioning: {minSize: 1GiB}, encryption: {provider: luks2}}",
    ];
    let refused_by_talos_1_13 = [
        "machine: {env: {HTTP_PROXY: a}}",
        "machine: {files: [{path: /var/a, op: create, content: a}]}",
        "machine: {udev: {rules: [a]}}",
        "machine: {disks: [{device: /dev/sdb}]}",
        "machine: {features: {diskQuotaSupport: true}}",
        "machine: {sysctls: {a: b}, env: {a: b}}",
    ];
    let unnoticed_by_services = [
        "cluster: {etcd: {extraArgs: {quota-backend-bytes: 1}}}",
        "machine: {registries: {config: {ghcr.io: {auth: {username: a}}}}}",
        "{apiVersion: v1alpha1, kind: RegistryAuthConfig, name: ghcr.io, username: a}",
        "{apiVersion: v1alpha1, kind: TrustedRootsConfig, name: a, certificates: a}",
        "{apiVersion: v1alpha1, kind: EnvironmentConfig, variables: {a: b}}",
    ];
    let modules = [
        "machine: {kernel: {modules: [{name: vfio, parameters: [a=b]}]}}",
        "{apiVersion: v1alpha1, kind: KernelModuleConfig, name: vfio, parameters: [a=b]}",
    ];
    let partitions = [
        "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {maxSize: 40GiB}}",
        "{apiVersion: v1alpha1, kind: VolumeConfig, name: STATE, encryption: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}",
    ];
    for (texts, added, removed) in [
        (&applied[..], Immediate, Immediate),
        (&refused_by_talos_1_13, Reboot, Reboot),
        (&unnoticed_by_services, Reboot, Reboot),
        (&modules, Immediate, Reboot),
        (&partitions, Installation, Installation),
    ] {
        for text in texts {
            let with = Patch::parse(text).unwrap().apply(&base).unwrap();
            assert_eq!(effect(&diff(&base, &with)), added, "{text}");
            assert_eq!(effect(&diff(&with, &base)), removed, "without {text}");
        }
    }
}

#[test]
fn settings_change() {
    let volume = |kind: &str, fields: &str| {
        format!("{{apiVersion: v1alpha1, kind: {kind}, name: EPHEMERAL, {fields}}}")
    };
    for (current, rendered, want) in [
        (
            "machine: {install: {disk: /dev/sda}}".to_owned(),
            "machine: {install: {disk: /dev/sdb}}".to_owned(),
            Installation,
        ),
        (
            "machine: {type: worker}".to_owned(),
            "machine: {type: controlplane}".to_owned(),
            Installation,
        ),
        (
            volume("UserVolumeConfig", "provisioning: {minSize: 2GiB}"),
            volume("UserVolumeConfig", "provisioning: {minSize: 1GiB}"),
            Immediate,
        ),
        (
            volume("UserVolumeConfig", "provisioning: {maxSize: 1GiB}"),
            volume("UserVolumeConfig", "provisioning: {maxSize: 2GiB}"),
            Reboot,
        ),
        (
            volume("UserVolumeConfig", "filesystem: {type: xfs}"),
            volume("UserVolumeConfig", "filesystem: {type: ext4}"),
            Installation,
        ),
        (
            volume(
                "VolumeConfig",
                "encryption: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}",
            ),
            volume(
                "VolumeConfig",
                "encryption: {provider: luks2, keys: [{slot: 0, tpm: {}}]}",
            ),
            Reboot,
        ),
        (
            volume("KernelModuleConfig", "parameters: [a=b]"),
            volume("KernelModuleConfig", "parameters: [a=c]"),
            Reboot,
        ),
    ] {
        assert_eq!(between(&current, &rendered), want, "{current} {rendered}");
    }
}

/// The settings of the installation move to another document, which is no reason to install the machine again.
#[test]
fn another_contract_requires_no_installation() {
    for role in ROLES {
        let rendered = CONTRACTS.iter().map(|contract| {
            let contract = json!({"versionContract": contract});
            let objects = Objects::new("v1.14", role).cluster(contract);
            objects.render().unwrap()
        });
        let rendered: Vec<_> = rendered.collect();
        for (older, newer) in rendered.iter().zip(&rendered[1..]) {
            let found = diff(older, newer);
            assert!(effect(&found) < Installation, "{role}: {found:#?}");
        }
    }
}

#[test]
fn no_difference_has_no_effect() {
    assert_eq!(effect(&[]), Immediate);
}
