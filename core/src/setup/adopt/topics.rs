//! Says what a setting is about. Its topic names its patch, and decides whether machines that join later get it too.

use ichor_machineconfig::Setting;

/// The topic of defaults that machines do not have.
pub(super) const ABSENT: &str = "without-defaults";
/// The topic of links, addresses and routes. They refer to each other, so they stay together.
pub(super) const LINKS: &str = "links";

/// The machines for which a setting is meant, if all known ones have it. The narrowest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// Only those that have it. It would override the spec of another machine.
    Own,
    /// It may describe one machine, so a role gets it only if several machines have it.
    Hardware,
    /// It may be meant only for control planes.
    Role,
    /// Every machine.
    Cluster,
}

/// Topics with their fields of the main document and their kinds of documents. The first match applies.
#[rustfmt::skip]
const TOPICS: [(&str, Reach, &[&str]); 22] = [
    ("hostname", Reach::Own, &["machine.network.hostname", "machine.kubelet.extraArgs.hostname-override", "HostnameConfig"]),
    ("install-disk", Reach::Own, &["machine.install.disk", "machine.install.diskSelector", "UnattendedInstallConfig.provisioning.diskSelector"]),
    (LINKS, Reach::Hardware, &[
        "machine.network.interfaces", "BGPInstanceConfig", "BlackholeRouteConfig", "BondConfig", "BridgeConfig", "DHCPv4Config", "DHCPv6Config",
        "DummyLinkConfig", "EthernetConfig", "LinkAliasConfig", "LinkConfig", "MacVLANConfig", "NetworkLinkIngressConfig",
        "RoutingRuleConfig", "VLANConfig", "VRFConfig", "VXLANConfig", "VethConfig", "WireguardConfig",
    ]),
    ("vip", Reach::Role, &["HCloudVIPConfig", "Layer2VIPConfig"]),
    ("volumes", Reach::Hardware, &[
        "machine.disks", "ExistingVolumeConfig", "ExternalVolumeConfig", "LVMLogicalVolumeConfig", "LVMVolumeGroupConfig", "RAIDArrayConfig",
        "RawVolumeConfig", "SwapVolumeConfig", "UserVolumeConfig", "VolumeConfig",
    ]),
    ("node-ip", Reach::Hardware, &["machine.kubelet.nodeIP", "machine.kubelet.extraArgs.node-ip", "machine.kubelet.extraArgs.provider-id", "KubeNodeConfig.nodeIP"]),
    ("labels", Reach::Role, &["machine.nodeLabels", "machine.nodeAnnotations", "machine.nodeTaints", "KubeNodeConfig"]),
    ("talos-api-access", Reach::Role, &["machine.features.kubernetesTalosAPIAccess", "KubeTalosAPIAccessConfig"]),
    ("firewall", Reach::Role, &["NetworkDefaultActionConfig", "NetworkRuleConfig"]),
    ("manifests", Reach::Role, &[
        "cluster.inlineManifests", "cluster.extraManifests", "cluster.extraManifestHeaders", "KubeInlineManifestConfig", "KubeExternalManifestConfig",
    ]),
    ("api-server", Reach::Role, &[
        "cluster.apiServer", "KubeAPIServerConfig", "KubeAdmissionControlConfig", "KubeAuditPolicyConfig", "KubeAuthenticationConfig", "KubeAuthorizerConfig",
    ]),
    ("etcd", Reach::Role, &["cluster.etcd", "EtcdMemberConfig"]),
    ("trustd", Reach::Role, &["machine.features.trustdCheckExtKeyUsage"]),
    ("virtual-machines", Reach::Own, &["ContentLibraryConfig", "StoragePoolConfig", "VirtualMachineConfig"]),
    ("static-pods", Reach::Role, &["machine.pods", "KubeStaticPodConfig"]),
    ("cert-sans", Reach::Role, &["machine.certSANs"]),
    ("registries", Reach::Cluster, &["machine.registries", "RegistryAuthConfig", "RegistryMirrorConfig", "RegistryTLSConfig"]),
    ("dns", Reach::Cluster, &[
        "machine.network.nameservers", "machine.network.searchDomains", "machine.network.disableSearchDomain", "machine.network.extraHostEntries",
        "machine.features.hostDNS", "ResolverConfig", "StaticHostConfig",
    ]),
    ("kubelet", Reach::Cluster, &["machine.kubelet", "KubeletConfig", "KubeCredentialProviderConfig"]),
    ("kubespan", Reach::Cluster, &["machine.network.kubespan", "KubeSpanConfig"]),
    ("pod-network", Reach::Cluster, &["cluster.network", "KubeNetworkConfig"]),
    ("cluster", Reach::Cluster, &["cluster.clusterName", "cluster.controlPlane", "cluster.discovery", "KubeClusterConfig", "KubePrismConfig"]),
];

/// Returns the topic of a setting and its reach.
pub(super) fn of(setting: &Setting) -> (String, Reach) {
    let mut topics = TOPICS.iter();
    let listed = topics.find(|(_, _, places)| places.iter().any(|it| touches(setting, it)));
    let mut parts = parts(setting);
    let (first, second) = (parts.next().unwrap_or_default(), parts.next());
    let (topic, reach) = match (listed, first, second) {
        (Some((topic, reach, _)), ..) => ((*topic).to_owned(), *reach),
        (_, "cluster", Some(name)) | (_, "machine", Some(name @ "controlPlane")) => {
            (dashed(name), Reach::Role)
        }
        (_, "machine", Some(name)) => (dashed(name), Reach::Cluster),
        (_, kind, _) => {
            let kind = kind.trim_end_matches("Config");
            match kind.strip_prefix("Kube") {
                Some(component) => (dashed(component), Reach::Role),
                None => (dashed(kind), Reach::Cluster),
            }
        }
    };
    let is_command_line = touches(setting, "machine.install.extraKernelArgs");
    let value = setting.value();
    if is_command_line && value.is_some_and(|value| has_own_arguments(&value.to_string())) {
        return (topic, Reach::Hardware);
    }
    if setting.is_deletion() && topic != LINKS {
        return (ABSENT.to_owned(), reach);
    }
    (topic, reach)
}

/// Whether a text in YAML or JSON has kernel arguments that may give a machine its address or its name.
pub(super) fn has_own_arguments(text: &str) -> bool {
    let is_separator = |sign: char| sign.is_whitespace() || "\"'[],".contains(sign);
    text.split(is_separator).any(|argument| {
        argument.starts_with("talos.hostname=")
            || (argument.starts_with("ip=") && argument != "ip=dhcp")
    })
}

/// Whether the setting is at a place, below it or above it.
fn touches(setting: &Setting, place: &str) -> bool {
    let mut pairs = parts(setting).zip(place.split('.'));
    pairs.all(|(one, other)| one == other)
}

/// The kind of its document, unless it is the main one, and its path.
fn parts(setting: &Setting) -> impl Iterator<Item = &str> {
    let kind = Some(setting.kind()).filter(|it| *it != "v1alpha1");
    kind.into_iter()
        .chain(setting.path().iter().map(String::as_str))
}

/// Writes `controllerManager` as `controller-manager`.
fn dashed(name: &str) -> String {
    let mut text = String::new();
    let mut after_lower = false;
    for letter in name.chars() {
        if after_lower && letter.is_ascii_uppercase() {
            text.push('-');
        }
        after_lower = letter.is_ascii_lowercase();
        text.push(letter.to_ascii_lowercase());
    }
    text
}
