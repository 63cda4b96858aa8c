//! The status of a TalosMachine.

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
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Address where the machine was found instead of spec.endpoint (record 0086).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub observed_endpoint: Option<String>,
    /// The spec.endpoint that observedEndpoint replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub observed_endpoint_for: Option<String>,
    /// Name of the machine's Kubernetes Node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node_name: Option<String>,
    /// Time when Ichor first saw the machine run in its cluster. Absent if that was before Ichor 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined_at: Option<Time>,
    /// Machine stage as reported by Talos.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub stage: Option<String>,
    /// Last observed boot ID.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Last observed Talos version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub talos_version: Option<String>,
    /// Image that the configured machine runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_image: Option<Box<BootImage>>,
    /// For a control plane: whether etcd has a partition of its own. A restore then wipes only that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_etcd_partition: Option<bool>,
    /// What Ichor remembers to decide whether a person has asked for another image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_record: Option<Box<ImageRecord>>,
    /// Last installation by an upgrade. It is never repeated on the same boot, because that would overwrite the version to which Talos falls back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installation: Option<Box<InstallationRecord>>,
    /// Current fingerprint of the maintenance certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub maintenance_fingerprint: Option<String>,
    /// Last observed kubelet version. A tag from a patch appears only when the machine has stayed healthy with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub kubernetes_version: Option<String>,
    /// Board, disks and links found by discovery, for the approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware: Option<Hardware>,
    /// Hash of the rendered configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub config_hash: Option<String>,
    /// Hash of the last applied configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub applied_hash: Option<String>,
    /// Time when a configuration was last applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_at: Option<Time>,
    /// Time when the machine was first found to run the rendered configuration. Without this time or appliedAt, every change requires an acceptance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched_at: Option<Time>,
    /// Settings in the configuration of the machine that are unknown to Ichor, or to an older Talos.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Box<SettingsRecord>>,
    /// Hash of the cluster's keys in the configuration of a control plane.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub keys_hash: Option<String>,
    /// Endpoint and pod network in the configuration of a control plane. A new machine gets other ones only with an acceptance. Further entries are digests of the encryption and the token issuers that a new control plane must have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub cluster_settings: Vec<Acceptance>,
    /// Whether the Node of a control plane has been ready in a cluster for which Talos installs no CNI. Until then, machines are ready without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_network_seen: Option<bool>,
    /// Virtual IP addresses in the configuration that a control plane runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(max = 64)))]
    pub virtual_addresses: Vec<String>,
    /// Database of the etcd member of a control plane. The sizes are rounded to 1/64 of the quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<Box<crate::EtcdDatabase>>,
    /// Port at which the API server of a control plane must respond, because it has before. Without it, a missing response is no fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_server_port: Option<i32>,
    /// Endpoint of the cluster, if it has responded while Ichor checked this control plane. It must respond from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub answering_endpoint: Option<String>,
    /// Whether the Talos API of the machine gives every role all permissions. Talos before v1.12 does this unless machine.features.rbac is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignores_roles: Option<bool>,
    /// Changes that the machine gets only when spec.accept of its TalosCluster lists all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub awaiting_acceptance: Vec<RiskyChange>,
    /// Change of the network, or of the only API server, that Talos reverts unless Ichor confirms it. It is recorded before it is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_try: Option<Box<TryRecord>>,
    /// Change with which the machine has not been healthy yet. If something undoes it, Ichor sends it again only with an acceptance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unproven_change: Option<Box<UnprovenChange>>,
    /// Reboot after a change of the configuration. It is recorded before the request is sent, and a recorded request is never sent again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reboot: Option<Box<RebootRecord>>,
    /// Last change of the configuration, until the machine has remained ready with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Box<TrialRecord>>,
    /// ID of the last change after which the machine rebooted unexpectedly. For other machines, this change requires a reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub rebooted_by_change: Option<String>,
    /// Conditions. "Healthy" is true while the machine works, and "Ready" if it also runs its declared configuration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Names of settings in the configuration that a machine runs. Their values may be secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SettingsRecord {
    /// Fields and documents that this version of Ichor does not know. The machine keeps them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub unknown: Vec<String>,
    /// Those that an earlier version of Ichor did not know, until the machine matches its objects. Removing one requires an acceptance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub formerly_unknown: Vec<String>,
    /// Oldest minor release of Talos that has all known settings, such as v1.14. Absent if every supported release has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub minimum_talos: Option<String>,
    /// One setting that requires this release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub newest: Option<String>,
}

/// Record of a change after which a machine must remain ready.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrialRecord {
    /// ID of the change. It is the same for all machines that get the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub change: Option<String>,
    /// Time when the change began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Boot ID before the change. Present only while another boot would show that the change causes a reboot.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Whether the machine was healthy before the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was_ready: Option<bool>,
    /// Whether the endpoint of the cluster worked before the change. It must then work afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint_worked: Option<bool>,
    /// Whether the machine changes alone: it is the first one, is a control plane, or reboots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone: Option<bool>,
    /// Whether the machine is one of several stopped control planes, which do not wait for each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repairs: Option<bool>,
}

/// Record of a configuration that is sent in Talos's mode "try".
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TryRecord {
    /// Hash of the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub config_hash: Option<String>,
    /// Hash of its links, routes and firewall. Ichor does not try the same ones again by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub network_hash: Option<String>,
    /// Whether it changes the only API server, which must then work with its new settings. It is false if only the kubelet of that control plane must.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_server: Option<bool>,
    /// Address at which the machine must respond, if the change moves it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub address: Option<String>,
    /// Time of the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Time at which Talos reverts the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Time>,
    /// Whether the deadline has passed without a confirmation. Then no machine of the cluster gets a change of its network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
}

/// Record of a change of the configuration, until the machine is healthy with it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct UnprovenChange {
    /// The settings and list items that have changed, each as a path with keyed digests. An entry without digests stands for a whole section, such as machine.kubelet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(max = 128)))]
    pub parts: Vec<String>,
    /// Hash of the new content of whole sections. With another content, the change counts as corrected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub hash: Option<String>,
    /// Time of the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// For a change that needs a reboot: ID of the boot on which it was staged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub staged_on: Option<String>,
    /// Until Talos has responded: the boot and the version of the configuration that the change replaces. With the same ones, it has not arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub replaces: Option<String>,
    /// Whether something has undone the change, although the objects still ask for it. No other machine gets it then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone: Option<bool>,
}

/// Record of a configuration that needs a reboot, until the machine runs it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RebootRecord {
    /// Time when the drain began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_started_at: Option<Time>,
    /// Time when the request was recorded, before it was sent. Absent during the drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Time>,
    /// Boot ID when the request was recorded. A different one later means another boot.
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
    /// Time when Talos accepted the request. Absent if no response was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<Time>,
    /// ID of the staged change. Machines that have staged the same settings and values share it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub change: Option<String>,
    /// Whether rebootPolicy rolling may reboot the machine now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic: Option<bool>,
    /// Name of the TalosOperation that is draining or rebooting the machine. The times above repeat its status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub operation: Option<String>,
}

/// Record of an installation by an upgrade, written before the request is sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct InstallationRecord {
    /// Installer image.
    #[schemars(length(max = 640))]
    pub image: String,
    /// Boot ID of the machine at the time of the record.
    #[serde(default, rename = "bootID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub boot_id: Option<String>,
    /// Time of the record.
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
    /// Image or schematic of the specs, without its tag, when Ichor first saw the machine or when the machine last ran it. Empty if they had none. Only other specs are a request that may remove an extension.
    #[serde(default)]
    #[schemars(length(max = 640))]
    pub settled: String,
    /// Installer image in the configuration of the machine. Talos reads it only for the first installation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub configured: Option<String>,
    /// Installer image from which Ichor has last installed a version that the machine then ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 640))]
    pub installed: Option<String>,
    /// ID of the schematic that the machine reported after that installation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub installed_schematic: Option<String>,
    /// Whether an installer would ignore the kernel arguments of its image: the machine boots with GRUB, and its configuration lacks machine.install.grubUseUKICmdline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignores_kernel_arguments: Option<bool>,
    /// Present if the configuration has machine.install.extraKernelArgs. It lists only those that the running schematic has, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), inner(length(max = 256)))]
    pub extra_kernel_arguments: Option<Vec<String>>,
}
