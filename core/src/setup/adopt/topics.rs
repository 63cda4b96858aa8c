//! Sorts the settings of adopted machines into topics. The topic of a setting names its patch, and
//! decides whether machines that join later get the setting too.

use ichor_machineconfig::Setting;

/// The topic of deletions, which remove default settings that the machines do not have.
pub(super) const DELETIONS: &str = "without-defaults";
/// The topic of links, addresses and routes. These settings refer to each other, so they stay in
/// one patch.
pub(super) const LINKS: &str = "links";

/// How widely a patch may apply a setting that all adopted machines, or all machines of a role,
/// have. The variants are ordered from the narrowest to the widest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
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

/// Each topic with its reach and its places. A place is a field of the main document, or a kind of
/// document with an optional field. The first matching topic applies.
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

/// What a setting is about.
pub(super) struct Topic {
    /// The word for the topic in the name of a patch.
    pub name: String,
    pub reach: Reach,
}

/// Returns the topic of a setting. A setting that [`TOPICS`] does not list gets a topic that is
/// named after its field or its kind of document.
pub(super) fn of(setting: &Setting) -> Topic {
    let listed = TOPICS
        .iter()
        .find(|(_, _, places)| places.iter().any(|place| overlaps(setting, place)));
    let mut segments = path_segments(setting);
    let first = segments.next().unwrap_or_default();
    let second = segments.next();
    // An unlisted setting of Kubernetes or of the control plane may be meant for only one role.
    let (topic, reach) = match (listed, first, second) {
        (Some((topic, reach, _)), ..) => ((*topic).to_owned(), *reach),
        (_, "cluster", Some(name)) | (_, "machine", Some(name @ "controlPlane")) => {
            (kebab_case(name), Reach::Role)
        }
        (_, "machine", Some(name)) => (kebab_case(name), Reach::Cluster),
        (_, kind, _) => {
            let kind = kind.trim_end_matches("Config");
            match kind.strip_prefix("Kube") {
                Some(component) => (kebab_case(component), Reach::Role),
                None => (kebab_case(kind), Reach::Cluster),
            }
        }
    };
    let is_command_line = overlaps(setting, "machine.install.extraKernelArgs");
    let value = setting.value();
    if is_command_line
        && value.is_some_and(|value| has_machine_specific_arguments(&value.to_string()))
    {
        return Topic {
            name: topic,
            reach: Reach::Hardware,
        };
    }
    if setting.is_deletion() && topic != LINKS {
        return Topic {
            name: DELETIONS.to_owned(),
            reach,
        };
    }
    Topic { name: topic, reach }
}

/// Whether a YAML or JSON text has kernel arguments that may set the address or the host name of a
/// machine.
pub(super) fn has_machine_specific_arguments(text: &str) -> bool {
    let is_separator = |character: char| character.is_whitespace() || "\"'[],".contains(character);
    text.split(is_separator).any(|argument| {
        argument.starts_with("talos.hostname=")
            || (argument.starts_with("ip=") && argument != "ip=dhcp")
    })
}

/// Whether the path of the setting equals the dotted path `place`, lies below it, or lies above it.
fn overlaps(setting: &Setting, place: &str) -> bool {
    path_segments(setting)
        .zip(place.split('.'))
        .all(|(part, expected)| part == expected)
}

/// Returns the segments of the path of a setting. Outside the main document, the kind of the
/// document comes first.
fn path_segments(setting: &Setting) -> impl Iterator<Item = &str> {
    let kind = Some(setting.kind()).filter(|kind| *kind != "v1alpha1");
    kind.into_iter()
        .chain(setting.path().iter().map(String::as_str))
}

/// Writes `controllerManager` as `controller-manager`.
fn kebab_case(name: &str) -> String {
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
