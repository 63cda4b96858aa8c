//! Finds the Longhorn replicas and CloudNativePG databases whose `PodDisruptionBudget` would block
//! a drain forever.
//!
//! The rules follow `canDeleteInstanceManagerPDB` in longhorn-manager, and
//! `reconcilePodDisruptionBudget` in cloudnative-pg. A budget that may allow the eviction after a
//! while is not reported, because that drain finishes without manual action.

use super::Inventory;
use super::objects::{Metadata, Replica};
use ichor_crds::is_object_name;
use serde::Deserialize;
use std::collections::HashMap;

/// The default of Longhorn's `node-drain-policy`, which blocks the drain of a Node with the last
/// replica of a volume.
const BLOCK_LAST_REPLICA: &str = "block-if-contains-last-replica";
/// The `node-drain-policy` that blocks a drain only while the last replica runs. A drain stops the
/// replica only if it also evicts the Pod that uses the volume.
const ALLOW_STOPPED_REPLICA: &str = "allow-if-replica-is-stopped";

/// What keeps a Node from being drained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guard {
    /// The name of the Node.
    pub node: String,
    /// The object on that Node that a `PodDisruptionBudget` protects.
    pub object: Guarded,
}

/// The object that a budget protects. Each variant holds `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guarded {
    /// The only instance of this Cluster of CloudNativePG.
    Database(String),
    /// The last Longhorn replica of this PVC.
    LastReplica(String),
}

/// A Cluster of CloudNativePG.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Database {
    /// The name and the namespace of the Cluster.
    pub metadata: Metadata,
    spec: DatabaseSpec,
    status: DatabaseStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DatabaseSpec {
    instances: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DatabaseStatus {
    current_primary: String,
}

impl Database {
    /// Returns the name of the database's Pod, if the database has only one instance. With more
    /// instances, the operator moves the primary away from a cordoned Node, so the drain can
    /// finish.
    pub fn only_pod(&self) -> Option<&str> {
        let names = [
            &self.metadata.namespace,
            &self.metadata.name,
            &self.status.current_primary,
        ];
        (self.spec.instances == 1 && names.into_iter().all(|name| is_object_name(name)))
            .then_some(&self.status.current_primary)
    }

    /// Returns the name of a database's `PodDisruptionBudget`. The budget may not exist: the
    /// operator deletes it for `enablePDB: false`, and during the operator's own maintenance
    /// window.
    pub fn budget(name: &str) -> String {
        format!("{name}-primary")
    }
}

/// Finds the Longhorn volumes that would block a drain, because all their replicas are on one batch
/// of Nodes that are drained together.
///
/// A failed replica on another Node is enough for a volume not to block, because Longhorn rebuilds
/// that replica after a reboot. Attached volumes with the data locality `best-effort` are skipped,
/// because their replica follows the Pod.
pub fn last_replicas(inventory: &Inventory, batches: &[Vec<String>]) -> Vec<Guard> {
    let policy = inventory
        .settings
        .iter()
        .find(|setting| setting.metadata.name == "node-drain-policy")
        .map_or(BLOCK_LAST_REPLICA, |setting| setting.value.as_str());
    // Each other policy allows the drain, or moves the replica.
    if !matches!(policy, BLOCK_LAST_REPLICA | ALLOW_STOPPED_REPLICA) {
        return Vec::new();
    }
    let mut replicas_by_volume: HashMap<&String, Vec<&Replica>> = HashMap::new();
    for replica in &inventory.replicas {
        if !replica.node().is_empty() {
            replicas_by_volume
                .entry(&replica.spec.volume_name)
                .or_default()
                .push(replica);
        }
    }
    let stationary = inventory
        .volumes
        .iter()
        .filter(|volume| !volume.follows_its_pod());
    let guards = stationary.filter_map(|volume| {
        let replicas = replicas_by_volume.get(&volume.metadata.name)?;
        let healthy_replica = replicas.iter().find(|replica| replica.is_healthy())?;
        let is_blocked = |nodes: &Vec<String>| {
            let has_all = replicas
                .iter()
                .all(|replica| nodes.contains(&replica.spec.node));
            has_all && (policy == BLOCK_LAST_REPLICA || volume.is_attached_outside(nodes))
        };
        batches.iter().any(is_blocked).then(|| Guard {
            node: healthy_replica.node().to_owned(),
            object: Guarded::LastReplica(volume.claim()),
        })
    });
    guards.collect()
}
