//! Determines what a wipe does to the data of a cluster: claims, replicas of Longhorn, and daemons of Ceph [name-lost-claims].
//!
//! A claim is safe only on evidence: storage outside the machines, a disk that is not wiped, or a copy on a ready Node.

mod claims;
pub mod guards;
mod impact;
pub mod objects;
#[cfg(test)]
mod tests;

pub use claims::{Claim, PersistentVolume};
pub use impact::{ALL, Impact, UNKNOWN, by_certainty, unconfirmed};

use super::nodes::KubernetesNode;
use crate::talos::membership::node_of;
use ichor_crds::{MachineRole, TalosMachine};
use objects::{CephDaemon, LonghornNode, LonghornVolume, Replica, Setting};
use std::collections::{BTreeMap, BTreeSet};

/// Where Talos mounts user volumes.
const USER_VOLUMES: &str = "/var/mnt/";

/// What an operation wipes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wipe {
    /// The Nodes whose EPHEMERAL is wiped.
    pub nodes: BTreeSet<String>,
    /// For each of them that was asked, the volumes in `/var/mnt` that are kept. For the others, all there count as kept.
    pub kept_mounts: BTreeMap<String, Vec<String>>,
    /// What becomes of the machines.
    pub fate: Fate,
}

/// What becomes of wiped machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fate {
    /// They may join again, with their other disks.
    #[default]
    Reset,
    /// They leave the cluster with all their disks.
    Removed,
    /// Nothing is moved before: they are gone, or etcd is restored.
    Abrupt,
}

impl Wipe {
    /// Describes the wipe of one Node.
    pub fn of(node: &str, fate: Fate) -> Self {
        Self {
            nodes: [node.to_owned()].into(),
            kept_mounts: BTreeMap::new(),
            fate,
        }
    }

    /// Describes a restore. It spares a control plane whose etcd has its own partition.
    pub fn of_restore<'a>(machines: impl IntoIterator<Item = &'a TalosMachine>) -> Self {
        let is_wiped = |it: &&TalosMachine| {
            let is_spared = it
                .status
                .as_ref()
                .is_some_and(|it| it.has_etcd_partition == Some(true));
            it.is_approved() && it.spec.role == Some(MachineRole::ControlPlane) && !is_spared
        };
        Self {
            nodes: machines
                .into_iter()
                .filter(is_wiped)
                .filter_map(node_of)
                .collect(),
            kept_mounts: BTreeMap::new(),
            fate: Fate::Abrupt,
        }
    }

    /// Adds a Node whose machine has said which of its volumes in `/var/mnt` are kept.
    pub fn add(&mut self, node: String, kept_mounts: Vec<String>) {
        self.kept_mounts.insert(node.clone(), kept_mounts);
        self.nodes.insert(node);
    }

    /// Finds a Node that is wiped. Its label `kubernetes.io/hostname` may lack the domain of its name.
    fn node(&self, name: &str) -> Option<&String> {
        self.nodes.iter().find(|it| {
            let rest = it.strip_prefix(name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
    }

    /// Whether a Node is wiped.
    pub fn has_node(&self, name: &str) -> bool {
        self.node(name).is_some()
    }

    /// Whether the data at a path of a Node is destroyed.
    fn destroys(&self, node: &str, path: &str) -> bool {
        let Some(node) = self.node(node) else {
            return false;
        };
        let is_kept = match path.strip_prefix(USER_VOLUMES) {
            Some(rest) => {
                let has_it = |it: &String| rest.split('/').next() == Some(it);
                let kept = self.kept_mounts.get(node);
                kept.is_none_or(|all| all.iter().any(has_it))
            }
            // A block device, or the PCI address of one.
            None => path.starts_with("/dev/") || (!path.is_empty() && !path.starts_with('/')),
        };
        !is_kept
    }
}

/// The objects of a cluster that say where data is.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The claims whose data may be on machines.
    pub claims: Vec<Claim>,
    /// The Nodes of Kubernetes.
    pub kubernetes_nodes: Vec<KubernetesNode>,
    /// The healthy and unfinished replicas of Longhorn.
    pub replicas: Vec<Replica>,
    /// The volumes of Longhorn.
    pub volumes: Vec<LonghornVolume>,
    /// The nodes of Longhorn.
    pub nodes: Vec<LonghornNode>,
    /// The settings of Longhorn.
    pub settings: Vec<Setting>,
    /// The monitors and OSDs of Rook.
    pub ceph: Vec<CephDaemon>,
}
