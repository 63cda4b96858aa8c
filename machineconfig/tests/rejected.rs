//! Patched configurations that Talos rejects.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "lints treat test helpers as product code"
)]

use ichor_machineconfig::{Merging, Patch, Rejection, sample};

fn rejected(contract: &str, control_plane: bool, patch: &str) -> Vec<Rejection> {
    let base = sample(contract, control_plane).unwrap();
    let trial = Patch::parse(patch).and_then(|it| it.try_on(&base, Merging::of(contract)));
    trial
        .unwrap_or_else(|fault| panic!("{patch}: {fault}"))
        .rejections
}

/// The field and the document of each rejection.
fn both(contract: &str, control_plane: bool, patch: &str) -> Vec<(&'static str, &'static str)> {
    let rejections = rejected(contract, control_plane, patch);
    let both = rejections.iter().filter_map(|it| match it {
        Rejection::Both {
            field, document, ..
        } => Some((*field, *document)),
        Rejection::ControlPlaneOnly { .. } => None,
    });
    both.collect()
}

/// Patches of settings with a separate document in v1.14, with this document, and whether workers have it.
const MOVED: [(&str, bool, &str); 34] = [
    (
        "machine: {kubelet: {extraConfig: {maxPods: 200}}}",
        true,
        "KubeletConfig",
    ),
    ("machine: {kubelet: {}}", true, "KubeletConfig"),
    (
        "machine: {kubelet: {nodeIP: {validSubnets: [10.0.0.0/8]}}}",
        true,
        "KubeNodeConfig",
    ),
    (
        "machine: {kubelet: {registerWithFQDN: true}}",
        true,
        "KubeNodeConfig",
    ),
    (
        "machine: {kubelet: {skipNodeRegistration: true}}",
        true,
        "KubeNodeConfig",
    ),
    ("machine: {nodeLabels: {rack: a}}", true, "KubeNodeConfig"),
    ("machine: {nodeLabels: {}}", true, "KubeNodeConfig"),
    (
        "machine: {nodeAnnotations: {rack: a}}",
        true,
        "KubeNodeConfig",
    ),
    (
        "machine: {nodeTaints: {gpu: NoSchedule}}",
        true,
        "KubeNodeConfig",
    ),
    (
        "machine: {install: {disk: /dev/sdb}}",
        true,
        "UnattendedInstallConfig",
    ),
    (
        "machine: {features: {kubePrism: {enabled: true}}}",
        true,
        "KubePrismConfig",
    ),
    (
        "machine: {features: {hostDNS: {enabled: false}}}",
        true,
        "ResolverConfig with hostDNS",
    ),
    (
        "machine: {features: {stableHostname: true}}",
        true,
        "HostnameConfig",
    ),
    ("machine: {network: {hostname: a}}", true, "HostnameConfig"),
    (
        "machine: {network: {nameservers: [10.0.0.1]}}",
        true,
        "ResolverConfig",
    ),
    (
        "machine: {network: {searchDomains: [a]}}",
        true,
        "ResolverConfig",
    ),
    (
        "machine: {network: {disableSearchDomain: true}}",
        true,
        "ResolverConfig",
    ),
    (
        "machine: {controlPlane: {scheduler: {disabled: true}}}",
        false,
        "KubeSchedulerConfig",
    ),
    (
        "machine: {controlPlane: {controllerManager: {disabled: true}}}",
        false,
        "KubeControllerManagerConfig",
    ),
    (
        "cluster: {network: {cni: {name: none}}}",
        true,
        "KubeNetworkConfig",
    ),
    (
        "cluster: {network: {cni: {name: none}}}",
        false,
        "KubeFlannelCNIConfig",
    ),
    (
        "cluster: {discovery: {enabled: false}}",
        true,
        "DiscoveryServiceConfig",
    ),
    (
        "cluster: {apiServer: {extraArgs: {v: \"5\"}}}",
        false,
        "KubeAPIServerConfig",
    ),
    (
        "cluster: {apiServer: {auditPolicy: {kind: Policy}}}",
        false,
        "KubeAuditPolicyConfig",
    ),
    (
        "cluster: {apiServer: {admissionControl: [{name: A}]}}",
        false,
        "KubeAdmissionControlConfig",
    ),
    (
        "cluster: {apiServer: {authorizationConfig: [{name: a, type: Node}]}}",
        false,
        "KubeAPIServerConfig",
    ),
    (
        "cluster: {controlPlane: {localAPIServerPort: 7443}}",
        false,
        "KubeAPIServerConfig",
    ),
    (
        "cluster: {controlPlane: {endpoint: \"https://a:6443\"}}",
        true,
        "KubeClusterConfig",
    ),
    ("cluster: {clusterName: a}", true, "KubeClusterConfig"),
    (
        "cluster: {controllerManager: {extraArgs: {v: \"5\"}}}",
        false,
        "KubeControllerManagerConfig",
    ),
    (
        "cluster: {scheduler: {extraArgs: {v: \"5\"}}}",
        false,
        "KubeSchedulerConfig",
    ),
    (
        "cluster: {proxy: {disabled: true}}",
        false,
        "KubeProxyConfig",
    ),
    (
        "cluster: {coreDNS: {disabled: true}}",
        false,
        "KubeCoreDNSConfig",
    ),
    (
        "cluster: {allowSchedulingOnControlPlanes: true}",
        true,
        "KubeNodeConfig",
    ),
];

#[test]
fn fields_with_a_document_in_v1_14_are_rejected_there_and_accepted_before() {
    for (patch, on_workers, document) in MOVED {
        for control_plane in [true, false] {
            let found = both("v1.14", control_plane, patch);
            let names = found.iter().any(|(_, it)| *it == document);
            assert_eq!(names, control_plane || on_workers, "{patch}: {found:?}");
        }
        if document == "HostnameConfig" {
            continue;
        }
        for contract in ["v1.9", "v1.10", "v1.11", "v1.12", "v1.13"] {
            for control_plane in [true, false] {
                assert_eq!(
                    rejected(contract, control_plane, patch),
                    [],
                    "{contract}: {patch}"
                );
            }
        }
    }
    let found = both("v1.14", true, MOVED[0].0);
    assert_eq!(found, [("machine.kubelet", "KubeletConfig")]);
}

/// v1.12 and v1.13 render one document whose setting also has an old field.
#[test]
fn the_host_name_has_its_document_since_v1_12() {
    let hostname = "machine: {network: {hostname: a}}";
    for (contract, want) in [("v1.11", false), ("v1.12", true), ("v1.13", true)] {
        assert_eq!(
            both(contract, false, hostname).is_empty(),
            !want,
            "{contract}"
        );
    }
}

#[test]
fn documents_and_fields_without_a_document_are_accepted() {
    for patch in [
        "{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPods: 200}}",
        "{apiVersion: v1alpha1, kind: KubeNodeConfig, labels: {rack: a}}",
        "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 10.0.0.1}]}",
        "{apiVersion: v1alpha1, kind: TimeSyncConfig, enabled: false}",
        "machine: {sysctls: {a: b}, time: {servers: [a]}, network: {kubespan: {enabled: true}}}",
        "machine: {time: {disabled: false}}\n---\n{apiVersion: v1alpha1, kind: TimeSyncConfig, enabled: false}",
        "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}",
        "cluster: {network: null}",
        // The document is deleted, and the old field is set again.
        "machine: {kubelet: {extraConfig: {maxPods: 200}}}\n---\n{apiVersion: v1alpha1, kind: KubeletConfig, $patch: delete}",
    ] {
        for control_plane in [true, false] {
            assert_eq!(rejected("v1.14", control_plane, patch), [], "{patch}");
        }
    }
}

#[test]
fn a_patch_with_both_is_rejected() {
    for (patch, want) in [
        (
            "machine: {time: {servers: [a]}}\n---\n{apiVersion: v1alpha1, kind: TimeSyncConfig, enabled: false}",
            ("machine.time.servers", "TimeSyncConfig"),
        ),
        (
            "machine: {systemDiskEncryption: {state: {provider: luks2}}}\n---\n{apiVersion: v1alpha1, kind: VolumeConfig, name: STATE, encryption: {provider: luks2}}",
            (
                "machine.systemDiskEncryption.state",
                "VolumeConfig STATE with encryption",
            ),
        ),
    ] {
        for contract in ["v1.13", "v1.14"] {
            assert_eq!(both(contract, false, patch), [want], "{contract}");
        }
    }
    // A document of a newer contract in an older configuration.
    let newer = "{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPods: 200}}";
    assert_eq!(
        both("v1.13", false, newer),
        [("machine.kubelet", "KubeletConfig")]
    );
}

#[test]
fn a_document_of_control_planes_is_rejected_on_workers() {
    let patch = "{apiVersion: v1alpha1, kind: KubeSchedulerConfig, extraArgs: {v: \"5\"}}";
    assert_eq!(rejected("v1.14", true, patch), []);
    let document = "KubeSchedulerConfig";
    assert_eq!(
        rejected("v1.14", false, patch),
        [Rejection::ControlPlaneOnly { document }]
    );
}
