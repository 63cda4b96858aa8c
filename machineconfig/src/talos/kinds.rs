//! Judges each kind of document. Talos's library has the types of a kind, but not what a change of
//! it does to a machine. Ichor treats a kind without a row as unknown [name-unknown-settings].

pub(crate) mod effects;

use Network::{CreatesLink, CutsOff, PhysicalLink, Safe, SomeFields, VirtualAddress};
use Patches::{Allowed, Never, WithBundle};
use Reach::{Cluster, Hardware, Own, Role};
use Restarts::{
    ApiServer, ByField, Containerd, ControllerManager, Etcd, InRotation, Kubelet, Nothing,
    Scheduler,
};
use Texts::{Hidden, Shown};
use effects::{
    AT_BOOT, CREATED_ONCE, ETCD, Effects, FOREIGN_VOLUME, INSTALLATION, KERNEL_MODULE, LIVE,
    MAIN_DOCUMENT, REGISTRY_AUTH, SECURITY, SYSTEM_VOLUME, USER_VOLUME, WORKLOAD,
};

pub(crate) use super::MAIN;

/// What Ichor makes of a kind of document.
#[derive(Debug)]
pub struct Row {
    /// The kind, which is `v1alpha1` for the main document.
    pub kind: &'static str,
    pub(crate) effects: Effects,
    /// What a change restarts.
    pub restarts: Restarts,
    /// What a change does to the network.
    pub network: Network,
    pub(crate) patches: Patches,
    pub(crate) texts: Texts,
    /// Which machines get the document from a patch of an adoption.
    pub reach: Reach,
    /// The word for the document in the name of such a patch.
    pub topic: &'static str,
}

/// The part of a machine that Talos restarts with a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restarts {
    /// No part on which the cluster depends.
    Nothing,
    /// The API server.
    ApiServer,
    /// The controller manager.
    ControllerManager,
    /// The scheduler.
    Scheduler,
    /// The kubelet.
    Kubelet,
    /// containerd, and the kubelet with it.
    Containerd,
    /// etcd.
    Etcd,
    /// The control plane, but only the rotation of a CA changes the document.
    InRotation,
    /// It depends on the field. The rules that ask list those fields.
    ByField,
}

/// Whether a change can cut a machine off the network [try-network-changes].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// It cannot.
    Safe,
    /// It can in some fields, which `is_network_path` of `ichor-core` lists.
    SomeFields,
    /// It can, and the document configures the link with its name.
    PhysicalLink,
    /// It can, and the document creates the link with its name.
    CreatesLink,
    /// It can, and the name of the document is a virtual IP address.
    VirtualAddress,
    /// It can in another way, such as with a route or a firewall.
    CutsOff,
}

/// Whether patches may set a document [patches-keep-trust]. `protected.rs` has single fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patches {
    Allowed,
    /// Only if their author may read the secrets bundle.
    WithBundle,
    Never,
}

/// Whether a diff shows all texts of a document [never-show-secrets].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Texts {
    Shown,
    /// Only those of fields that are harmless in every document.
    Hidden,
}

/// How widely a patch may apply a setting that all adopted machines, or all machines of a role,
/// have. The variants are ordered from the narrowest to the widest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Only the machines that have the setting. On another machine, it would override the spec.
    Own,
    /// A whole role only if several machines have the setting, because it may describe the hardware
    /// of one machine.
    Hardware,
    /// The roles that have the setting. If no worker is adopted, later workers do not get the
    /// setting, because it may be meant only for control planes.
    Role,
    /// Every machine, including the later workers of a cluster that has none yet.
    Cluster,
}

/// The rows, sorted by kind.
///
/// A kind is `LIVE` if a controller in Talos's `internal/app/machined/pkg/controllers` watches it.
/// `TrustedRootsConfig` is not, because the CRI reads the certificates only when it starts
/// (talos#14022).
#[rustfmt::skip]
pub(crate) const ROWS: &[Row] = &[
    row("BGPInstanceConfig",               LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Hardware, "links"),
    row("BlackholeRouteConfig",            LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Hardware, "links"),
    row("BondConfig",                      LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("BridgeConfig",                    LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("CPUPartitionConfig",              AT_BOOT,        Nothing,           Safe,           Allowed,    Hidden, Cluster,  "cpupartition"),
    row("CPUScalingConfig",                LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "cpuscaling"),
    row("CRIBaseRuntimeSpecConfig",        LIVE,           Containerd,        Safe,           Allowed,    Hidden, Cluster,  "cribase-runtime-spec"),
    row("CRICustomizationConfig",          LIVE,           Containerd,        Safe,           Allowed,    Hidden, Cluster,  "cricustomization"),
    row("ContainerConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "container"),
    row("ContentLibraryConfig",            WORKLOAD,       Nothing,           Safe,           Allowed,    Hidden, Own,      "virtual-machines"),
    row("DHCPv4Config",                    LIVE,           Nothing,           CutsOff,        Allowed,    Shown,  Hardware, "links"),
    row("DHCPv6Config",                    LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Hardware, "links"),
    row("DiscoveryIdentityConfig",         LIVE,           Nothing,           Safe,           Never,      Hidden, Cluster,  "discovery-identity"),
    row("DiscoveryServiceConfig",          LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "discovery-service"),
    row("DiskSMARTConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "disk-smart"),
    row("DummyLinkConfig",                 LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("EnvironmentConfig",               AT_BOOT,        Nothing,           Safe,           Allowed,    Hidden, Cluster,  "environment"),
    row("EtcFileConfig",                   LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "etc-file"),
    row("EtcdCAConfig",                    ETCD,           Etcd,              Safe,           Never,      Hidden, Cluster,  "etcd-ca"),
    row("EtcdMemberConfig",                ETCD,           Etcd,              Safe,           Allowed,    Hidden, Role,     "etcd"),
    row("EthernetConfig",                  LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Hardware, "links"),
    row("EventSinkConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "event-sink"),
    row("ExistingVolumeConfig",            FOREIGN_VOLUME, Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("ExtensionServiceConfig",          LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "extension-service"),
    row("ExternalVolumeConfig",            FOREIGN_VOLUME, Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("FilesystemScrubConfig",           LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "filesystem-scrub"),
    row("FilesystemTrimConfig",            LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "filesystem-trim"),
    row("HCloudVIPConfig",                 LIVE,           Nothing,           VirtualAddress, Allowed,    Hidden, Role,     "vip"),
    row("HTTPProbeConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "httpprobe"),
    row("HostnameConfig",                  LIVE,           Nothing,           Safe,           Allowed,    Shown,  Own,      "hostname"),
    row("ImageCacheConfig",                LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "image-cache"),
    row("ImageVerificationConfig",         LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "image-verification"),
    row("InlineDataVolumeConfig",          WORKLOAD,       Nothing,           Safe,           Allowed,    Hidden, Cluster,  "inline-data"),
    row("KernelModuleConfig",              KERNEL_MODULE,  Nothing,           Safe,           Allowed,    Hidden, Cluster,  "kernel-module"),
    row("KmsgLogConfig",                   LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "kmsg-log"),
    row("KubeAPIServerCAConfig",           LIVE,           InRotation,        Safe,           Never,      Hidden, Role,     "apiserver-ca"),
    row("KubeAPIServerConfig",             LIVE,           ApiServer,         Safe,           Allowed,    Hidden, Role,     "api-server"),
    row("KubeAdmissionControlConfig",      LIVE,           ApiServer,         Safe,           Allowed,    Hidden, Role,     "api-server"),
    row("KubeAggregatorCAConfig",          LIVE,           InRotation,        Safe,           Never,      Hidden, Role,     "aggregator-ca"),
    row("KubeAuditPolicyConfig",           LIVE,           ApiServer,         Safe,           Allowed,    Hidden, Role,     "api-server"),
    row("KubeAuthenticationConfig",        LIVE,           ApiServer,         Safe,           Allowed,    Hidden, Role,     "api-server"),
    row("KubeAuthenticationWebhookConfig", LIVE,           ApiServer,         Safe,           Allowed,    Hidden, Role,     "authentication-webhook"),
    row("KubeAuthorizerConfig",            LIVE,           ApiServer,         Safe,           Allowed,    Hidden, Role,     "api-server"),
    row("KubeClusterConfig",               LIVE,           Nothing,           Safe,           Allowed,    Shown,  Cluster,  "cluster"),
    row("KubeControllerManagerConfig",     LIVE,           ControllerManager, Safe,           Allowed,    Hidden, Role,     "controller-manager"),
    row("KubeCoreDNSConfig",               LIVE,           Nothing,           Safe,           Allowed,    Hidden, Role,     "core-dns"),
    row("KubeCredentialProviderConfig",    LIVE,           Kubelet,           Safe,           Allowed,    Hidden, Cluster,  "kubelet"),
    row("KubeEtcdEncryptionConfig",        LIVE,           ApiServer,         Safe,           Never,      Hidden, Role,     "etcd-encryption"),
    row("KubeExternalManifestConfig",      LIVE,           Nothing,           Safe,           Allowed,    Hidden, Role,     "manifests"),
    row("KubeFlannelCNIConfig",            LIVE,           Nothing,           Safe,           Allowed,    Hidden, Role,     "flannel-cni"),
    row("KubeInlineManifestConfig",        LIVE,           Nothing,           Safe,           Allowed,    Hidden, Role,     "manifests"),
    row("KubeNetworkConfig",               LIVE,           Nothing,           Safe,           Allowed,    Shown,  Cluster,  "pod-network"),
    row("KubeNodeConfig",                  LIVE,           ByField,           Safe,           Allowed,    Shown,  Role,     "labels"),
    row("KubePrismConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "cluster"),
    row("KubeProxyConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Role,     "proxy"),
    row("KubeSchedulerConfig",             LIVE,           Scheduler,         Safe,           Allowed,    Hidden, Role,     "scheduler"),
    row("KubeServiceAccountConfig",        LIVE,           ApiServer,         Safe,           Never,      Hidden, Role,     "service-account"),
    row("KubeSpanConfig",                  LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Cluster,  "kubespan"),
    row("KubeSpanEndpointsConfig",         LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Role,     "span-endpoints"),
    row("KubeStaticPodConfig",             LIVE,           Nothing,           Safe,           Allowed,    Hidden, Role,     "static-pods"),
    row("KubeTalosAPIAccessConfig",        LIVE,           Nothing,           Safe,           WithBundle, Hidden, Role,     "talos-api-access"),
    row("KubeletConfig",                   LIVE,           Kubelet,           Safe,           Allowed,    Hidden, Cluster,  "kubelet"),
    row("LVMLogicalVolumeConfig",          CREATED_ONCE,   Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("LVMVolumeGroupConfig",            CREATED_ONCE,   Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("Layer2VIPConfig",                 LIVE,           Nothing,           VirtualAddress, Allowed,    Shown,  Role,     "vip"),
    row("LinkAliasConfig",                 LIVE,           Nothing,           CutsOff,        Allowed,    Shown,  Hardware, "links"),
    row("LinkConfig",                      LIVE,           Nothing,           PhysicalLink,   Allowed,    Shown,  Hardware, "links"),
    row("MacVLANConfig",                   LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("NetworkDefaultActionConfig",      LIVE,           Nothing,           CutsOff,        Allowed,    Shown,  Role,     "firewall"),
    row("NetworkLinkIngressConfig",        LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Hardware, "links"),
    row("NetworkRuleConfig",               LIVE,           Nothing,           CutsOff,        Allowed,    Shown,  Role,     "firewall"),
    row("OOMConfig",                       LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "oom"),
    row("PCIDriverRebindConfig",           LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "pcidriver-rebind"),
    row("RAIDArrayConfig",                 CREATED_ONCE,   Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("RawVolumeConfig",                 USER_VOLUME,    Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("RegistryAuthConfig",              REGISTRY_AUTH,  Containerd,        Safe,           Allowed,    Hidden, Cluster,  "registries"),
    row("RegistryMirrorConfig",            LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "registries"),
    row("RegistryTLSConfig",               LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "registries"),
    row("ResolverConfig",                  LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "dns"),
    row("RoutingRuleConfig",               LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Hardware, "links"),
    row("SeccompProfileConfig",            LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "seccomp-profile"),
    row("SecurityProfileConfig",           SECURITY,       Nothing,           Safe,           Allowed,    Hidden, Cluster,  "security-profile"),
    row("SideroLinkConfig",                LIVE,           Nothing,           CutsOff,        Allowed,    Hidden, Cluster,  "sidero-link"),
    row("StaticEndpointsConfig",           LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "static-endpoints"),
    row("StaticHostConfig",                LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "dns"),
    row("StoragePoolConfig",               WORKLOAD,       Nothing,           Safe,           Allowed,    Hidden, Own,      "virtual-machines"),
    row("SwapVolumeConfig",                USER_VOLUME,    Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("SysctlConfig",                    LIVE,           Nothing,           Safe,           Allowed,    Shown,  Cluster,  "sysctl"),
    row("SysfsConfig",                     LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "sysfs"),
    row("TCPProbeConfig",                  LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "tcpprobe"),
    row("TimeSyncConfig",                  LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "time-sync"),
    row("TrustedRootsConfig",              AT_BOOT,        Nothing,           Safe,           Allowed,    Hidden, Cluster,  "trusted-roots"),
    row("UdevRulesConfig",                 LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "udev-rules"),
    row("UnattendedInstallConfig",         INSTALLATION,   Nothing,           Safe,           Allowed,    Shown,  Cluster,  "unattended-install"),
    row("UserVolumeConfig",                USER_VOLUME,    Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("VLANConfig",                      LIVE,           Nothing,           CreatesLink,    Allowed,    Shown,  Hardware, "links"),
    row("VRFConfig",                       LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("VXLANConfig",                     LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("VethConfig",                      LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("VirtualMachineConfig",            WORKLOAD,       Nothing,           Safe,           Allowed,    Hidden, Own,      "virtual-machines"),
    row("VirtualMachineProfileConfig",     WORKLOAD,       Nothing,           Safe,           Allowed,    Hidden, Cluster,  "virtual-machine-profile"),
    row("VolumeConfig",                    SYSTEM_VOLUME,  Nothing,           Safe,           Allowed,    Hidden, Hardware, "volumes"),
    row("WatchdogTimerConfig",             LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "watchdog-timer"),
    row("WireguardConfig",                 LIVE,           Nothing,           CreatesLink,    Allowed,    Hidden, Hardware, "links"),
    row("WorkloadResourceConfig",          WORKLOAD,       Kubelet,           Safe,           Allowed,    Hidden, Cluster,  "workload-resource"),
    row("ZswapConfig",                     LIVE,           Nothing,           Safe,           Allowed,    Hidden, Cluster,  "zswap"),
    row("v1alpha1",                        MAIN_DOCUMENT,  ByField,           SomeFields,     Allowed,    Hidden, Role,     "machine"),
];

#[expect(
    clippy::too_many_arguments,
    reason = "each column of the table is required"
)]
const fn row(
    kind: &'static str,
    effects: Effects,
    restarts: Restarts,
    network: Network,
    patches: Patches,
    texts: Texts,
    reach: Reach,
    topic: &'static str,
) -> Row {
    Row {
        kind,
        effects,
        restarts,
        network,
        patches,
        texts,
        reach,
        topic,
    }
}

/// Returns the row of a kind.
pub fn of(kind: &str) -> Option<&'static Row> {
    ROWS.get(ROWS.binary_search_by_key(&kind, |row| row.kind).ok()?)
}

/// Returns the row for the path of a difference or of a part, such as `LinkConfig eth0: mtu`,
/// `document KubeletConfig` or `machine.env`.
pub fn of_path(path: &str) -> Option<&'static Row> {
    let start = path
        .trim_start_matches("document ")
        .split([' ', ':'])
        .next()?;
    let is_field = start.starts_with(|first: char| first.is_ascii_lowercase());
    of(if is_field { MAIN } else { start })
}

/// Whether a change at this path restarts one of these parts, whichever field it is in.
pub fn restarts(path: &str, parts: &[Restarts]) -> bool {
    of_path(path).is_some_and(|row| parts.contains(&row.restarts))
}

/// Whether a kind has one of these roles in the network.
pub fn has_network(kind: &str, roles: &[Network]) -> bool {
    of(kind).is_some_and(|row| roles.contains(&row.network))
}

impl Network {
    /// Whether a change of any field can cut off a machine.
    pub fn always_cuts_off(self) -> bool {
        match self {
            Safe | SomeFields => false,
            PhysicalLink | CreatesLink | VirtualAddress | CutsOff => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_found_by_its_kind_and_by_a_path() {
        assert!(ROWS.is_sorted_by(|one, next| one.kind < next.kind));
        for (path, want) in [
            ("LinkConfig eth0: mtu", Some("LinkConfig")),
            ("KubeletConfig: config", Some("KubeletConfig")),
            ("document KubeletConfig", Some("KubeletConfig")),
            ("machine.env.A", Some(MAIN)),
            ("document FutureConfig a", None),
        ] {
            assert_eq!(of_path(path).map(|row| row.kind), want, "{path}");
        }
    }
}
