//! Recognises what an operator guards with a budget that no drain opens.
//!
//! The sources are `canDeleteInstanceManagerPDB` in longhorn-manager, and `reconcilePodDisruptionBudget` in cloudnative-pg. Where the budget may
//! open in time, there is no guard, because such a cluster drains without a person.

use super::Inventory;
use super::objects::{Metadata, Replica};
use ichor_crds::is_object_name;
use serde::Deserialize;
use std::collections::HashMap;

/// The default of Longhorn's `node-drain-policy`.
const BLOCKS: &str = "block-if-contains-last-replica";
/// Blocks while the last replica runs. A drain stops the replica only if it evicts the Pod that uses the volume.
const ALLOWS_STOPPED: &str = "allow-if-replica-is-stopped";

/// What keeps a Node from being drained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guard {
    /// The name of the Node.
    pub node: String,
    /// What is guarded there.
    pub object: Guarded,
}

/// An object, with its namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guarded {
    /// The only instance of this Cluster of CloudNativePG.
    Database(String),
    /// The last replica of this claim of Longhorn.
    LastReplica(String),
}

/// A Cluster of CloudNativePG.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Database {
    /// Its name and namespace.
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
    /// Returns the Pod of its only instance. With more instances, the operator moves the primary away from a cordoned Node.
    pub fn only_pod(&self) -> Option<&str> {
        let names = [
            &self.metadata.namespace,
            &self.metadata.name,
            &self.status.current_primary,
        ];
        (self.spec.instances == 1 && names.into_iter().all(|name| is_object_name(name)))
            .then_some(&self.status.current_primary)
    }

    /// Returns the name of the budget of a database. The operator deletes it for `enablePDB: false`, and in its own maintenance window.
    pub fn budget(name: &str) -> String {
        format!("{name}-primary")
    }
}

/// Finds the volumes whose replicas are all on the Nodes of one batch. A failed replica elsewhere counts, because Longhorn rebuilds it after a
/// reboot. With the data locality `best-effort`, the replica follows its Pod.
pub fn last_replicas(inventory: &Inventory, batches: &[Vec<String>]) -> Vec<Guard> {
    let mut settings = inventory.settings.iter();
    let policy = settings
        .find(|setting| setting.metadata.name == "node-drain-policy")
        .map_or(BLOCKS, |setting| setting.value.as_str());
    // Each other policy allows the drain, or moves the replica.
    if !matches!(policy, BLOCKS | ALLOWS_STOPPED) {
        return Vec::new();
    }
    let mut placed: HashMap<&String, Vec<&Replica>> = HashMap::new();
    for replica in inventory
        .replicas
        .iter()
        .filter(|replica| !replica.node().is_empty())
    {
        placed
            .entry(&replica.spec.volume_name)
            .or_default()
            .push(replica);
    }
    let fixed = inventory
        .volumes
        .iter()
        .filter(|volume| !volume.follows_its_pod());
    let guards = fixed.filter_map(|volume| {
        let replicas = placed.get(&volume.metadata.name)?;
        let last = replicas.iter().find(|replica| replica.is_healthy())?;
        let is_blocked = |nodes: &Vec<String>| {
            let has_all = replicas
                .iter()
                .all(|replica| nodes.contains(&replica.spec.node));
            has_all && (policy == BLOCKS || volume.is_attached_outside(nodes))
        };
        batches.iter().any(is_blocked).then(|| Guard {
            node: last.node().to_owned(),
            object: Guarded::LastReplica(volume.claim()),
        })
    });
    guards.collect()
}
