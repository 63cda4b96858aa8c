//! TalosOperation: a single operation on a cluster or on one of its machines (records 0067 and 0095).

mod blocks;
mod status;

pub use blocks::{
    ApplyManifests, CaRotation, CiliumUpgrade, ClusterShutdown, EtcdDefragment, EtcdRestore,
    KubernetesUpgrade, NodeOperation, ReplaceControlPlane, RollingReboot, TalosUpgrade,
};
pub use status::{
    DeliveryRequest, EarlyEnd, IgnoredProblem, MachineOperationPhase, MachineOperationStatus,
    MissedWindow, OperationPhase, OperationWait, RebootOrder, StorageProblem, TalosOperationStatus,
    VolumeCheck,
};

use crate::{Acceptance, LocalReference, OperationKind};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

/// A single operation on a cluster or on one of its machines.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "ichor.maesh.dev",
    version = "v1alpha1",
    kind = "TalosOperation",
    namespaced,
    status = "TalosOperationStatus",
    shortname = "to",
    selectable = ".spec.clusterRef.name",
    category = "ichor",
    derive = "PartialEq",
    // The generated type takes attributes of serde only inside `cfg_attr` [migrate-on-read].
    attr = r#"cfg_attr(all(), serde(from = "crate::earlier::Stored<TalosOperationSpec, TalosOperationStatus>"), schemars(!from))"#,
    validation = Rule::new("size(self.metadata.name) <= 63").message("the name of an operation is required, and may have at most 63 characters, because Jobs and labels contain it"),
    validation = Rule::new("self.spec.kind != 'etcdRestore' || !has(self.status) || !(has(self.status.startedAt) || self.status.phase == 'InProgress') || !has(self.spec.paused) || !self.spec.paused || (has(oldSelf.spec.paused) && oldSelf.spec.paused)")
        .message("an etcd restore cannot be paused after it has started")
        .field_path(".spec.paused"),
    doc = "A single operation on a cluster or on one of its machines: an upgrade, a restore, a shutdown, a reboot or a reset. A cluster runs one operation at a time. Deleting an operation cancels the remaining steps, but does not undo requests that were sent.",
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Kind", type_ = "string", json_path = ".spec.kind"),
    printcolumn(name = "Machine", type_ = "string", json_path = ".spec.node.name"),
    printcolumn(name = "Version", type_ = "string", json_path = ".spec.*.version"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Paused", type_ = "boolean", json_path = ".spec.paused", priority = 1),
    printcolumn(name = "Failure", type_ = "string", json_path = ".status.failureReason", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = crate::rules::immutable_cluster("TalosOperation"),
    validation = Rule::new("self.kind == oldSelf.kind").message("kind cannot change after creation; create another TalosOperation").field_path(".kind"),
    validation = crate::rules::block_of("talosUpgrade"),
    validation = crate::rules::block_of("kubernetesUpgrade"),
    validation = crate::rules::block_of("ciliumUpgrade"),
    validation = crate::rules::block_of("etcdRestore"),
    validation = crate::rules::block_of("replaceControlPlane"),
    validation = Rule::new("has(self.rollingReboot) || (self.kind in ['reboot', 'reset', 'remove', 'powerOff']) == has(self.node)")
        .message("node is required for kinds reboot, reset, remove and powerOff, and may not be set for other kinds"),
    validation = Rule::new("!has(self.rollingReboot) || (self.kind == 'reboot' && !has(self.node))")
        .message("rollingReboot is only for kind reboot, instead of node; remove one of them"),
    validation = crate::rules::immutable_block("rollingReboot"),
    validation = Rule::new("!has(self.applyManifests) || self.kind == 'applyManifests'")
        .message("applyManifests is only for kind applyManifests; remove it"),
    validation = crate::rules::immutable_block("applyManifests"),
    validation = Rule::new("!has(self.etcdDefragment) || self.kind == 'etcdDefragment'")
        .message("etcdDefragment is only for kind etcdDefragment; remove it"),
    validation = crate::rules::immutable_block("etcdDefragment"),
    validation = Rule::new("!has(self.shutdown) || self.kind == 'shutdown'")
        .message("shutdown is only for kind shutdown; remove it"),
    validation = crate::rules::immutable_block("shutdown"),
    validation = crate::rules::block_of("caRotation"),
    validation = crate::rules::immutable_block("caRotation"),
    validation = Rule::new("!has(self.node) || !has(self.node.noDrain) || self.kind in ['reboot', 'powerOff']")
        .message("node.noDrain is only for reboot and powerOff; remove the field"),
    validation = Rule::new("!has(self.node) || !has(self.node.powerCycle) || self.kind == 'reboot'")
        .message("node.powerCycle is only for reboot; remove the field"),
    validation = crate::rules::immutable_block("talosUpgrade"),
    validation = crate::rules::immutable_block("kubernetesUpgrade"),
    validation = crate::rules::immutable_block("ciliumUpgrade"),
    validation = crate::rules::immutable_block("etcdRestore"),
    validation = crate::rules::immutable_block("replaceControlPlane"),
    validation = crate::rules::immutable_block("node"),
    validation = Rule::new("!has(self.etcdRestore) || self.etcdRestore.confirm == self.clusterRef.name")
        .message("etcdRestore.confirm must be the name of the cluster, to confirm that its etcd data is replaced"),
    validation = Rule::new("!has(self.node) || !(self.kind in ['reset', 'remove']) || (has(self.node.confirm) && (self.node.confirm == self.node.name || (has(self.node.machine) && self.node.confirm == self.node.machine)))")
        .message("reset and remove require node.confirm: the name of the machine, as in node.name or node.machine"),
    validation = Rule::new("!has(self.node) || self.kind in ['reset', 'remove'] || !(has(self.node.confirm) || has(self.node.force) || has(self.node.confirmClusterName))")
        .message("confirm, force and confirmClusterName are only for reset and remove; remove them"),
    validation = Rule::new("!has(self.node) || !has(self.node.unreachable) || self.kind == 'remove'")
        .message("node.unreachable is only for remove; remove the field"),
    validation = Rule::new("!has(self.node) || !has(self.node.force) || !self.node.force || (has(self.node.confirmClusterName) && self.node.confirmClusterName == self.clusterRef.name)")
        .message("node.force requires node.confirmClusterName: the name of the cluster"),
)]
pub struct TalosOperationSpec {
    /// Cluster of the operation. Immutable.
    pub cluster_ref: LocalReference,
    /// What the operation does. The kinds reset, remove and powerOff act on the machine in spec.node. A reboot acts on that machine, or on those in spec.rollingReboot. The kinds talosUpgrade, kubernetesUpgrade, ciliumUpgrade, applyManifests, etcdRestore, etcdDefragment, caRotation, replaceControlPlane and shutdown act on the cluster. Immutable.
    pub kind: OperationKind,
    /// Pauses the operation before it next asks a machine to act, for example to install or reboot. Set it to false to continue. A failed step runs again only with the annotation ichor.maesh.dev/retry=true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// Lets a rollout run outside the maintenance windows of its cluster (default false). The rollout still waits for the health checks, and for other disruptive work on the cluster. Setting this field requires the RBAC verb "update" on the TalosCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignore_maintenance_windows: Option<bool>,
    /// For an operation that wipes: the PVCs whose last copy it may destroy, as NAMESPACE/NAME, and the disks of virtual machines, as vm:NAME/DISK, or "*" for all. The operation waits until you have listed all such PVCs. With the entry "unknown", it continues even if Ichor cannot read the cluster's PVCs. Changing the list requires the RBAC verb "wipe".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(min = 1, max = 317)))]
    pub confirm_data_loss: Vec<String>,
    /// Failed preflight checks that you accept, so that the operation continues. Copy the setting and the value of each from status.findings. Lost PVCs are confirmed in spec.confirmDataLoss instead. Changing the list requires the same RBAC verb as creating the operation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub accept: Vec<Acceptance>,
    /// Required for kind talosUpgrade. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub talos_upgrade: Option<TalosUpgrade>,
    /// Required for kind kubernetesUpgrade. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes_upgrade: Option<KubernetesUpgrade>,
    /// Required for kind ciliumUpgrade. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cilium_upgrade: Option<CiliumUpgrade>,
    /// Required for kind etcdRestore. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_restore: Option<EtcdRestore>,
    /// Required for kind replaceControlPlane. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace_control_plane: Option<ReplaceControlPlane>,
    /// Machine of the operation, required for kinds reboot, reset, remove and powerOff. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeOperation>,
    /// For kind reboot, instead of node: reboots many machines. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolling_reboot: Option<RollingReboot>,
    /// Optional for kind applyManifests. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply_manifests: Option<ApplyManifests>,
    /// Optional for kind etcdDefragment. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_defragment: Option<EtcdDefragment>,
    /// Required for kind caRotation. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_rotation: Option<CaRotation>,
    /// Optional for kind shutdown: a deadline. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown: Option<ClusterShutdown>,
}

impl TalosOperationSpec {
    /// Creates an operation without the block of its kind.
    pub fn new(cluster: &str, kind: OperationKind) -> Self {
        Self {
            cluster_ref: LocalReference::new(cluster),
            kind,
            paused: None,
            ignore_maintenance_windows: None,
            confirm_data_loss: Vec::new(),
            accept: Vec::new(),
            talos_upgrade: None,
            kubernetes_upgrade: None,
            cilium_upgrade: None,
            etcd_restore: None,
            replace_control_plane: None,
            node: None,
            rolling_reboot: None,
            apply_manifests: None,
            etcd_defragment: None,
            ca_rotation: None,
            shutdown: None,
        }
    }
}
