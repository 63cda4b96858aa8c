//! TalosCluster: one Talos cluster that Ichor manages.

use crate::{
    Acceptance, AutomaticReboot, AutomaticUpgrade, CniHandoverStatus, CniSettings, HealthCheck,
    LocalReference, MaintenanceWindow, ManifestObject, UpgradePolicy,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A Talos cluster that Ichor manages.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "ichor.maesh.dev",
    version = "v1alpha1",
    kind = "TalosCluster",
    namespaced,
    status = "TalosClusterStatus",
    shortname = "tc",
    category = "ichor",
    derive = "PartialEq",
    // The generated type takes attributes of serde only inside `cfg_attr` [migrate-on-read].
    attr = r#"cfg_attr(all(), serde(from = "crate::earlier::Stored<TalosClusterSpec, TalosClusterStatus>"), schemars(!from))"#,
    doc = "A Talos cluster that Ichor manages, with its endpoint, versions and secrets.",
    validation = Rule::new("size(self.metadata.name) <= 63").message("the name of a cluster is required, and may have at most 63 characters, because Leases and labels contain it"),
    validation = Rule::new(format!("!has(self.status) || !has(self.status.talosVersions) || size(self.status.talosVersions) == 0 || ({})", crate::rules::same_of_spec("network")))
        .message("the networks of a cluster with machines cannot change; leave it with ichor cluster leave, edit the machines with talosctl, and adopt it again")
        .field_path(".spec.network"),
    printcolumn(name = "Health", type_ = "string", json_path = ".status.summary.health"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.summary.state"),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".spec.endpoint"),
    printcolumn(name = "Talos", type_ = "string", json_path = ".spec.talosVersion"),
    printcolumn(
        name = "Kubernetes",
        type_ = "string",
        json_path = ".spec.kubernetesVersion"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        priority = 1
    ),
    printcolumn(name = "Paused", type_ = "boolean", json_path = ".spec.paused", priority = 1),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(name = "Healthy", type_ = "string", json_path = ".status.healthyMachines"),
    printcolumn(name = "Running-Talos", type_ = "string", json_path = ".status.runningTalos"),
    printcolumn(name = "Running-Kubernetes", type_ = "string", json_path = ".status.runningKubernetes")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.?bootstrap.orValue(false) == oldSelf.?bootstrap.orValue(false)").message("bootstrap cannot change after creation; create another cluster").field_path(".bootstrap"))]
#[x_kube(validation = Rule::new("self.?manage.orValue(false) || !oldSelf.?manage.orValue(false)").message("manage cannot be switched off; to stop all changes, set paused").field_path(".manage"))]
#[x_kube(validation = Rule::new("!has(self.installImage) || !has(self.schematic)").message("installImage and schematic exclude each other; remove one of them").field_path(".schematic"))]
pub struct TalosClusterSpec {
    /// URL of the cluster's Kubernetes API, such as https://10.5.0.2:6443.
    #[schemars(length(max = 512))]
    #[x_kube(validation = Rule::new("isURL(self) && url(self).getScheme() == 'https'").message("must be an https URL such as https://10.5.0.2:6443"))]
    pub endpoint: String,
    /// Talos version that the machines should run, such as v1.14.3. It does not select the installer image.
    #[serde(deserialize_with = "crate::rules::version::required")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::rules::version("v1.14.3"))]
    pub talos_version: String,
    /// The contract: the Talos minor release whose configuration format Ichor generates, such as v1.14. It is set from talosVersion when the TalosCluster is created, and afterwards changes only when a person edits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^v[0-9]+[.][0-9]+$')").message("must be a contract such as v1.14"))]
    pub version_contract: Option<String>,
    /// Number of TalosConfigPatches whose spec.contract is the versionContract. Machines keep their older contract until that many exist, so that no machine gets only some of the rewritten patches. Set by ichor config migrate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub contract_patches: Option<i32>,
    /// Kubernetes version of the cluster, such as v1.36.1.
    #[serde(deserialize_with = "crate::rules::version::required")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::rules::version("v1.36.1"))]
    pub kubernetes_version: String,
    /// Secret in the same namespace whose key "bundle" contains the cluster's secrets in the format of "talosctl gen secrets". Immutable.
    #[x_kube(validation = Rule::new("self == oldSelf").message("the secrets bundle of a cluster cannot change; create another cluster"))]
    pub secrets_bundle_ref: LocalReference,
    /// Installer image for new machines and upgrades.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = crate::rules::image())]
    pub install_image: Option<String>,
    /// Extensions, kernel arguments and overlay of the machines, as a text in the format of the Image Factory. Each machine keeps its platform and its Secure Boot variant. To apply a changed schematic, machines need a Talos upgrade, which may be to the version that they already run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 8192))]
    pub schematic: Option<String>,
    /// URL of the Image Factory that builds the schematics of the cluster and of its machines (default https://factory.talos.dev).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^https?://([A-Za-z0-9.-]+|\\\\[[0-9A-Fa-f:]+\\\\])(:[0-9]+)?/?$')").message("must be a URL without a path, such as https://factory.example.com"))]
    pub image_factory: Option<String>,
    /// Additional names and addresses in the certificate of the Kubernetes API.
    #[serde(default, rename = "certSANs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 253)))]
    #[x_kube(merge_strategy = ListMerge::Set, validation = Rule::new("self.all(san, isIP(san) || san.matches('^([*][.])?[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?([.][A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*$'))").message("must be DNS names or IP addresses, such as api.prod.example.com"))]
    pub cert_sans: Vec<String>,
    /// Pod and service networks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Network>,
    /// Whether workloads may run on control planes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_scheduling_on_control_planes: Option<bool>,
    /// Limits of the control plane.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_plane: Option<ControlPlaneSettings>,
    /// What Ichor does if a machine's configuration differs from the configuration that the objects declare: "correct" (default) or "warnOnly". With "correct", Ichor applies the declared configuration. With "warnOnly", it only reports the difference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "DriftPolicy")]
    pub drift_policy: Option<DriftPolicy>,
    /// Reboots of machines that require one: "manual" (default, started by a user) or "rolling" (by Ichor, one at a time).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "RebootPolicy")]
    pub reboot_policy: Option<RebootPolicy>,
    /// Upgrades after a change of talosVersion, kubernetesVersion, a schematic or an installer image: "manual" (default, started by a user) or "automatic" (started by Ichor, which never downgrades).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "UpgradePolicy")]
    pub upgrade_policy: Option<UpgradePolicy>,
    /// Eviction of the pods of a machine before Ichor reboots it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<DrainSettings>,
    /// Times in which rollouts may take machines down (default always). If a window closes while Ichor works on a machine, Ichor finishes that machine. Shutdowns, and operations on a single machine, do not wait for a window.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
    /// Checks of Kubernetes objects that must pass before an upgrade or another rollout starts on its next batch of machines. Ichor reads the objects through spec.endpoint, with a certificate from the secrets bundle.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub health_checks: Vec<HealthCheck>,
    /// Whether rollouts that reboot machines wait after each batch until Longhorn and Rook are as healthy as before the rollout (default true). A cluster that has neither does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_for_storage: Option<bool>,
    /// Names of CSI drivers that store their data outside the cluster's machines. Before a wipe, Ichor does not ask you to confirm the loss of their PVCs. You need not list the usual drivers for NFS, SMB, iSCSI and clouds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(
            length(max = 63),
            regex(pattern = r"^[a-zA-Z0-9]([-_.a-zA-Z0-9]*[a-zA-Z0-9])?$")
        )
    )]
    pub external_storage_drivers: Vec<String>,
    /// Pauses the work on the machines of the cluster (default false): Ichor starts no change on any machine, but still reports their state. Ichor finishes work that has begun, such as a reboot. A reset, removal or replacement stops if it has destroyed nothing yet. MachineReclaims are not paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// Risky changes that a person has accepted, such as a new endpoint. Ichor holds back a change that could make the cluster unreachable until it is listed here. "ichor cluster accept" shows the waiting changes, and adds their entries. You can also list a failed preflight check from status.findings of a TalosOperation, to accept it for all operations that Ichor starts automatically. Changing the list requires the RBAC verb "approve".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["setting".into(), "value".into()]))]
    pub accept: Vec<Acceptance>,
    /// Discovery of new machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<Discovery>,
    /// Pod network, and migration of a running cluster to Cilium.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cni: Option<CniSettings>,
    /// Whether Ichor creates this cluster: it configures approved machines and bootstraps etcd. Set it only for a cluster that does not exist yet. Cannot be changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bootstrap: bool,
    /// Whether Ichor configures the machines of a cluster that it did not create. Ichor never bootstraps etcd in such a cluster. "ichor adopt" sets this field after it has written the objects that describe the machines. Setting the field requires the RBAC verb "approve", and cannot be undone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manage: bool,
    /// Access of Ichor to the cluster's Kubernetes API: "self" (Ichor runs in this cluster) or "bundle" (Ichor uses the endpoint, with an administrator certificate issued from the secrets bundle).
    pub kubernetes_access: AccessMode,
    /// Defragmentation of etcd: "manual" (default, started by a user) or "automatic" (started by Ichor inside a maintenance window, at most once a day, if the unused space is at least half of the database and at least 1/16 of its quota).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "crate::DefragmentPolicy")]
    pub defragment_policy: Option<crate::DefragmentPolicy>,
    /// Shuts the cluster down before the battery of its UPS is empty, even if the cluster is paused. Setting or changing this field requires the RBAC verb "approve".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_cut: Option<crate::PowerCut>,
}

impl TalosClusterSpec {
    /// Whether Ichor configures the machines: it has created the cluster, or has adopted it. Otherwise it only watches them.
    pub fn is_managed(&self) -> bool {
        self.bootstrap || self.manage
    }
}

impl TalosCluster {
    /// See [`TalosClusterSpec::is_managed`].
    pub fn is_managed(&self) -> bool {
        self.spec.is_managed()
    }

    /// Returns the CAs that take the place of those in its secrets bundle.
    pub fn rotated_cas(&self) -> &crate::RotatedCas {
        static NONE: crate::RotatedCas = crate::RotatedCas {
            talos: None,
            kubernetes: None,
            etcd: None,
        };
        let status = self.status.as_ref();
        status
            .and_then(|it| it.rotated_cas.as_deref())
            .unwrap_or(&NONE)
    }
}

/// Pod and service networks of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Network {
    /// Pod networks in CIDR notation.
    #[serde(default, rename = "podCIDRs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4), inner(length(max = 64)))]
    #[x_kube(validation = Rule::new("self.all(c, isCIDR(c))").message("must be networks such as 10.244.0.0/16"))]
    pub pod_cidrs: Vec<String>,
    /// Service networks in CIDR notation.
    #[serde(
        default,
        rename = "serviceCIDRs",
        skip_serializing_if = "Vec::is_empty"
    )]
    #[schemars(length(max = 4), inner(length(max = 64)))]
    #[x_kube(validation = Rule::new("self.all(c, isCIDR(c))").message("must be networks such as 10.96.0.0/12"))]
    pub service_cidrs: Vec<String>,
    /// DNS domain of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = crate::rules::dns_name("cluster.local"))]
    pub dns_domain: Option<String>,
}

/// Limits of the control plane.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ControlPlaneSettings {
    /// Maximum number of control planes (default 3).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9))]
    pub max: Option<i32>,
    /// Size of a separate partition for etcd, such as 10GiB, so that a restore of etcd wipes no other data. The partition needs versionContract v1.14, and only control planes that are installed afterwards get it. Talos refuses to remove the partition from their configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), regex(pattern = "^[1-9][0-9]*(Mi|Gi)B?$"))]
    pub etcd_partition_size: Option<String>,
}

/// Discovery of new machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Discovery {
    /// Addresses to probe.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(max = 64)))]
    #[x_kube(merge_strategy = ListMerge::Set, validation = Rule::new("self.all(a, isIP(a))").message("must be IP addresses such as 10.5.0.7"))]
    pub addresses: Vec<String>,
    /// Networks to probe, in CIDR notation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    #[x_kube(merge_strategy = ListMerge::Set, validation = Rule::new("self.all(c, isCIDR(c))").message("must be networks such as 10.5.0.0/24"))]
    pub cidrs: Vec<String>,
    /// Interval between probes, such as 5m (default).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::duration("30s", "24h", "5m"))]
    pub interval: Option<String>,
}

/// Eviction of the pods of a machine before a reboot. PodDisruptionBudgets are respected. Pods of DaemonSets and static
/// pods stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DrainSettings {
    /// Whether a Node is drained before its machine is rebooted, upgraded or powered off (default true). This also applies to automatic reboots and upgrades. A Node is always drained before a wipe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Time limit for the drain, such as 10m (default). If the drain takes longer, the machine is not rebooted, and its conditions name the pods that remain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::duration("10s", "24h", "10m"))]
    pub timeout: Option<String>,
    /// Whether pods with emptyDir volumes are evicted (default false). They lose the data in these volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete_empty_dir_data: Option<bool>,
    /// Whether pods without a controller are evicted (default false). Kubernetes does not recreate such pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force: Option<bool>,
}

impl DrainSettings {
    /// Returns the settings that the command line gives a new cluster. Nearly every cluster has a pod with an emptyDir volume, which would
    /// block each drain.
    pub fn of_new_cluster() -> Self {
        Self {
            delete_empty_dir_data: Some(true),
            ..Self::default()
        }
    }
}

/// Reaction to configuration drift.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum DriftPolicy {
    /// Apply the rendered configuration again.
    Correct,
    /// Report the drift without changing the machine.
    WarnOnly,
}

/// Reboots of machines that require one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RebootPolicy {
    /// A person starts each reboot.
    Manual,
    /// Ichor reboots one machine at a time, under the disruption lock.
    Rolling,
}

/// Access to the cluster's own Kubernetes API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum AccessMode {
    /// Ichor runs in this cluster.
    #[serde(rename = "self")]
    OwnCluster,
    /// Ichor uses `endpoint`, with an administrator certificate issued by the Kubernetes CA in the bundle.
    Bundle,
}

/// Observed state of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TalosClusterStatus {
    /// Format of this status, which is 1. Ichor migrates a status without this field when it reads it.
    #[serde(
        default = "crate::StatusFormat::unmarked",
        skip_serializing_if = "crate::StatusFormat::is_unmarked"
    )]
    #[schemars(with = "Option<i32>")]
    pub format: crate::StatusFormat,
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Cluster ID in the secrets bundle.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub cluster_id: Option<String>,
    /// Times when the CAs in the secrets bundle expire: talos, kubernetes, etcd and aggregator.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 8))]
    pub ca_expiry: std::collections::BTreeMap<String, Time>,
    /// Whether the Talos CA has an ML-DSA key, so that each machine needs Talos 1.15. During a rotation, both CAs count.
    #[serde(
        default,
        rename = "postQuantumCA",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub post_quantum_ca: bool,
    /// CAs that Ichor has rotated. Ichor uses these CAs instead of the CAs in the secrets bundle.
    #[serde(
        default,
        rename = "rotatedCAs",
        skip_serializing_if = "Option::is_none"
    )]
    pub rotated_cas: Option<Box<crate::RotatedCas>>,
    /// Number of approved machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machines: Option<i32>,
    /// Number of approved control planes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_planes: Option<i32>,
    /// Number of approved machines that are ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_machines: Option<i32>,
    /// Health and state in the words of ichor cluster list. The words are for people, and may change between releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<Box<ClusterSummary>>,
    /// Number of healthy machines out of all approved machines, such as 2/3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub healthy_machines: Option<String>,
    /// Talos versions that the machines run, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1040))]
    pub running_talos: Option<String>,
    /// Kubernetes versions that the machines run, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1040))]
    pub running_kubernetes: Option<String>,
    /// Operations that Ichor will start automatically after the current operations, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub upcoming: Vec<crate::UpcomingOperation>,
    /// Number of machines that wait for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_machines: Option<i32>,
    /// Talos versions of the machines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub talos_versions: Vec<String>,
    /// Kubernetes versions of the machines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub kubernetes_versions: Vec<String>,
    /// Versions and images that upgradePolicy automatic has already handled. Ichor does not start a second upgrade to the same version and image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2048))]
    pub automatic_upgrades: Vec<AutomaticUpgrade>,
    /// The last rolling reboot that Ichor started because rebootPolicy is rolling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic_reboot: Option<AutomaticReboot>,
    /// Objects of the cluster that differ from the bootstrap manifests of Talos. Only for a cluster that Ichor has created or adopted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub manifests: Vec<ManifestObject>,
    /// Kubernetes Node on which the leading controller runs, if it runs in this cluster. Rollouts process this machine last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub controller_node: Option<String>,
    /// Virtual IP address of the cluster's endpoint. Ichor remembers the address even after the last control plane that was configured with it is gone.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        rename = "endpointVIP"
    )]
    pub endpoint_vip: Option<EndpointVip>,
    /// Bootstrap of etcd. Ichor saves this field before it asks Talos to bootstrap, so that it never asks twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapRecord>,
    /// Database of the etcd member that is closest to its quota, with the alarms of all members. The sizes are rounded to 1/64 of the quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<crate::EtcdDatabase>,
    /// Members of etcd without an approved machine or a ready Node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_etcd_members: Option<Box<crate::DeadMembers>>,
    /// Set from a restore's wipe of etcd until etcd runs again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_wipe: Option<crate::EtcdWipe>,
    /// Nodes that are short of disk space.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 253)))]
    pub disk_pressure_nodes: Vec<String>,
    /// Keeps the settings of machines if all patches and TalosStorages are deleted at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prune_guard: Option<crate::PruneGuard>,
    /// Whether the UPS reports a runtime of 0 on mains, which Ichor then ignores.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ups_lacks_runtime: bool,
    /// Time when defragmentPolicy automatic last started an operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_automatic_defragment: Option<Time>,
    /// Running version of Cilium, taken from its Helm release or its image. Set only if spec.cni.provider is cilium.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cilium_version: Option<String>,
    /// Progress of Ichor's takeover of an existing Cilium installation (spec.cni.handover).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cni_handover: Option<CniHandoverStatus>,
    /// If false, spec.cni.handover automatic starts nothing until you set it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cni_handover_allowed: Option<bool>,
    /// The last changes, corrections of drift and approvals, for "ichor history".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    // Every reconcile of a machine copies its cluster, so the copies share this large field.
    #[serde(with = "crate::history::shared")]
    #[schemars(with = "Option<crate::ClusterHistory>")]
    pub history: Option<std::sync::Arc<crate::ClusterHistory>>,
    /// Conditions. "Ready" is true while Ichor can manage the cluster, and "Healthy" while all approved machines are healthy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The state of a cluster in a few words.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
pub struct ClusterSummary {
    /// Health, such as "healthy" or "2 of 3 healthy".
    #[schemars(length(max = ClusterSummary::TEXT_MAX))]
    pub health: String,
    /// State, such as "up to date" or "change failed".
    #[schemars(length(max = ClusterSummary::TEXT_MAX))]
    pub state: String,
}

impl ClusterSummary {
    /// Maximum length of each field.
    pub const TEXT_MAX: usize = 256;
}

/// A virtual IP address that Talos moves between control planes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EndpointVip {
    /// The IPv4 or IPv6 address.
    #[schemars(length(max = 64))]
    pub address: String,
    /// Names of the TalosMachines that are configured with this address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub control_planes: Vec<String>,
}

/// Record of a bootstrap, written before the request is sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapRecord {
    /// TalosMachine that Ichor asked to bootstrap etcd.
    #[schemars(length(min = 1, max = 253))]
    pub machine: String,
    /// Boot ID of the machine just before Ichor asked it to bootstrap etcd.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Time when Ichor was about to ask Talos to bootstrap etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Time when Talos agreed to bootstrap etcd. Absent if no response was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<Time>,
    /// Time when etcd was first healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
}
