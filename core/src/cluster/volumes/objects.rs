//! The fields of Longhorn's and Rook's objects that say where data is. Ichor decodes nothing else,
//! because a cluster may have ten thousand objects of each kind.

use crate::cluster::nodes::{Condition, is_true};
use ichor_crds::text::bounded;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Maximum length of `namespace/name`: 63 characters, a slash, and 253 characters.
const QUALIFIED_NAME_MAX: usize = 317;

/// Returns `namespace/name`, as used in messages and in `spec.confirmDataLoss`.
pub fn qualified(namespace: &str, name: &str) -> String {
    bounded(&format!("{namespace}/{name}"), QUALIFIED_NAME_MAX)
}

/// The metadata of an object, or a reference to one.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    /// The name of the object.
    pub name: String,
    /// The namespace of the object.
    pub namespace: String,
    deletion_timestamp: Option<String>,
}

/// A Replica of Longhorn.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Replica {
    metadata: Metadata,
    pub(super) spec: ReplicaSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ReplicaSpec {
    pub volume_name: String,
    #[serde(rename = "nodeID")]
    pub node: String,
    pub disk_path: String,
    #[serde(rename = "diskID")]
    disk: String,
    healthy_at: String,
    failed_at: String,
}

impl Replica {
    /// Returns the name of the replica's Node, which is empty until the replica is scheduled.
    pub fn node(&self) -> &str {
        &self.spec.node
    }

    fn is_alive(&self) -> bool {
        self.spec.failed_at.is_empty() && self.metadata.deletion_timestamp.is_none()
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_alive() && !self.spec.healthy_at.is_empty()
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.is_alive() && self.spec.healthy_at.is_empty() && !self.spec.node.is_empty()
    }

    /// Whether the replica was once complete, even if it has failed since. When all replicas have
    /// failed, Longhorn salvages the volume from such a replica.
    pub(super) fn has_data(&self) -> bool {
        !self.spec.healthy_at.is_empty()
    }
}

/// A Volume of Longhorn.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LonghornVolume {
    pub(super) metadata: Metadata,
    spec: Placement,
    status: VolumeStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Placement {
    /// The size of the volume in bytes, as a decimal number.
    size: String,
    data_locality: String,
    data_engine: String,
    node_selector: Option<Vec<String>>,
    disk_selector: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VolumeStatus {
    state: String,
    #[serde(rename = "currentNodeID")]
    node: String,
    actual_size: i64,
    kubernetes_status: ClaimStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimStatus {
    namespace: String,
    pvc_name: String,
}

impl LonghornVolume {
    /// Returns the volume's PVC as `namespace/name`. A volume without a PVC returns its own name.
    pub(super) fn claim(&self) -> String {
        let claim = &self.status.kubernetes_status;
        if claim.pvc_name.is_empty() {
            qualified(&self.metadata.namespace, &self.metadata.name)
        } else {
            qualified(&claim.namespace, &claim.pvc_name)
        }
    }

    /// Whether the volume is attached to a Node other than `nodes`.
    pub(super) fn is_attached_outside(&self, nodes: &[String]) -> bool {
        !self.status.node.is_empty() && !nodes.contains(&self.status.node)
    }

    /// Whether Longhorn moves a replica to the Node of the Pod that uses the volume.
    pub(super) fn follows_its_pod(&self) -> bool {
        self.spec.data_locality == "best-effort" && self.status.state != "detached"
    }

    /// Whether a disk has room for a replica of this volume. Like Longhorn's scheduler, this checks
    /// the minimum of free space and the limit on over-provisioning.
    fn has_room(&self, disk: &NodeSpec, status: &NodeStatus, settings: &[Setting]) -> bool {
        let percent_setting = |name: &str, default: i128| {
            settings
                .iter()
                .find(|setting| setting.metadata.name == name)
                .and_then(|setting| setting.value.parse::<u32>().ok())
                .map_or(default, i128::from)
        };
        let maximum = i128::from(status.storage_maximum);
        let free_after_copy =
            i128::from(status.storage_available) - i128::from(self.status.actual_size);
        let size = self.spec.size.parse::<u64>().unwrap_or_default();
        let scheduled_after_copy = i128::from(size) + i128::from(status.storage_scheduled);
        let usable = maximum - i128::from(disk.storage_reserved);
        // 25 and 100 apply if the cluster has no valid Setting of that name.
        free_after_copy * 100
            > maximum * percent_setting("storage-minimal-available-percentage", 25)
            && scheduled_after_copy * 100
                <= usable * percent_setting("storage-over-provisioning-percentage", 100)
    }

    /// Whether Longhorn could build a replica of this volume on `node`.
    pub(super) fn fits(&self, node: &LonghornNode, settings: &[Setting]) -> bool {
        let has_tags = |wanted: &Option<Vec<String>>, own: &Option<Vec<String>>| {
            wanted
                .iter()
                .flatten()
                .all(|tag| own.iter().flatten().any(|own_tag| own_tag == tag))
        };
        let mut disks = node.spec.disks.iter().flatten();
        let has_disk = disks.any(|(name, disk)| {
            let status = node
                .status
                .disk_status
                .as_ref()
                .and_then(|statuses| statuses.get(name));
            let has_room = status.is_some_and(|status| {
                is_true(status.conditions.as_deref(), "Schedulable")
                    && self.has_room(disk, status, settings)
            });
            // The data engine v2 needs a block device, and v1 needs a file system.
            let has_type = (disk.disk_type == "block") == (self.spec.data_engine == "v2");
            disk.allow_scheduling
                && has_type
                && has_room
                && has_tags(&self.spec.disk_selector, &disk.tags)
        });
        let conditions = node.status.conditions.as_deref();
        self.spec.data_locality != "strict-local"
            && node.spec.allow_scheduling
            && is_true(conditions, "Ready")
            && is_true(conditions, "Schedulable")
            && has_tags(&self.spec.node_selector, &node.spec.tags)
            && has_disk
    }
}

/// A Node of Longhorn. It has the name of its Kubernetes Node.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LonghornNode {
    /// The name and the namespace of the node.
    pub metadata: Metadata,
    spec: NodeSpec,
    status: NodeStatus,
}

impl LonghornNode {
    /// Whether Longhorn may schedule replicas on this node.
    pub(crate) fn allows_scheduling(&self) -> bool {
        self.spec.allow_scheduling
    }

    /// Whether the replica is on this node, and the node is ready. Longhorn cannot move a replica
    /// away from a node that is down.
    pub(super) fn can_evict(&self, replica: &Replica) -> bool {
        self.metadata.name == replica.spec.node
            && is_true(self.status.conditions.as_deref(), "Ready")
    }

    /// Whether this node is ready, and still has the disk on which the replica was built. The disk
    /// is identified by its UUID, and must be ready, too.
    pub(super) fn has_disk_of(&self, replica: &Replica) -> bool {
        let is_ready = |disk: &NodeStatus| is_true(disk.conditions.as_deref(), "Ready");
        let mut disks = self.status.disk_status.iter().flatten();
        self.can_evict(replica)
            && disks.any(|(_, disk)| disk.disk_uuid == replica.spec.disk && is_ready(disk))
    }
}

/// A Setting of Longhorn.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Setting {
    pub(super) metadata: Metadata,
    pub(super) value: String,
}

/// The spec of a Longhorn node, or of one of its disks.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NodeSpec {
    allow_scheduling: bool,
    storage_reserved: i64,
    disk_type: String,
    tags: Option<Vec<String>>,
    disks: Option<BTreeMap<String, NodeSpec>>,
}

/// The status of a Longhorn node, or of one of its disks.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NodeStatus {
    conditions: Option<Vec<Condition>>,
    #[serde(rename = "diskUUID")]
    disk_uuid: String,
    storage_available: i64,
    storage_maximum: i64,
    storage_scheduled: i64,
    disk_status: Option<BTreeMap<String, NodeStatus>>,
}

/// The Deployment of a monitor or an OSD of Rook.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct CephDaemon {
    pub(super) metadata: Metadata,
    spec: Pod,
    status: DaemonStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DaemonStatus {
    ready_replicas: u32,
}

/// Any level of the path `spec.template.spec` in a Deployment. Only the last level has a node
/// selector.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Pod {
    template: Option<Box<Pod>>,
    spec: Option<Box<Pod>>,
    node_selector: BTreeMap<String, String>,
}

impl CephDaemon {
    /// The label selector for the Deployments of Rook's monitors and OSDs.
    pub const LABELS: &str = "app in (rook-ceph-mon,rook-ceph-osd)";

    pub(super) fn name(&self) -> String {
        qualified(&self.metadata.namespace, &self.metadata.name)
    }

    /// Whether the daemon has a ready Pod. A ready Node is not enough: after its Node was wiped and
    /// has joined again, a monitor has no data and never becomes ready.
    pub(super) fn is_ready(&self) -> bool {
        self.status.ready_replicas > 0
    }

    pub(super) fn is_monitor(&self) -> bool {
        self.metadata.name.starts_with("rook-ceph-mon")
    }

    /// Returns the host name of the Node to which the daemon is pinned. A daemon that keeps its
    /// data in a PVC is not pinned.
    pub(super) fn node(&self) -> Option<&str> {
        let pod = self.spec.template.as_ref()?.spec.as_ref()?;
        pod.node_selector
            .get("kubernetes.io/hostname")
            .map(String::as_str)
    }
}
