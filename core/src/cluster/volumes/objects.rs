//! The few fields of Longhorn's and Rook's objects that say where data is. A cluster may have ten thousand of each.

use crate::cluster::nodes::{Condition, is_true};
use ichor_crds::text::bounded;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Returns the name of a namespaced object for people, and for `spec.confirmDataLoss`.
pub fn qualified(namespace: &str, name: &str) -> String {
    bounded(&format!("{namespace}/{name}"), 317)
}

/// The metadata of an object, or a reference to one.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    /// Its name.
    pub name: String,
    /// Its namespace.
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
    /// Returns the name of its Node; empty if it has none yet.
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

    /// Whether it has had all data. Longhorn salvages a volume from such a replica if all have failed.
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
    /// A number of bytes.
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
    /// Returns the name of its claim, or else its own.
    pub(super) fn claim(&self) -> String {
        match &self.status.kubernetes_status {
            claim if claim.pvc_name.is_empty() => {
                qualified(&self.metadata.namespace, &self.metadata.name)
            }
            claim => qualified(&claim.namespace, &claim.pvc_name),
        }
    }

    /// Whether it is attached to a Node that is not one of these.
    pub(super) fn is_attached_outside(&self, nodes: &[String]) -> bool {
        !self.status.node.is_empty() && !nodes.contains(&self.status.node)
    }

    pub(super) fn follows_its_pod(&self) -> bool {
        self.spec.data_locality == "best-effort" && self.status.state != "detached"
    }

    /// Whether a disk has room for a replica, by the two limits of Longhorn's scheduler.
    fn has_room(&self, (disk, status): (&NodeSpec, &NodeStatus), settings: &[Setting]) -> bool {
        let percent = |name: &str, default: i128| {
            let setting = settings.iter().find(|it| it.metadata.name == name);
            let value = setting.and_then(|it| it.value.parse::<u32>().ok());
            value.map_or(default, i128::from)
        };
        let maximum = i128::from(status.storage_maximum);
        let left = i128::from(status.storage_available) - i128::from(self.status.actual_size);
        let size = self.spec.size.parse::<u64>().unwrap_or_default();
        let promised = i128::from(size) + i128::from(status.storage_scheduled);
        let usable = maximum - i128::from(disk.storage_reserved);
        left * 100 > maximum * percent("storage-minimal-available-percentage", 25)
            && promised * 100 <= usable * percent("storage-over-provisioning-percentage", 100)
    }

    /// Whether Longhorn could build a replica on a node.
    pub(super) fn fits(&self, node: &LonghornNode, settings: &[Setting]) -> bool {
        let has_tags = |wanted: &Option<Vec<String>>, own: &Option<Vec<String>>| {
            wanted
                .iter()
                .flatten()
                .all(|tag| own.iter().flatten().any(|it| it == tag))
        };
        let mut disks = node.spec.disks.iter().flatten();
        let has_disk = disks.any(|(name, disk)| {
            let status = node.status.disk_status.as_ref().and_then(|it| it.get(name));
            let has_room = status.is_some_and(|it| {
                is_true(it.conditions.as_deref(), "Schedulable")
                    && self.has_room((disk, it), settings)
            });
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
    /// Its name and namespace.
    pub metadata: Metadata,
    spec: NodeSpec,
    status: NodeStatus,
}

impl LonghornNode {
    /// Whether Longhorn may put replicas on it.
    pub fn allows_scheduling(&self) -> bool {
        self.spec.allow_scheduling
    }

    /// Whether it is the ready node of a replica. Longhorn evicts nothing from one that is down.
    pub(super) fn can_evict(&self, replica: &Replica) -> bool {
        self.metadata.name == replica.spec.node
            && is_true(self.status.conditions.as_deref(), "Ready")
    }

    /// Whether it is ready, and so is the very disk on which a replica was built.
    pub(super) fn has_disk_of(&self, replica: &Replica) -> bool {
        let is_ready = |it: &NodeStatus| is_true(it.conditions.as_deref(), "Ready");
        let mut disks = self.status.disk_status.iter().flatten();
        self.can_evict(replica)
            && disks.any(|(_, it)| it.disk_uuid == replica.spec.disk && is_ready(it))
    }
}

/// A Setting of Longhorn.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Setting {
    pub(super) metadata: Metadata,
    pub(super) value: String,
}

/// The spec of a node or of one of its disks.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NodeSpec {
    allow_scheduling: bool,
    storage_reserved: i64,
    disk_type: String,
    tags: Option<Vec<String>>,
    disks: Option<BTreeMap<String, NodeSpec>>,
}

/// The status of a node or of one of its disks.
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

/// The spec of a Deployment, its template, or the spec of that.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Pod {
    template: Option<Box<Pod>>,
    spec: Option<Box<Pod>>,
    node_selector: BTreeMap<String, String>,
}

impl CephDaemon {
    /// The labels that select them.
    pub const LABELS: &str = "app in (rook-ceph-mon,rook-ceph-osd)";

    pub(super) fn name(&self) -> String {
        qualified(&self.metadata.namespace, &self.metadata.name)
    }

    /// A monitor whose Node was wiped and has joined again has no data, and never becomes ready.
    pub(super) fn is_ready(&self) -> bool {
        self.status.ready_replicas > 0
    }

    pub(super) fn is_monitor(&self) -> bool {
        self.metadata.name.starts_with("rook-ceph-mon")
    }

    /// Returns the Node to which it is bound. One that keeps its data in a claim has none.
    pub(super) fn node(&self) -> Option<&str> {
        let pod = self.spec.template.as_ref()?.spec.as_ref()?;
        pod.node_selector
            .get("kubernetes.io/hostname")
            .map(String::as_str)
    }
}
