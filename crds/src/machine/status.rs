//! The status of a TalosMachine.

use super::Hosted;
use super::inherited::Inherited;
use super::{
    ControllerWarning, Delivery, EXPLANATION_MAX, FailedChange, MachineHealth, Restarts,
    ServersRecord, StagedRecord,
};
use crate::{Acceptance, BootImage, Hardware, RiskyChange};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Observed state of a machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
// Only the controller writes it. Otherwise, the API server would record an owner for each field of each disk.
#[schemars(extend("x-kubernetes-map-type" = "atomic"))]
pub struct TalosMachineStatus {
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
    /// Address at which Ichor found the machine, if it differs from spec.endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub observed_endpoint: Option<String>,
    /// Value of spec.endpoint when observedEndpoint was set. If you edit spec.endpoint, Ichor discards observedEndpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub observed_endpoint_for: Option<String>,
    /// Name of the machine's Kubernetes Node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node_name: Option<String>,
    /// Time when Ichor first saw the machine run in its cluster. Absent if that time is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined_at: Option<Time>,
    /// Machine stage as reported by Talos.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub stage: Option<String>,
    /// Health at the last reading, whatever change is pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<MachineHealth>,
    /// TalosOperation that reboots, upgrades, wipes or powers off the machine. While it is set, the condition Healthy is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub down_for_operation: Option<String>,
    /// Last observed boot ID.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// While the machine is not healthy: ID of the boot on which it last was.
    #[serde(
        default,
        rename = "lastHealthyBootID",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 64))]
    pub last_healthy_boot_id: Option<String>,
    /// Restarts of the machine and of its kubelet that Ichor has not caused. An upgrade of Talos clears them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts: Option<Box<Restarts>>,
    /// Last observed Talos version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub talos_version: Option<String>,
    /// Image that the configured machine runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_image: Option<Box<BootImage>>,
    /// For a control plane: whether etcd has a partition of its own. If so, a restore of etcd wipes only that partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_etcd_partition: Option<bool>,
    /// Virtual machines and Talos containers that the machine runs outside of Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hosted: Option<Box<Hosted>>,
    /// Installer images that were specified for the machine or installed on it. Ichor uses them to detect whether you have changed the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_record: Option<Box<ImageRecord>>,
    /// Last installation of Talos during an upgrade. Ichor never installs twice without a reboot in between, because that would overwrite the version to which Talos falls back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installation: Option<Box<InstallationRecord>>,
    /// Current fingerprint of the machine's certificate in maintenance mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub maintenance_fingerprint: Option<String>,
    /// Last observed kubelet version. If a patch sets the kubelet's image tag, that version appears here only after the machine has stayed healthy with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub kubernetes_version: Option<String>,
    /// Board, disks and network links that discovery found, to check before you approve the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware: Option<Hardware>,
    /// Hash of the configuration that Ichor renders from your objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub config_hash: Option<String>,
    /// Hash of the last applied configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub applied_hash: Option<String>,
    /// Time when Ichor last sent a configuration that took effect at once. status.history also has the changes that came with a reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_at: Option<Time>,
    /// Time when the machine was first found to run the rendered configuration. While neither this field nor appliedAt is set, every configuration change of the machine needs an entry in the TalosCluster's spec.accept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched_at: Option<Time>,
    /// Settings in the machine's configuration that Ichor does not know, or that an older Talos would not support.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Box<SettingsRecord>>,
    /// For a control plane: hash of the cluster's keys in its configuration. Ichor uses it to detect a secrets bundle with other keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub keys_hash: Option<String>,
    /// For a control plane: the cluster endpoint and the pod network in its configuration. A new machine gets different values only if the TalosCluster's spec.accept lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub cluster_settings: Vec<Acceptance>,
    /// For a control plane: settings that a new control plane must match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Box<EncryptionRecord>>,
    /// For a control plane of a cluster in which Talos installs no CNI: whether its Node has ever been ready, which shows that you have installed a CNI. Until then, Ichor does not require the cluster's Nodes to be ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_network_seen: Option<bool>,
    /// Virtual IP addresses in the configuration that a control plane runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(max = 64)))]
    pub virtual_addresses: Vec<String>,
    /// Database of the etcd member of a control plane. The sizes are rounded to 1/64 of the quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<Box<crate::EtcdDatabase>>,
    /// For a control plane: port at which Ichor has reached its API server. Once this field is set, the machine is unhealthy if the API server does not respond. An API server that Ichor has never reached does not affect the machine's health.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_server_port: Option<i32>,
    /// For a control plane: URL of the cluster's endpoint, set once Ichor has reached it. From then on, the machine counts as healthy only if the endpoint responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub answering_endpoint: Option<String>,
    /// Whether the Talos API of the machine gives every role all permissions. Talos before v1.12 does this unless machine.features.rbac is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignores_roles: Option<bool>,
    /// Risky changes that wait for your acceptance. The machine gets them when the TalosCluster's spec.accept lists all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub awaiting_acceptance: Vec<RiskyChange>,
    /// Change that Ichor applies in Talos's try mode, so that Talos reverts it unless Ichor confirms it. Ichor does this for changes of the network, and of a cluster's only API server. Ichor saves this field before it sends the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_try: Option<Box<TryRecord>>,
    /// Configuration change that the machine has received, but has not yet been healthy with. If the change is undone outside Ichor, Ichor sends it again only after you accept that in the TalosCluster's spec.accept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unproven_change: Option<Box<UnprovenChange>>,
    /// Reboot that a pending configuration change requires. The machine gets the change when Ichor reboots it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reboot: Option<Box<RebootRecord>>,
    /// Configuration that Ichor has saved for the machine's next boot. Ichor saves this field before it sends the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged: Option<Box<StagedRecord>>,
    /// Whether the reboot that an operation is about to request activates the pending change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delivery: Option<Box<Delivery>>,
    /// Configuration change that the machine is testing. Ichor removes this field when the machine has stayed healthy with the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Box<TrialRecord>>,
    /// ID of the last configuration change after which the machine rebooted unexpectedly. On other machines, Ichor then treats the change as one that requires a reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub rebooted_by_change: Option<String>,
    /// Outcome of a failed change, until the machine has stayed healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_change: Option<Box<FailedChange>>,
    /// Controllers of Talos that a change has broken.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 128)))]
    pub failed_controllers: Vec<String>,
    /// Checks of the name servers around a change of them.
    #[serde(default, skip_serializing_if = "ServersRecord::is_empty")]
    pub name_servers: ServersRecord,
    /// Checks of the time servers around a change of them.
    #[serde(default, skip_serializing_if = "ServersRecord::is_empty")]
    pub time_servers: ServersRecord,
    /// Fault of Talos's controllers for which no change is blamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller_warning: Option<Box<ControllerWarning>>,
    /// Why the machine must not boot a change that was staged before Ichor was upgraded, until Ichor has withdrawn it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = EXPLANATION_MAX))]
    pub unsafe_to_reboot: Option<String>,
    /// Error of an installer that may have written to the disk on this boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = EXPLANATION_MAX))]
    pub installer_error: Option<String>,
    /// When the machine got its last changes, for "ichor history".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<crate::MachineHistory>>,
    /// Waits that began before Ichor was upgraded.
    #[serde(default, skip_serializing_if = "Inherited::is_empty")]
    pub inherited: Inherited,
    /// Conditions. "Healthy" is true while the machine works, and "Ready" if it also runs its declared configuration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl TalosMachineStatus {
    /// Whether the status has any record of a change that is pending, staged, tried, unproven or failed.
    pub fn has_open_change(&self) -> bool {
        self.unproven_change.is_some()
            || self.failed_change.is_some()
            || self.network_try.is_some()
            || self.reboot.is_some()
            || self.staged.is_some()
    }
}

/// How the API server of a control plane encrypts objects, and which tokens it accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionRecord {
    /// Hashes of the encryption keys, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = EncryptionRecord::ITEMS_MAX), inner(length(max = 64)))]
    pub keys: Vec<String>,
    /// Encrypted resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = EncryptionRecord::ITEMS_MAX), inner(length(max = EncryptionRecord::RESOURCE_MAX)))]
    pub resources: Vec<String>,
    /// Whether the API server also reads unencrypted objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<bool>,
    /// Hash of the issuers of service account tokens, unless they are the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub issuers: Option<String>,
}

impl EncryptionRecord {
    /// Maximum number of keys, and of resources.
    pub const ITEMS_MAX: usize = 1024;
    /// Maximum length of a resource. Kubernetes has none that is longer.
    pub const RESOURCE_MAX: usize = 512;
}

/// Names of settings in the configuration that a machine runs. Their values may be secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SettingsRecord {
    /// Fields and documents in the machine's configuration that this version of Ichor does not know. The machine keeps them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub unknown: Vec<String>,
    /// Settings that Ichor has only learned since it left them alone. They keep the value on the machine until a patch declares it, or the TalosCluster's spec.accept allows the change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub formerly_unknown: Vec<String>,
    /// The changes of those settings that would make the machine follow the objects. They hold back no other change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub kept: Vec<RiskyChange>,
    /// Contract with which Ichor has last rendered the configuration of the machine. While the cluster has a newer one, the machine waits for the patches in spec.contractPatches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub contract: Option<String>,
    /// Oldest minor release of Talos that supports the machine's settings, such as v1.14. Unknown settings are not considered. Absent if every supported release will do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub minimum_talos: Option<String>,
    /// Example of a setting that requires the release in minimumTalos.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub newest: Option<String>,
}

/// Record of a change after which a machine must remain ready.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrialRecord {
    /// ID of the configuration change that the machine is testing. It is the same for all machines that get the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub change: Option<String>,
    /// Time when the machine began to test a configuration change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Boot ID of the machine before the configuration change that it is testing. Set only while Ichor watches whether the change reboots the machine unexpectedly.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Whether the machine was healthy before the configuration change that it is testing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was_ready: Option<bool>,
    /// Whether the endpoint of the cluster worked before the configuration change that the machine is testing. If so, it must also work afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint_worked: Option<bool>,
    /// Whether the machine tests a configuration change on its own instead of in a batch. That applies to the first machine with a change, to control planes, and to machines that reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone: Option<bool>,
    /// Whether the configuration change being tested may repair a control plane that is down. Such control planes get the change without waiting for each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repairs: Option<bool>,
}

/// Record of a configuration that is sent in Talos's mode "try".
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TryRecord {
    /// Hash of the configuration that Ichor applies in try mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub config_hash: Option<String>,
    /// Hash of the links, routes and firewall rules that Ichor applies in try mode. If they fail, Ichor does not try the same settings again automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub network_hash: Option<String>,
    /// For a cluster's only control plane, what must work before Ichor makes a change in try mode permanent: its API server (true), or only its kubelet (false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_server: Option<bool>,
    /// New address at which the machine must respond, if a change in try mode gives it one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub address: Option<String>,
    /// Time when Ichor was about to send a change in try mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Time at which Talos reverts a change in try mode, unless Ichor has made it permanent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Time>,
    /// Whether a change in try mode has reached its deadline before Ichor made it permanent. If so, Ichor changes the network settings of no machine in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
}

/// Record of a change of the configuration, until the machine is healthy with it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct UnprovenChange {
    /// Settings and list items that the unproven change affects. Each entry has a path, and keyed hashes instead of the values. An entry without hashes stands for a whole section, such as machine.kubelet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(max = 128)))]
    pub parts: Vec<String>,
    /// Hash of the whole configuration sections, such as machine.kubelet, that the field "parts" lists. If you edit such a section, Ichor treats the edit as a correction of the unproven change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub hash: Option<String>,
    /// Time when Ichor recorded the unproven change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// For a change that needs a reboot: boot ID of the machine when the change was staged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub staged_on: Option<String>,
    /// For a change that needs a reboot: time when Ichor first saw the machine on its next boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub booted_at: Option<Time>,
    /// Boot ID and configuration version of the machine before Ichor sent the unproven change, kept until Talos responds. If the machine still reports both, the change has not reached it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub replaces: Option<String>,
    /// Whether the machine has lost the unproven change, although your objects still declare it. If so, Ichor sends the change to no other machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone: Option<bool>,
}

/// Record of a configuration that needs a reboot, until the machine runs it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RebootRecord {
    /// Time when Ichor began to drain the Node for the reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_started_at: Option<Time>,
    /// Time when Ichor was about to ask Talos to reboot the machine. Absent while its Node is being drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Boot ID of the machine before the reboot. If the machine later reports another ID, it has rebooted.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Hash of the configuration that requires the reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub config_hash: Option<String>,
    /// Whether Ichor cordoned the Kubernetes Node and will uncordon it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cordoned: Option<bool>,
    /// Time when Talos agreed to reboot the machine. Absent if no response was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<Time>,
    /// ID of the configuration change that requires the reboot. Machines that wait for the same settings and values share it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub change: Option<String>,
    /// Settings and list items of the pending change, as in status.unprovenChange.parts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(max = 128)))]
    pub parts: Vec<String>,
    /// Time since which the change has been pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_since: Option<Time>,
    /// Why a reboot would go without the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = EXPLANATION_MAX))]
    pub blocked_by: Option<String>,
    /// Whether Ichor may now reboot the machine automatically, under rebootPolicy rolling of the TalosCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic: Option<bool>,
    /// Name of the TalosOperation that is draining or rebooting the machine. The times in status.reboot are copied from that operation's status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub operation: Option<String>,
}

/// Record of an installation by an upgrade, written before the request is sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct InstallationRecord {
    /// Installer image that Ichor asked Talos to install in an upgrade.
    #[schemars(length(max = 640))]
    pub image: String,
    /// Boot ID of the machine just before Ichor asked it to install an upgrade.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Time when Ichor was about to ask Talos to install an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Time when the installer reported its success. Absent if no response was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Whether the installer failed, and may have written a part of the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
}

/// The images that the specs and the configuration of a machine name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ImageRecord {
    /// Image (without its tag) or schematic that the TalosMachine or TalosCluster specified when Ichor first saw the machine. Empty if they specified none. Ichor updates the value whenever the machine runs the specified image. An upgrade may remove an extension only if you specify something other than this value.
    #[serde(default)]
    #[schemars(length(max = 640))]
    pub settled: String,
    /// Installer image in the configuration of the machine. Talos reads it only for the first installation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub configured: Option<String>,
    /// Installer image of the last upgrade by Ichor that the machine has booted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 640))]
    pub installed: Option<String>,
    /// ID of the schematic that the machine reported after it booted the image in status.imageRecord.installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub installed_schematic: Option<String>,
    /// Whether an installer would ignore the kernel arguments of its image: the machine boots with GRUB, and its configuration lacks machine.install.grubUseUKICmdline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignores_kernel_arguments: Option<bool>,
    /// Arguments in machine.install.extraKernelArgs that are also in the schematic that the machine runs. Absent if the configuration has no extraKernelArgs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub extra_kernel_arguments: Option<Vec<String>>,
}
