//! Determines when a changed setting takes effect on a machine that runs.
//!
//! Talos 1.9 to 1.13 apply some settings only with a reboot. Talos 1.14 accepts every change without one, but some
//! services read their settings only when they start. The table has the greatest effect in all of these versions.

use crate::talos::schema::MAIN;
use serde_json::Value;

/// When changed settings take effect on a machine that runs, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// Talos applies them at once. It uses those of the installer in the next upgrade.
    #[default]
    Immediate,
    /// They take effect after a reboot.
    Reboot,
    /// Talos reads them only when it is installed or creates a volume. So the machine must be reset.
    Installation,
}
use Effect::{Immediate, Installation, Reboot};

/// Volumes that Talos creates in addition to its own.
const USER_VOLUMES: &[&str] = &["RawVolumeConfig", "SwapVolumeConfig", "UserVolumeConfig"];

/// Ends the path of a value or a document that is added as a whole.
const ADDED: &str = "(added)";
/// Ends the path of a value or a document that is removed as a whole.
const REMOVED: &str = "(removed)";

/// Effects by the kinds of documents and by paths, which include everything below them. `*` is any item of a list or
/// any key of a map, and an empty path is the whole document. The longest path decides. What is not in the table needs
/// a reboot.
///
/// The comments name the source in Talos, below `internal/app/machined/pkg`, and its version.
const TABLE: &[(Effect, &[&str], &[&str])] = &[
    // runtime/v1alpha1/v1alpha1_runtime.go, CanApplyImmediate: the same fields from v1.9.0 to v1.13.9
    (
        Immediate,
        &[MAIN],
        &[
            "cluster",
            "debug",
            "machine.acceptedCAs",
            "machine.ca",
            "machine.certSANs",
            "machine.controlPlane",
            "machine.features.hostDNS",
            "machine.features.imageCache",
            "machine.features.kubePrism",
            "machine.features.kubernetesTalosAPIAccess",
            "machine.features.nodeAddressSortAlgorithm",
            "machine.install",
            "machine.kernel",
            "machine.kubelet",
            "machine.logging",
            "machine.network",
            "machine.nodeAnnotations",
            "machine.nodeLabels",
            "machine.nodeTaints",
            "machine.pods",
            "machine.registries",
            "machine.seccompProfiles",
            "machine.sysctls",
            "machine.sysfs",
            "machine.time",
        ],
    ),
    // system/services/etcd.go, v1.14.0-rc.1: etcd reads its settings when it starts, and Talos does not restart it.
    (Reboot, &[MAIN], &["cluster.etcd"]),
    // controllers/files/cri_registry_config.go, v1.13.9: the CRI is not restarted (talos#12725). The same applies to
    // RegistryAuthConfig.
    (Reboot, &[MAIN], &["machine.registries.config.*.auth"]),
    // controllers/runtime/kernel_module_spec.go, v1.14.0-rc.1: modules are loaded once, and never unloaded.
    (Reboot, &[MAIN], &["machine.kernel.modules"]),
    (Immediate, &[MAIN], &["machine.kernel.modules[*](added)"]),
    (Immediate, &["KernelModuleConfig"], &[ADDED]),
    // runtime/v1alpha1/v1alpha1_sequencer_tasks.go and controllers/runtime/unattended_install.go, v1.14.0-rc.1: an
    // upgrade uses all settings but the disk. With another contract, they only move to another document.
    (
        Installation,
        &[MAIN],
        &["machine.install.disk", "machine.install.diskSelector"],
    ),
    (
        Immediate,
        &[MAIN],
        &["machine.install(added)", "machine.install(removed)"],
    ),
    (
        Installation,
        &["UnattendedInstallConfig"],
        &["provisioning.diskSelector"],
    ),
    (
        Immediate,
        &["UnattendedInstallConfig"],
        &["", ADDED, REMOVED],
    ),
    // The data of the old role remains, such as a member of etcd.
    (Installation, &[MAIN], &["machine.type"]),
    // controllers/block/internal/volumes/{locate,format,encrypt}.go, v1.14.0-rc.1: a volume is created once. Encryption
    // fails at the next boot if the volume is not encrypted. Keys are exchanged when it is opened.
    (Installation, &[MAIN], &["machine.systemDiskEncryption"]),
    (
        Reboot,
        &[MAIN],
        &[
            "machine.systemDiskEncryption.ephemeral.keys",
            "machine.systemDiskEncryption.state.keys",
        ],
    ),
    (
        Installation,
        &["VolumeConfig"],
        &["encryption", "filesystem", "provisioning"],
    ),
    (
        Installation,
        USER_VOLUMES,
        &["encryption", "filesystem", "volumeType"],
    ),
    (
        Reboot,
        &[
            "RawVolumeConfig",
            "SwapVolumeConfig",
            "UserVolumeConfig",
            "VolumeConfig",
        ],
        &["encryption.allowDiscards", "encryption.keys"],
    ),
    // controllers/block/volume_manager.go, v1.14.0-rc.1: a volume that waits for a disk uses the new settings at once.
    // One that exists only grows, at the next boot.
    (Immediate, USER_VOLUMES, &["provisioning"]),
    (
        Reboot,
        USER_VOLUMES,
        &["provisioning.grow", "provisioning.maxSize"],
    ),
    (
        Immediate,
        &[
            "ExistingVolumeConfig",
            "ExternalVolumeConfig",
            "RawVolumeConfig",
            "SwapVolumeConfig",
            "UserVolumeConfig",
        ],
        &[ADDED, REMOVED],
    ),
    // controllers/block/{volume_trim,fs_scrub}_schedule.go, v1.14.0-rc.1
    (
        Immediate,
        &["ExistingVolumeConfig", "UserVolumeConfig", "VolumeConfig"],
        &["scrub", "trim"],
    ),
    // controllers/storage, v1.14.0-rc.1: groups, volumes and arrays are created, and never removed.
    (
        Immediate,
        &[
            "LVMLogicalVolumeConfig",
            "LVMVolumeGroupConfig",
            "RAIDArrayConfig",
        ],
        &[ADDED, REMOVED],
    ),
    // Controllers in controllers/{block,cluster,containers,cri,files,hardware,k8s,kubeaccess,kubespan,network,runtime,
    // security,siderolink,time} watch the configuration, v1.14.0-rc.1. Not TrustedRootsConfig: the CRI reads the
    // certificates only when it starts (talos#14022).
    (
        Immediate,
        &[
            "BGPInstanceConfig",
            "BlackholeRouteConfig",
            "BondConfig",
            "BridgeConfig",
            "CRIBaseRuntimeSpecConfig",
            "CRICustomizationConfig",
            "ContainerConfig",
            "DHCPv4Config",
            "DHCPv6Config",
            "DiscoveryIdentityConfig",
            "DiscoveryServiceConfig",
            "DummyLinkConfig",
            "EtcFileConfig",
            "EthernetConfig",
            "EventSinkConfig",
            "ExtensionServiceConfig",
            "FilesystemScrubConfig",
            "FilesystemTrimConfig",
            "HCloudVIPConfig",
            "HTTPProbeConfig",
            "HostnameConfig",
            "ImageCacheConfig",
            "ImageVerificationConfig",
            "KmsgLogConfig",
            "KubeAPIServerCAConfig",
            "KubeAPIServerConfig",
            "KubeAdmissionControlConfig",
            "KubeAggregatorCAConfig",
            "KubeAuditPolicyConfig",
            "KubeAuthenticationConfig",
            "KubeAuthorizerConfig",
            "KubeClusterConfig",
            "KubeControllerManagerConfig",
            "KubeCoreDNSConfig",
            "KubeCredentialProviderConfig",
            "KubeEtcdEncryptionConfig",
            "KubeExternalManifestConfig",
            "KubeFlannelCNIConfig",
            "KubeInlineManifestConfig",
            "KubeNetworkConfig",
            "KubeNodeConfig",
            "KubePrismConfig",
            "KubeProxyConfig",
            "KubeSchedulerConfig",
            "KubeServiceAccountConfig",
            "KubeSpanConfig",
            "KubeSpanEndpointsConfig",
            "KubeStaticPodConfig",
            "KubeTalosAPIAccessConfig",
            "KubeletConfig",
            "Layer2VIPConfig",
            "LinkAliasConfig",
            "LinkConfig",
            "NetworkDefaultActionConfig",
            "NetworkRuleConfig",
            "OOMConfig",
            "PCIDriverRebindConfig",
            "RegistryMirrorConfig",
            "RegistryTLSConfig",
            "ResolverConfig",
            "RoutingRuleConfig",
            "SideroLinkConfig",
            "StaticHostConfig",
            "SysctlConfig",
            "SysfsConfig",
            "TCPProbeConfig",
            "TimeSyncConfig",
            "UdevRulesConfig",
            "VLANConfig",
            "VRFConfig",
            "VethConfig",
            "WatchdogTimerConfig",
            "WireguardConfig",
            "ZswapConfig",
        ],
        &[""],
    ),
    // The same in a pre-release of v1.15. Not EtcdMemberConfig: Talos may restart etcd at once, on any number of machines.
    (
        Immediate,
        &[
            "CPUScalingConfig",
            "DiskSMARTConfig",
            "KubeAuthenticationWebhookConfig",
            "MacVLANConfig",
            "NetworkLinkIngressConfig",
            "SeccompProfileConfig",
            "StaticEndpointsConfig",
            "VXLANConfig",
        ],
        &[""],
    ),
];

/// The file that customizes containerd.
pub const CRI_FILE: &str = "/etc/cri/conf.d/20-customization.part";

/// Whether Talos applies a setting at once from 1.14 on (`controllers/files/udev.go` and `controllers/cri`, v1.14.0-rc.1). Of the features,
/// nothing reads the first two any more, and the controller of the host name watches the third.
pub(crate) fn is_live_since_1_14(kind: &str, path: &str) -> bool {
    let live = [
        "machine.baseRuntimeSpecOverrides",
        "machine.features.apidCheckExtKeyUsage",
        "machine.features.rbac",
        "machine.features.stableHostname",
        "machine.udev",
    ];
    kind == MAIN && live.iter().any(|field| covers(field, path))
}

/// The same for the change of a file. A new `op` that requires an existing file may fail the next boot, so a reboot has to prove it.
pub(crate) fn is_live_file(old: Option<&Value>, new: Option<&Value>) -> bool {
    let boots =
        |new: &Value| new["op"] == "create" || old.is_some_and(|old| old["op"] == new["op"]);
    new.or(old).is_some_and(|file| file["path"] == CRI_FILE) && new.is_none_or(boots)
}

/// The effect of a value or a document that is added or removed as a whole; `None` if it depends on the settings in it.
pub(crate) fn of_whole(kind: &str, path: &str, added: bool) -> Option<Effect> {
    let change = if added { ADDED } else { REMOVED };
    let place = format!("{path}{change}");
    let mut paths = paths(kind).filter(|(path, _)| path.ends_with(change));
    let found = paths.find(|(path, _)| covers(path, &place));
    found.map(|(_, effect)| effect)
}

/// The effect of any other setting.
pub(crate) fn of_setting(kind: &str, path: &str) -> Effect {
    let paths = paths(kind).filter(|(it, _)| covers(it, path));
    let longest = paths.max_by_key(|(path, _)| path.len());
    longest.map_or(Reboot, |(_, effect)| effect)
}

fn paths(kind: &str) -> impl Iterator<Item = (&'static str, Effect)> {
    let rows = TABLE.iter().filter(move |row| row.1.contains(&kind));
    rows.flat_map(|(effect, _, paths)| paths.iter().map(move |path| (*path, *effect)))
}

/// Whether a place is at the path or below it.
fn covers(path: &str, place: &str) -> bool {
    let ends = |rest: &str| rest.is_empty() || rest.starts_with(['.', '[']);
    match path.split_once('*') {
        None => {
            let rest = place.strip_prefix(path);
            rest.is_some_and(|rest| path.is_empty() || ends(rest))
        }
        // The keys of maps may contain dots.
        Some((start, end)) => place.strip_prefix(start).is_some_and(|rest| {
            let mut found = rest.match_indices(end);
            // The position in one list does not stand for a list below it.
            let is_one_step = |at: usize| !start.ends_with('[') || !rest[..at].contains(']');
            found.any(|(at, _)| is_one_step(at) && ends(&rest[at + end.len()..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::talos::schema::{self, Type};

    fn below(ty: &'static Type, part: &str) -> Option<&'static Type> {
        match ty {
            Type::Pointer(inner) => below(inner, part),
            Type::List(of) | Type::Map(of) if part == "*" => Some(of),
            Type::Struct(name) => schema::fields(name).get(part).map(|it| &it.ty),
            _ => None,
        }
    }

    /// A misspelled name would never match.
    #[test]
    fn every_kind_and_path_of_the_table_exists() {
        for (_, kinds, paths) in TABLE {
            for path in *paths {
                let field = path.trim_end_matches(ADDED).trim_end_matches(REMOVED);
                let field = field.replace("[*]", ".*");
                let parts = || field.split('.').filter(|part| !part.is_empty());
                // Some volumes have no file system and no type.
                let exists = |kind: &&str| {
                    let ty = schema::kind(kind).map(|it| &it.ty);
                    ty.and_then(|ty| parts().try_fold(ty, below)).is_some()
                };
                assert!(kinds.iter().any(exists), "{kinds:?}: {path}");
            }
            for kind in *kinds {
                assert!(schema::kind(kind).is_some(), "{kind}");
            }
        }
    }

    #[test]
    fn the_longest_path_decides() {
        for (kind, path, want) in [
            (MAIN, "machine.sysctls.vm.x", Immediate),
            (MAIN, "machine.ca.key", Immediate),
            // Not `machine.ca`.
            (MAIN, "machine.cam", Reboot),
            (MAIN, "machine.env.HTTP_PROXY", Reboot),
            (MAIN, "cluster.etcd.image", Reboot),
            (MAIN, "machine.registries.config.ghcr.io.tls.ca", Immediate),
            (MAIN, "machine.registries.config.ghcr.io.auth.auth", Reboot),
            (
                MAIN,
                "machine.systemDiskEncryption.state.provider",
                Installation,
            ),
            (
                MAIN,
                "machine.systemDiskEncryption.state.keys[0].slot",
                Reboot,
            ),
            ("HostnameConfig", "hostname", Immediate),
            ("NewConfig", "field", Reboot),
        ] {
            assert_eq!(of_setting(kind, path), want, "{kind} {path}");
        }
        for (kind, path, added, want) in [
            (MAIN, "machine.kernel.modules[12]", true, Some(Immediate)),
            (MAIN, "machine.kernel.modules[12]", false, None),
            (MAIN, "machine.kernel.modules", true, None),
            (MAIN, "machine.kernel.modules[1].parameters[0]", true, None),
            ("UserVolumeConfig", "", true, Some(Immediate)),
            ("VolumeConfig", "", true, None),
        ] {
            assert_eq!(of_whole(kind, path, added), want, "{kind} {path} {added}");
        }
    }
}
