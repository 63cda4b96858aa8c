//! Sorts the settings of adopted machines into topics. The topic of a setting names its patch, and
//! decides whether machines that join later get the setting too.

use ichor_machineconfig::Setting;
use ichor_machineconfig::talos::kinds;
pub(super) use ichor_machineconfig::talos::kinds::Reach;

/// The topic of deletions, which remove default settings that the machines do not have.
pub(super) const DELETIONS: &str = "without-defaults";
/// The topic of links, addresses and routes. These settings refer to each other, so they stay in
/// one patch.
pub(super) const LINKS: &str = "links";

/// The topics of single fields, each with its reach. The first matching topic applies. Other settings
/// of a document have the topic in the row of its kind.
#[rustfmt::skip]
const TOPICS: [(&str, Reach, &[&str]); 19] = [
    ("hostname", Reach::Own, &["machine.network.hostname", "machine.kubelet.extraArgs.hostname-override"]),
    ("install-disk", Reach::Own, &["machine.install.disk", "machine.install.diskSelector", "UnattendedInstallConfig.provisioning.diskSelector"]),
    (LINKS, Reach::Hardware, &["machine.network.interfaces"]),
    ("volumes", Reach::Hardware, &["machine.disks"]),
    ("node-ip", Reach::Hardware, &["machine.kubelet.nodeIP", "machine.kubelet.extraArgs.node-ip", "machine.kubelet.extraArgs.provider-id", "KubeNodeConfig.nodeIP"]),
    ("labels", Reach::Role, &["machine.nodeLabels", "machine.nodeAnnotations", "machine.nodeTaints"]),
    ("talos-api-access", Reach::Role, &["machine.features.kubernetesTalosAPIAccess"]),
    ("manifests", Reach::Role, &["cluster.inlineManifests", "cluster.extraManifests", "cluster.extraManifestHeaders"]),
    ("api-server", Reach::Role, &["cluster.apiServer"]),
    ("etcd", Reach::Role, &["cluster.etcd"]),
    ("trustd", Reach::Role, &["machine.features.trustdCheckExtKeyUsage"]),
    ("static-pods", Reach::Role, &["machine.pods"]),
    ("cert-sans", Reach::Role, &["machine.certSANs"]),
    ("registries", Reach::Cluster, &["machine.registries"]),
    ("dns", Reach::Cluster, &["machine.network.nameservers", "machine.network.searchDomains", "machine.network.disableSearchDomain", "machine.network.extraHostEntries", "machine.features.hostDNS"]),
    ("kubelet", Reach::Cluster, &["machine.kubelet"]),
    ("kubespan", Reach::Cluster, &["machine.network.kubespan"]),
    ("pod-network", Reach::Cluster, &["cluster.network"]),
    ("cluster", Reach::Cluster, &["cluster.clusterName", "cluster.controlPlane", "cluster.discovery"]),
];

/// What a setting is about.
pub(super) struct Topic {
    /// The word for the topic in the name of a patch.
    pub name: String,
    pub reach: Reach,
}

/// Returns the topic of a setting. A field of the main document that [`TOPICS`] does not list gets
/// a topic that is named after its section.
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
        (_, kind, _) => match kinds::of(kind) {
            Some(row) => (row.topic.to_owned(), row.reach),
            None => (kebab_case(kind), Reach::Cluster),
        },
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
