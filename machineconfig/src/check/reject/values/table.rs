//! Lists what Talos requires of single values (`pkg/machinery/config/types`).

use super::rule::Rule::{
    self, DeniedKeys, DisjointPorts, Format, Keys, OneOf, Range, Required, Scheme, Seconds, Text,
    Unique,
};
use crate::parse::leaf;
use crate::parse::yaml::Resolved;
use crate::talos::schema::Leaf::{Address, Prefix};
use crate::talos::schema::{Leaf, MAIN};
use ichor_crds::is_object_name;

/// Kinds of documents, and the rules for their fields. `[]` stands for each item of a list.
type Rules = (&'static [&'static str], &'static [(&'static str, Rule)]);

/// The rules of the `Validate` methods, except those that other modules check.
#[rustfmt::skip]
pub(super) const VALIDATED: &[Rules] = &[
    (&[MAIN], &[
        ("cluster.apiServer.resources.limits", RESOURCES),
        ("cluster.apiServer.resources.requests", RESOURCES),
        ("cluster.controllerManager.resources.limits", RESOURCES),
        ("cluster.controllerManager.resources.requests", RESOURCES),
        ("cluster.etcd.advertisedSubnets[]", SUBNET_FILTER),
        ("cluster.etcd.listenSubnets[]", SUBNET_FILTER),
        ("cluster.inlineManifests", Unique("name")),
        ("cluster.inlineManifests[].name", Required),
        ("cluster.scheduler.resources.limits", RESOURCES),
        ("cluster.scheduler.resources.requests", RESOURCES),
        ("machine.kubelet.extraConfig", KUBELET_SETTINGS),
        ("machine.kubelet.nodeIP.validSubnets[]", SUBNET_FILTER),
        ("machine.logging.destinations[].endpoint", Required),
        ("machine.logging.destinations[].endpoint", Scheme(&["tcp", "udp"])),
        ("machine.logging.destinations[].format", Required),
        ("machine.logging.destinations[].format", OneOf(&["json_lines"])),
    ]),
    (&["BGPInstanceConfig"], &[("localASN", Required)]),
    (&["BlackholeRouteConfig"], &[("name", Format(Prefix))]),
    (&["BondConfig"], &[("bondMode", Required), ("links", Required)]),
    (&["CRICustomizationConfig"], &[("name", Text(|name| name != "customization", "another one, because this name is reserved"))]),
    (&["ContainerConfig"], &[
        ("image", Required),
        ("network.mode", OneOf(&["none", "host"])),
        ("security.profile", OneOf(&["restricted", "privileged"])),
    ]),
    (&["DiscoveryServiceConfig"], &[("endpoint", Required), ("endpoint", Scheme(&["https", "http", "grpc"]))]),
    (&["EnvironmentConfig"], &[("variables", Keys(is_variable_name, "names of letters, digits and _ that start with no digit"))]),
    (&["EtcFileConfig"], &[
        ("name", Required),
        ("name", Text(is_below_etc, "relative to /etc, such as nfsmount.conf, and start with no dot")),
        ("name", Text(|path| !is_managed_by_talos(path), "a file that Talos does not manage")),
    ]),
    (&["EventSinkConfig"], &[("endpoint", Required), ("endpoint", Text(|endpoint| endpoint.contains(':'), "a host and a port"))]),
    (&["ExistingVolumeConfig", "UserVolumeConfig", "VolumeConfig"], &[("scrub.interval", Seconds(10))]),
    (&["ExtensionServiceConfig"], &[("configFiles[].content", Required), ("configFiles[].mountPath", Required)]),
    (&["FilesystemScrubConfig"], &[("interval", Seconds(10))]),
    (&["HTTPProbeConfig", "KubeExternalManifestConfig"], &[("url", Required), ("url", Scheme(&["https", "http"]))]),
    (&["KmsgLogConfig"], &[("url", Required), ("url", Scheme(&["tcp", "udp"])), ("url", Text(ends_with_port, "a URL that ends with a port"))]),
    (&["KubeAPIServerConfig"], &[("extraArgs", DeniedKeys(is_denied_argument, "use a KubeAuthenticationConfig or a KubeAuthorizerConfig"))]),
    (WITH_RESOURCES, &[("resources.limits", RESOURCES), ("resources.requests", RESOURCES)]),
    (&["KubeAuthorizerConfig"], &[("type", Required), ("type", OneOf(&["Node", "RBAC", "Webhook"]))]),
    (&["KubeExternalManifestConfig", "KubeInlineManifestConfig", "KubeStaticPodConfig"], &[
        ("name", Required),
        ("name", Text(is_object_name, "a DNS name in lower case")),
    ]),
    (&["KubeNodeConfig"], &[("nodeIP.validSubnets[]", SUBNET_FILTER)]),
    (&["KubePrismConfig"], &[("port", Required), ("port", PORT)]),
    (&["KubeProxyConfig"], &[("mode", OneOf(&["nftables", "iptables", "ipvs"]))]),
    (&["KubeSpanConfig"], &[("filters.endpoints[]", SUBNET_FILTER), ("mtu", Range(1280, u32::MAX as i64))]),
    (&["KubeStaticPodConfig"], &[("pod", Required)]),
    (&["KubeTalosAPIAccessConfig"], &[("allowedRoles[]", OneOf(API_ROLES))]),
    (&["KubeletConfig"], &[("config", KUBELET_SETTINGS)]),
    (&["LVMLogicalVolumeConfig"], &[
        ("mirrors", Range(1, u32::MAX as i64)),
        ("stripes", Range(2, u32::MAX as i64)),
        ("provisioning.maxSize", Required),
        ("provisioning.volumeGroup", Required),
    ]),
    (&["LVMLogicalVolumeConfig", "LVMVolumeGroupConfig", "RAIDArrayConfig"], &[
        ("name", Required),
        ("name", Text(is_storage_name, "made of letters, digits, - and _")),
    ]),
    (&["LVMVolumeGroupConfig", "RAIDArrayConfig"], &[("provisioning.volumeSelector.match", Required)]),
    (&["Layer2VIPConfig"], &[("link", Required)]),
    (&["LinkAliasConfig"], &[("selector.match", Required)]),
    (&["NetworkRuleConfig"], &[
        ("ingress[].subnet", Required),
        ("portSelector.ports", Required),
        ("portSelector.ports", DisjointPorts),
    ]),
    (&["ResolverConfig"], &[("nameservers[].address", Required)]),
    (&["RoutingRuleConfig"], &[("name", Text(is_free_priority, "a priority such as 1000, but not 0, 32500, 32766 or 32767"))]),
    (&["StaticHostConfig"], &[("hostnames", Required), ("name", Format(Address))]),
    (&["TCPProbeConfig"], &[("endpoint", Required)]),
    (&["VLANConfig"], &[("parent", Required), ("vlanID", Required), ("vlanID", Range(0, 4094))]),
    (&["WatchdogTimerConfig"], &[("device", Required), ("timeout", Seconds(10))]),
    (&["WireguardConfig"], &[
        ("listenPort", PORT),
        ("peers[].presharedKey", WIREGUARD_KEY),
        ("peers[].publicKey", Required),
        ("peers[].publicKey", WIREGUARD_KEY),
        ("privateKey", Required),
        ("privateKey", WIREGUARD_KEY),
    ]),
    (&["ZswapConfig"], &[("maxPoolPercent", Range(0, 100))]),
];

const PORT: Rule = Range(0, u16::MAX as i64);
const RESOURCES: Rule = Keys(|key| ["cpu", "memory"].contains(&key), "cpu and memory");
const SUBNET_FILTER: Rule = Text(
    is_subnet_filter,
    "a subnet or an IP address, with or without ! before it",
);
const WIREGUARD_KEY: Rule = Text(is_wireguard_key, "32 bytes in base64");
const KUBELET_SETTINGS: Rule = DeniedKeys(
    |key| PROTECTED_KUBELET_SETTINGS.contains(&key),
    "remove it, because Talos sets it",
);

/// The kinds that set the resources of a Pod.
const WITH_RESOURCES: &[&str] = &[
    "KubeAPIServerConfig",
    "KubeControllerManagerConfig",
    "KubeFlannelCNIConfig",
    "KubeProxyConfig",
    "KubeSchedulerConfig",
];

/// The prefixes of the arguments that a `KubeAPIServerConfig` may not have (`k8s/apiserver.go` in
/// Talos's `pkg/machinery/config/types`).
pub const DENIED_API_SERVER_ARGUMENTS: &[&str] = &[
    "anonymous-auth",
    "authentication-config",
    "authorization-config",
    "authorization-mode",
    "authorization-webhook-",
    "oidc-",
];

/// From `pkg/machinery/kubelet`.
const PROTECTED_KUBELET_SETTINGS: [&str; 13] = [
    "apiVersion",
    "authentication",
    "authorization",
    "cgroupRoot",
    "kind",
    "kubeletCgroups",
    "port",
    "protectKernelDefaults",
    "resolvConf",
    "rotateCertificates",
    "seccompDefault",
    "staticPodPath",
    "systemCgroups",
];

/// From `pkg/machinery/role`.
pub(in crate::check::reject) const API_ROLES: &[&str] = &[
    "os:admin",
    "os:etcd:backup",
    "os:image:verifier",
    "os:impersonator",
    "os:meta:writer",
    "os:operator",
    "os:reader",
];

/// The files in `/etc` that Talos writes itself (`runtime/etc_file.go`).
const MANAGED_FILES: [&str; 10] = [
    "extensions.yaml",
    "hosts",
    "iscsi/initiatorname.iscsi",
    "localtime",
    "machine-id",
    "nvme/hostid",
    "nvme/hostnqn",
    "os-release",
    "resolv.conf",
    "xattr.conf",
];

/// The directories in `/etc` that are reserved for Talos.
const MANAGED_DIRECTORIES: [&str; 10] = [
    "apparmor",
    "apparmor.d",
    "ca-certificates",
    "cni",
    "cri",
    "kubernetes",
    "lvm",
    "pki",
    "selinux",
    "ssl",
];

fn is_denied_argument(name: &str) -> bool {
    DENIED_API_SERVER_ARGUMENTS
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

fn ends_with_port(url: &str) -> bool {
    let without_query = url.split('?').next().unwrap_or_default();
    let host_and_port = without_query.strip_suffix('/').unwrap_or(without_query);
    host_and_port
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u32>().is_ok())
}

fn is_below_etc(path: &str) -> bool {
    !path.starts_with(['/', '.'])
}

fn is_managed_by_talos(path: &str) -> bool {
    let directory = path.split('/').next().unwrap_or_default();
    MANAGED_FILES.contains(&path) || MANAGED_DIRECTORIES.contains(&directory)
}

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn is_storage_name(name: &str) -> bool {
    name.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Linux and KubeSpan use the other priorities for their own routing rules.
fn is_free_priority(name: &str) -> bool {
    name.parse()
        .is_ok_and(|priority: u32| ![0, 32_500, 32_766, 32_767].contains(&priority))
}

fn is_subnet_filter(text: &str) -> bool {
    let subnet = text.strip_prefix('!').unwrap_or(text);
    has_format(Prefix, subnet) || has_format(Address, subnet)
}

/// Base64 writes 32 bytes as 43 characters and one `=`.
fn is_wireguard_key(text: &str) -> bool {
    let key = text.replace(['\n', '\r'], "");
    has_format(Leaf::Bytes, &key) && key.trim_end_matches('=').len() == 43
}

fn has_format(format: Leaf, text: &str) -> bool {
    leaf::read(format, &Resolved::Text, text).is_some()
}
