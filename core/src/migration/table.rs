//! Lists what becomes of each deprecated field of the main document under a newer contract.
//!
//! The tables follow Talos's `pkg/machinery/config/types/v1alpha1/v1alpha1_*_bridge.go`.

use Fate::{
    Addresses, Arguments, Cni, Disk, Hostname, Implied, Inverts, Lost, Moves, Named, Owned,
    Scheduling, StableName, Stays, Switch,
};

/// The contracts to which patches can be migrated.
pub const TARGETS: [&str; 2] = [SPLIT_CONTRACT, EXACT_CONTRACT];
/// The last contract that has most settings in the main document.
pub(super) const OLD_CONTRACT: &str = "v1.13";
/// The contract that splits the main document into many smaller ones.
pub(super) const SPLIT_CONTRACT: &str = "v1.14";
/// The contract that gives etcd its own documents, and merges patches exactly as Talos does.
pub(super) const EXACT_CONTRACT: &str = "v1.15";
/// Stands for the main document, which has no kind.
pub(super) const MAIN: &str = "v1alpha1";
/// The label and the taint of a control plane.
pub(super) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

// A document is identified as `Kind`, or as `Kind name` if it has a name.
pub(super) const ADMISSION: &str = "KubeAdmissionControlConfig";
pub(super) const API_ACCESS: &str = "KubeTalosAPIAccessConfig";
pub(super) const API_SERVER: &str = "KubeAPIServerConfig";
pub(super) const AUTHENTICATION: &str = "KubeAuthenticationConfig";
pub(super) const AUTHORIZER: &str = "KubeAuthorizerConfig";
pub(super) const CLUSTER: &str = "KubeClusterConfig";
pub(super) const DISCOVERY: &str = "DiscoveryServiceConfig default";
pub(super) const DNS: &str = "KubeCoreDNSConfig";
pub(super) const ETCD: &str = "EtcdMemberConfig";
pub(super) const FLANNEL: &str = "KubeFlannelCNIConfig";
pub(super) const HOSTNAME: &str = "HostnameConfig";
pub(super) const INSTALL: &str = "UnattendedInstallConfig";
pub(super) const MANAGER: &str = "KubeControllerManagerConfig";
pub(super) const NODE: &str = "KubeNodeConfig";
pub(super) const POD_SECURITY: &str = "KubeAdmissionControlConfig PodSecurity";
pub(super) const PRISM: &str = "KubePrismConfig";
pub(super) const PROXY: &str = "KubeProxyConfig";
pub(super) const RESOLVER: &str = "ResolverConfig";
pub(super) const SCHEDULER: &str = "KubeSchedulerConfig";
pub(super) const SECCOMP: &str = "SeccompProfileConfig";
pub(super) const AUDIT: &str = "KubeAuditPolicyConfig";
pub(super) const KUBELET: &str = "KubeletConfig";
pub(super) const NETWORK: &str = "KubeNetworkConfig";

/// The documents that switch a feature on by their presence.
pub(super) const FEATURE_DOCUMENTS: [&str; 4] = [API_ACCESS, DISCOVERY, FLANNEL, PRISM];

/// What becomes of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The field stays, because it still works beside the documents of contract v1.14.
    Stays,
    /// The value moves to this document and path.
    Moves(&'static str, &'static str),
    /// `disabled` becomes `enabled` in this document.
    Inverts(&'static str),
    /// The document exists if the field has this value, and is deleted otherwise.
    Switch(&'static str, bool),
    /// The document always acts as if the field had this value. The other value is refused with
    /// this remedy.
    Implied(&'static str, bool, &'static str),
    /// Each item becomes a document of this kind.
    Named(&'static str),
    /// The field has no successor, and is refused with this remedy.
    Lost(&'static str),
    /// The field is a key or the identity of the cluster, which only the secrets bundle may set.
    Owned,
    /// The name servers, each of which becomes a map.
    Addresses,
    /// The arguments of the API server, some of which the document rejects.
    Arguments,
    /// The name of the CNI, which decides whether the Flannel document exists.
    Cni,
    /// The disk to install Talos on, which becomes an expression.
    Disk,
    /// The static host name. Its document must also turn the automatic host name off.
    Hostname,
    /// The switch for a stable host name, which decides whether a `HostnameConfig` exists.
    StableName,
    /// The switch that allows workloads on control planes. It becomes the deletion of their taint.
    Scheduling,
}

const NO_EFFECT: &str = "Talos 1.14 ignores it anyway";
const IN_IMAGE: &str = "put kernel arguments and extensions into the installer image: spec.schematic of the TalosCluster, or a schematic of the Image Factory";
const NO_VOLUMES: &str = "do without the files that it mounts";

/// Deprecated fields, each with its fate.
pub(super) type Table = &'static [(&'static str, Fate)];

/// The fields that contract v1.14 deprecates, by path. A field is not deprecated if it is neither listed nor the parent
/// of a listed field.
#[rustfmt::skip]
pub(super) const TABLE: Table = &[
    ("persist", Stays),
    ("machine.baseRuntimeSpecOverrides", Stays),
    ("machine.controlPlane.controllerManager.disabled", Inverts(MANAGER)),
    ("machine.controlPlane.scheduler.disabled", Inverts(SCHEDULER)),
    ("machine.disks", Stays),
    ("machine.env", Stays),
    ("machine.features.hostDNS", Moves(RESOLVER, "hostDNS")),
    ("machine.features.imageCache", Stays),
    ("machine.features.kubePrism.enabled", Switch(PRISM, true)),
    ("machine.features.kubePrism.port", Moves(PRISM, "port")),
    ("machine.features.kubernetesTalosAPIAccess.allowedKubernetesNamespaces", Moves(API_ACCESS, "allowedKubernetesNamespaces")),
    ("machine.features.kubernetesTalosAPIAccess.allowedRoles", Moves(API_ACCESS, "allowedRoles")),
    ("machine.features.kubernetesTalosAPIAccess.enabled", Switch(API_ACCESS, true)),
    ("machine.features.stableHostname", StableName),
    ("machine.files", Stays),
    ("machine.install.bootloader", Implied(INSTALL, true, NO_EFFECT)),
    ("machine.install.disk", Disk),
    ("machine.install.diskSelector", Disk),
    ("machine.install.extensions", Lost(IN_IMAGE)),
    ("machine.install.extraKernelArgs", Lost(IN_IMAGE)),
    ("machine.install.grubUseUKICmdline", Implied(INSTALL, true, IN_IMAGE)),
    ("machine.install.image", Moves(INSTALL, "installer.image")),
    ("machine.install.legacyBIOSSupport", Implied(INSTALL, false, "it matters only for an installation, so install all machines that need it")),
    ("machine.install.wipe", Moves(INSTALL, "provisioning.wipe")),
    ("machine.kernel", Stays),
    ("machine.kubelet.clusterDNS", Moves(KUBELET, "clusterDNS")),
    ("machine.kubelet.credentialProviderConfig", Moves("KubeCredentialProviderConfig", "configuration")),
    ("machine.kubelet.defaultRuntimeSeccompProfileEnabled", Moves(KUBELET, "defaultRuntimeSeccompProfileEnabled")),
    ("machine.kubelet.disableManifestsDirectory", Implied(KUBELET, true, "declare static Pods in machine.pods instead of /etc/kubernetes/manifests")),
    ("machine.kubelet.extraArgs", Moves(KUBELET, "extraArgs")),
    ("machine.kubelet.extraConfig", Moves(KUBELET, "config")),
    ("machine.kubelet.extraMounts", Lost("move the data to a user volume, which the kubelet sees below /var/mnt")),
    ("machine.kubelet.image", Moves(KUBELET, "image")),
    ("machine.kubelet.nodeIP", Moves(NODE, "nodeIP")),
    ("machine.kubelet.registerWithFQDN", Moves(NODE, "registerWithFQDN")),
    ("machine.kubelet.skipNodeRegistration", Moves(NODE, "skipNodeRegistration")),
    ("machine.network.disableSearchDomain", Moves(RESOLVER, "searchDomains.disableDefault")),
    ("machine.network.extraHostEntries", Stays),
    ("machine.network.hostname", Hostname),
    ("machine.network.interfaces", Stays),
    ("machine.network.kubespan", Stays),
    ("machine.network.nameservers", Addresses),
    ("machine.network.searchDomains", Moves(RESOLVER, "searchDomains.domains")),
    ("machine.nodeAnnotations", Moves(NODE, "annotations")),
    ("machine.nodeLabels", Moves(NODE, "labels")),
    ("machine.nodeTaints", Moves(NODE, "taints")),
    ("machine.pods", Stays),
    ("machine.registries", Stays),
    ("machine.sysctls", Stays),
    ("machine.sysfs", Stays),
    ("machine.systemDiskEncryption", Stays),
    ("machine.time", Stays),
    ("machine.udev", Stays),
    ("cluster.acceptedCAs", Owned),
    ("cluster.aescbcEncryptionSecret", Owned),
    ("cluster.aggregatorCA", Owned),
    ("cluster.allowSchedulingOnControlPlanes", Scheduling),
    ("cluster.allowSchedulingOnMasters", Scheduling),
    ("cluster.apiServer.admissionControl", Named(ADMISSION)),
    ("cluster.apiServer.auditPolicy", Moves(AUDIT, "configuration")),
    ("cluster.apiServer.authorizationConfig", Named(AUTHORIZER)),
    ("cluster.apiServer.certSANs", Moves(API_SERVER, "certExtraSANs")),
    ("cluster.apiServer.disablePodSecurityPolicy", Implied(API_SERVER, true, NO_EFFECT)),
    ("cluster.apiServer.env", Moves(API_SERVER, "env")),
    ("cluster.apiServer.extraArgs", Arguments),
    ("cluster.apiServer.extraVolumes", Lost(NO_VOLUMES)),
    ("cluster.apiServer.image", Moves(API_SERVER, "image")),
    ("cluster.apiServer.resources", Moves(API_SERVER, "resources")),
    ("cluster.ca", Owned),
    ("cluster.clusterName", Moves(CLUSTER, "clusterName")),
    ("cluster.controlPlane.endpoint", Moves(CLUSTER, "endpoint")),
    ("cluster.controlPlane.localAPIServerPort", Moves(API_SERVER, "apiPort")),
    ("cluster.controllerManager.env", Moves(MANAGER, "env")),
    ("cluster.controllerManager.extraArgs", Moves(MANAGER, "extraArgs")),
    ("cluster.controllerManager.extraVolumes", Lost(NO_VOLUMES)),
    ("cluster.controllerManager.image", Moves(MANAGER, "image")),
    ("cluster.controllerManager.resources", Moves(MANAGER, "resources")),
    ("cluster.coreDNS.disabled", Inverts(DNS)),
    ("cluster.coreDNS.image", Moves(DNS, "image")),
    ("cluster.discovery.enabled", Switch(DISCOVERY, true)),
    ("cluster.discovery.registries.kubernetes.disabled", Implied(DISCOVERY, true, "use the discovery service instead of the Kubernetes registry")),
    ("cluster.discovery.registries.service.disabled", Switch(DISCOVERY, false)),
    ("cluster.discovery.registries.service.endpoint", Moves(DISCOVERY, "endpoint")),
    ("cluster.etcd.subnet", Stays),
    ("cluster.extraManifestHeaders", Stays),
    ("cluster.extraManifests", Stays),
    ("cluster.id", Owned),
    ("cluster.inlineManifests", Stays),
    ("cluster.network.cni.flannel.extraArgs", Moves(FLANNEL, "extraArgs")),
    ("cluster.network.cni.flannel.kubeNetworkPoliciesEnabled", Moves(FLANNEL, "kubeNetworkPoliciesEnabled")),
    ("cluster.network.cni.name", Cni),
    ("cluster.network.cni.urls", Moves(MAIN, "cluster.extraManifests")),
    ("cluster.network.dnsDomain", Moves(NETWORK, "dnsDomain")),
    ("cluster.network.podSubnets", Moves(NETWORK, "podSubnets")),
    ("cluster.network.serviceSubnets", Moves(NETWORK, "serviceSubnets")),
    ("cluster.proxy.disabled", Inverts(PROXY)),
    ("cluster.proxy.extraArgs", Lost("kube-proxy now reads a file and ignores most arguments, so write them as config of a KubeProxyConfig in a new patch, with spec.contract: v1.14 if that is a TalosConfigPatch")),
    ("cluster.proxy.image", Moves(PROXY, "image")),
    ("cluster.proxy.mode", Moves(PROXY, "mode")),
    ("cluster.scheduler.config", Moves(SCHEDULER, "config")),
    ("cluster.scheduler.env", Moves(SCHEDULER, "env")),
    ("cluster.scheduler.extraArgs", Moves(SCHEDULER, "extraArgs")),
    ("cluster.scheduler.extraVolumes", Lost(NO_VOLUMES)),
    ("cluster.scheduler.image", Moves(SCHEDULER, "image")),
    ("cluster.scheduler.resources", Moves(SCHEDULER, "resources")),
    ("cluster.secret", Owned),
    ("cluster.secretboxEncryptionSecret", Owned),
    ("cluster.serviceAccount", Owned),
];

/// The fields that contract v1.15 deprecates.
#[rustfmt::skip]
pub(super) const ETCD_TABLE: Table = &[
    ("machine.seccompProfiles", Named(SECCOMP)),
    ("cluster.etcd.advertisedSubnets", Moves(ETCD, "advertisedSubnets")),
    ("cluster.etcd.ca", Owned),
    ("cluster.etcd.extraArgs", Moves(ETCD, "extraArgs")),
    ("cluster.etcd.image", Moves(ETCD, "image")),
    ("cluster.etcd.listenSubnets", Moves(ETCD, "listenSubnets")),
    ("cluster.etcd.subnet", Lost("write it as advertisedSubnets, with listenSubnets: [0.0.0.0/0, '::/0'] if etcd must listen on all addresses")),
];

/// The values that Talos uses for absent old fields. A field is listed if the new format has
/// another default or none, or if it is a switch whose default is not `false`.
#[rustfmt::skip]
const DEFAULTS: [(&str, &str); 8] = [
    ("machine.features.kubePrism.port", "7445"),
    ("machine.install.wipe", "false"),
    ("cluster.apiServer.auditPolicy", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}"),
    ("cluster.discovery.registries.service.endpoint", "https://discovery.talos.dev/"),
    ("cluster.network.cni.name", "flannel"),
    ("cluster.network.dnsDomain", "cluster.local"),
    ("cluster.network.podSubnets", "[10.244.0.0/16]"),
    ("cluster.network.serviceSubnets", "[10.96.0.0/12]"),
];

/// Returns the YAML value that has the same effect as deleting an old field. Returns `None` if the
/// deletion itself can be moved to the new document.
pub(super) fn default_value(path: &str, fate: Fate) -> Option<&'static str> {
    let listed = DEFAULTS
        .iter()
        .find(|(field, _)| *field == path)
        .map(|(_, value)| *value);
    let is_switch = matches!(fate, Inverts(_) | Switch(..) | Scheduling | StableName);
    listed.or(is_switch.then_some("false"))
}

/// The parents of listed fields that contract v1.14 still allows. Talos rejects every other parent,
/// even if it is empty.
pub(super) const REMAINING_SECTIONS: [&str; 5] = [
    "machine",
    "machine.features",
    "machine.network",
    "cluster",
    "cluster.etcd",
];

/// A part of the configuration that can stay in the old format. Talos 1.14 still reads the part's
/// old fields if its new documents are deleted.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    /// The name of the part in `--keep-old`.
    pub name: &'static str,
    /// The path of the part's section in the main document.
    pub(super) field: &'static str,
    /// The documents that replace that section.
    pub(super) documents: &'static [&'static str],
}

/// The parts that can stay in the old format. Discovery cannot, because `cluster.discovery`
/// requires `cluster.id` and `cluster.secret`.
#[rustfmt::skip]
pub static PARTS: [Part; 5] = [
    Part { name: "api-server", field: "cluster.apiServer", documents: &[API_SERVER, POD_SECURITY, AUDIT, AUTHENTICATION, "KubeAuthorizerConfig node", "KubeAuthorizerConfig rbac"] },
    Part { name: "controller-manager", field: "cluster.controllerManager", documents: &[MANAGER] },
    Part { name: "kubelet", field: "machine.kubelet", documents: &[KUBELET] },
    Part { name: "proxy", field: "cluster.proxy", documents: &[PROXY] },
    Part { name: "scheduler", field: "cluster.scheduler", documents: &[SCHEDULER] },
];

impl Part {
    /// Returns the part to which a field belongs. A field that moves to the `KubeNodeConfig`
    /// belongs to no part, because that document always exists.
    pub(super) fn of(path: &str) -> Option<&'static Self> {
        let document = match fate(TABLE, path) {
            Some(Moves(NODE, _)) => return None,
            Some(Moves(document, _) | Inverts(document)) => document,
            _ => "",
        };
        PARTS.iter().find(|part| {
            path == part.field || is_below(path, part.field) || part.documents.contains(&document)
        })
    }

    pub(super) fn is_for_control_planes(&self) -> bool {
        self.documents
            .iter()
            .all(|document| is_for_control_planes(document))
    }
}

pub(super) fn fate(table: Table, path: &str) -> Option<Fate> {
    table
        .iter()
        .find(|(field, _)| *field == path)
        .map(|(_, fate)| *fate)
}

/// Says why an [`Implied`] field cannot be moved.
pub(super) fn implied_refusal(only: bool, remedy: &str) -> String {
    format!("is always {only} in contract v1.14; {remedy}, and remove the field or its deletion")
}

/// Completes the refusal of a field. `why` continues a sentence that starts with the path.
pub(super) fn refusal(path: &str, why: &str) -> String {
    match Part::of(path) {
        Some(part) => format!(
            "{path} {why}. Or keep the old format with --keep-old {}",
            part.name
        ),
        None => format!("{path} {why}"),
    }
}

/// Whether the table lists any field below `path`.
pub(super) fn is_parent(table: Table, path: &str) -> bool {
    table.iter().any(|(field, _)| is_below(field, path))
}

pub(super) fn is_below(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent)
        .is_some_and(|rest| rest.starts_with('.'))
}

/// Splits the identifier of a document into its kind and its name.
pub(super) fn kind_and_name(document: &str) -> (&str, Option<&str>) {
    let named = document.split_once(' ');
    named.map_or((document, None), |(kind, name)| (kind, Some(name)))
}

/// Whether Talos rejects this document of the table on a worker.
pub(super) fn is_for_control_planes(document: &str) -> bool {
    ichor_machineconfig::is_for_control_planes(kind_and_name(document).0)
}

/// Whether this kind of document was introduced with contract v1.14, which shows that a patch is
/// already in the new format.
pub(super) fn is_new_kind(kind: &str) -> bool {
    let others = [
        INSTALL,
        "DiscoveryServiceConfig",
        "FilesystemTrimConfig",
        "SecurityProfileConfig",
    ];
    // KubeSpan's documents also start with `Kube`, but are not about Kubernetes.
    let is_kubespan = kind.to_lowercase().starts_with("kubespan");
    others.contains(&kind) || (kind.starts_with("Kube") && !is_kubespan)
}

pub(super) const CONTAINER: &str = "ContainerConfig";

/// The fields of a container that have a new place, in the order in which they move.
pub(super) const CONTAINER_FIELDS: [(&str, &str); 3] = [
    ("dependsOn.networks", "dependsOn.network"),
    (
        "lifecycle.dependsOn.networks",
        "lifecycle.dependsOn.network",
    ),
    ("dependsOn", "lifecycle.dependsOn"),
];
/// The old and the new name of the volume in a mount of a container.
pub(super) const MOUNT_FIELD: (&str, &str) = ("userVolume", "volume");

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    fn types() -> Value {
        let table = include_str!("../../../machineconfig/data/talos.json");
        serde_json::from_str(table).expect("the types of Talos")
    }

    /// Returns the type at a path in a document.
    fn type_at<'a>(types: &'a Value, kind: &str, path: &str) -> Option<&'a str> {
        let top = types["kinds"][kind]["type"].as_str()?;
        path.split('.').try_fold(top, |name, key| {
            types["structs"][name.trim_start_matches('*')][key]
                .as_str()?
                .split(' ')
                .next()
        })
    }

    #[test]
    fn every_deprecated_field_has_a_row() {
        let lines = include_str!("tests/deprecated.txt").lines();
        for path in lines.filter(|line| !line.starts_with('#')) {
            let is_covered = TABLE
                .iter()
                .any(|row| row.0 == path || is_below(path, row.0));
            assert!(is_covered || is_parent(TABLE, path), "{path}");
        }
    }

    #[test]
    fn every_field_of_a_section_that_ends_has_a_row() {
        let types = types();
        for (path, _) in TABLE {
            let parents = path.match_indices('.').map(|(dot, _)| &path[..dot]);
            for parent in parents.filter(|parent| !REMAINING_SECTIONS.contains(parent)) {
                let name = type_at(&types, MAIN, parent).expect(parent);
                let fields = types["structs"][name.trim_start_matches('*')].as_object();
                for key in fields.expect(parent).keys() {
                    let field = format!("{parent}.{key}");
                    assert!(
                        fate(TABLE, &field).is_some() || is_parent(TABLE, &field),
                        "{field}"
                    );
                }
            }
        }
    }

    #[test]
    fn every_row_names_fields_that_exist() {
        let types = types();
        for (path, fate) in TABLE.iter().chain(ETCD_TABLE) {
            assert!(type_at(&types, MAIN, path).is_some(), "{path}");
            if let Moves(document, to) = fate {
                let kind = kind_and_name(document).0;
                assert!(type_at(&types, kind, to).is_some(), "{kind}: {to}");
            }
        }
    }
}
