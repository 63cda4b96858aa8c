//! The parameters of each kind of operation.

use crate::{ClusterCa, LocalReference, MachineTarget};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Upgrade of Talos: control planes one at a time, then workers in batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TalosUpgrade {
    /// Target version, such as v1.14.3.
    #[serde(deserialize_with = "crate::rules::version::required")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::rules::version("v1.14.3"))]
    pub version: String,
    /// Installer image. Without a tag, the version is used as the tag. The default is the image or schematic of each TalosMachine, else that of the cluster. If that default lacks something that a machine has, such as an extension, the machine keeps its current schematic, unless you have edited the default. Setting this field requires the RBAC verb "update" on the TalosCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = crate::rules::image())]
    pub image: Option<String>,
    /// Maximum number of workers that are upgraded at the same time (default 1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub max_unavailable: Option<i32>,
    /// Machines to upgrade (default all approved machines of the cluster).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<MachineTarget>,
    /// Reboots through the firmware instead of with kexec (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_cycle: Option<bool>,
    /// Upgrades the machines without evicting their Pods first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_drain: Option<bool>,
    /// Lets machines go back one minor release (default false). Requires the RBAC verb "update" on the TalosCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgrade: Option<bool>,
}

/// Upgrade of Kubernetes, component by component.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct KubernetesUpgrade {
    /// Target version, such as v1.36.1.
    #[serde(deserialize_with = "crate::rules::version::required")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::rules::version("v1.36.1"))]
    pub version: String,
    /// Maximum number of workers whose kubelet is upgraded at the same time (default 1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub max_unavailable: Option<i32>,
}

/// Update of the objects that Talos creates only once, such as CoreDNS and inline manifests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ApplyManifests {
    /// Objects to delete, named as in status.manifests of the TalosCluster. Each is deleted only if it is still obsolete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 640)))]
    pub prune: Vec<String>,
}

/// Upgrade of Cilium by a Job, with the values in the TalosCluster. It also installs Cilium, and carries out a handover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct CiliumUpgrade {
    /// Target version, such as v1.18.2.
    #[serde(deserialize_with = "crate::rules::version::required")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::rules::version("v1.18.2"))]
    pub version: String,
}

/// Restore of the whole control plane from a snapshot of etcd. All changes since the snapshot are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdRestore {
    /// TalosEtcdBackup whose destination contains the snapshot.
    pub backup_ref: LocalReference,
    /// Name of the snapshot, as in status.snapshots of the TalosEtcdBackup.
    #[schemars(length(min = 1, max = 253))]
    pub snapshot: String,
    /// Secret in the same namespace whose key "identity" contains the age identity to decrypt the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity_secret_ref: Option<LocalReference>,
    /// Name of the cluster, to confirm that its etcd data is replaced.
    #[schemars(length(min = 1, max = 63))]
    pub confirm: String,
}

/// Replacement of a control plane machine: the new machine joins first, then the old one leaves and is wiped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.machine != self.replacement").message("replacement must be another machine"),
    validation = Rule::new("self.confirm == self.machine").message("confirm must equal machine, the name of its TalosMachine, to confirm the wipe"),
)]
pub struct ReplaceControlPlane {
    /// Name of the TalosMachine to remove.
    #[schemars(length(max = 36))]
    #[x_kube(validation = crate::rules::machine_name())]
    pub machine: String,
    /// Name of the new TalosMachine. The machine must be approved as a control plane of this cluster. It may join even if the cluster already has its maximum number of control planes.
    #[schemars(length(max = 36))]
    #[x_kube(validation = crate::rules::machine_name())]
    pub replacement: String,
    /// Name of the machine to remove, to confirm that it is wiped.
    #[schemars(length(min = 1, max = 253))]
    pub confirm: String,
    /// Replaces a machine that is gone. Ichor first removes its etcd member, and does not wipe it. Power the machine off before you start. Refused while the machine responds, its Node is ready, or its etcd member is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<bool>,
}

/// Machine to reboot, reset, remove or power off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeOperation {
    /// Machine, by the name of its TalosMachine, its hostname, or the name or address of its Kubernetes Node.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Name of the TalosMachine. The admission webhook fills it in from spec.node.name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 36))]
    #[x_kube(validation = crate::rules::machine_name())]
    pub machine: Option<String>,
    /// For reset and remove: name of the machine, to confirm that it is wiped or removed. It must equal spec.node.name or spec.node.machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub confirm: Option<String>,
    /// For reset and remove: continue even if etcd would lose quorum or the last control plane is removed. Requires confirmClusterName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force: Option<bool>,
    /// Name of the cluster, to confirm spec.node.force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub confirm_cluster_name: Option<String>,
    /// For remove: removes a machine that is gone, without wiping it. Power it off first: Kubernetes starts its Pods elsewhere, and its disk still contains the keys of the cluster. Refused while the machine responds, its Node is ready, or its etcd member is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<bool>,
    /// For reboot: reboots through the firmware instead of with kexec (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_cycle: Option<bool>,
    /// For reboot and powerOff: stops the machine without evicting its Pods first, for example while the Kubernetes API is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_drain: Option<bool>,
}

/// Reboot of many machines: control planes one at a time, then workers in batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RollingReboot {
    /// Machines to reboot (default all approved machines of the cluster).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<MachineTarget>,
    /// Reboots only the machines whose new configuration requires it (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_required: Option<bool>,
    /// Maximum number of workers that are rebooted at the same time (default 1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub max_unavailable: Option<i32>,
    /// Reboots through the firmware instead of with kexec (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_cycle: Option<bool>,
    /// Reboots without evicting Pods first, for example while the Kubernetes API is down (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_drain: Option<bool>,
}

/// Defragmentation of etcd: one member at a time, the leader last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdDefragment {
    /// Starts without waiting for a maintenance window, the health checks, or a paused rollout (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub now: Option<bool>,
}

/// Rotation of CAs in three passes each: accept the new CA, issue from it, drop the old one. Credentials from the old CA then stop working.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.?talos.orValue(false) || self.?kubernetes.orValue(false) || self.?etcd.orValue(false)").message("set talos, kubernetes or etcd to true"))]
pub struct CaRotation {
    /// Secret in the same namespace whose key "bundle" contains the new CAs, in the format of "talosctl gen secrets". The other values in that bundle are not used. Keep the Secret after the operation.
    pub secret_ref: LocalReference,
    /// Rotates the CA of the Talos API (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub talos: Option<bool>,
    /// Rotates the CA of the Kubernetes API (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<bool>,
    /// Rotates the CA of etcd (default false). Each control plane needs the document EtcdCAConfig, which contract v1.15 has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<bool>,
    /// Allows a new CA whose key is weaker than that of the old one, such as P-384 after ML-DSA (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_weaker: Option<bool>,
    /// Maximum number of workers whose kubelet restarts at the same time (default 1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub max_unavailable: Option<i32>,
}

impl CaRotation {
    /// Returns the CAs to rotate, in order.
    pub fn cas(&self) -> impl Iterator<Item = ClusterCa> + use<> {
        let all = ClusterCa::ALL
            .into_iter()
            .zip([self.talos, self.kubernetes, self.etcd]);
        all.filter_map(|(ca, is_set)| (is_set == Some(true)).then_some(ca))
    }
}

/// Shutdown of a cluster with a deadline. No machine is drained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterShutdown {
    /// Time limit for asking every machine to stop, counted from the creation of the operation, such as 3m. The control planes are asked to stop when half of the time has passed, at the latest. After the limit, Ichor asks no more machines to stop.
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::shutdown_time())]
    pub within: String,
}
