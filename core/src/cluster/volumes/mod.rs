//! Determines what a wipe does to the data of a cluster: its PVCs, Longhorn replicas and Ceph
//! daemons [name-lost-claims].
//!
//! A PVC (in the code, a claim) counts as safe only with evidence: its storage is outside the
//! machines, its disk is not wiped, or a ready Node has a copy.

mod claims;
pub mod guards;
mod impact;
pub mod objects;
#[cfg(test)]
mod tests;

pub(crate) use claims::Claim;
pub use claims::PersistentVolume;
pub(crate) use impact::{ALL, by_certainty, unconfirmed};
pub use impact::{Impact, UNKNOWN};

use super::nodes::KubernetesNode;
use crate::MachineExt as _;
use crate::talos::hosted;
use crate::talos::membership::node_of;
use ichor_crds::TalosMachine;
use objects::{CephDaemon, LonghornNode, LonghornVolume, Replica, Setting};
use std::collections::{BTreeMap, BTreeSet};

/// Where Talos mounts user volumes.
const USER_VOLUMES: &str = "/var/mnt/";

/// What an operation wipes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wipe {
    /// The Nodes whose partition EPHEMERAL is wiped.
    pub nodes: BTreeSet<String>,
    /// For each wiped Node whose machine was read, the volumes in `/var/mnt` that survive the wipe.
    /// On a Node without an entry, all volumes in `/var/mnt` count as kept.
    pub kept_mounts: BTreeMap<String, Vec<String>>,
    /// The disks of virtual machines that the wipe destroys.
    pub guest_disks: Vec<String>,
    /// What becomes of the machines.
    pub fate: Fate,
}

/// What becomes of wiped machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fate {
    /// The machines may join the cluster again, with their other disks.
    #[default]
    Reset,
    /// The machines leave the cluster with all their disks.
    Removed,
    /// No data can be moved away first, because the machines are already gone or etcd is restored.
    Abrupt,
}

impl Wipe {
    /// Describes the wipe of one Node.
    pub fn of(node: &str, fate: Fate) -> Self {
        Self {
            nodes: [node.to_owned()].into(),
            fate,
            ..Self::default()
        }
    }

    /// Describes the wipe in a restore of etcd, which covers the approved control planes. A control
    /// plane whose etcd has its own partition keeps EPHEMERAL, and is left out.
    pub fn of_restore<'a>(machines: impl IntoIterator<Item = &'a TalosMachine>) -> Self {
        let is_wiped = |machine: &&TalosMachine| {
            let status = machine.status.as_ref();
            let is_spared = status.is_some_and(|status| status.has_etcd_partition == Some(true));
            machine.is_approved() && machine.is_control_plane() && !is_spared
        };
        let wiped: Vec<&TalosMachine> = machines.into_iter().filter(is_wiped).collect();
        let hosted = wiped.iter().filter_map(|machine| hosted::of(machine));
        Self {
            nodes: wiped
                .iter()
                .filter_map(|machine| node_of(machine))
                .collect(),
            guest_disks: hosted.flat_map(|it| it.lost_in_wipe.clone()).collect(),
            kept_mounts: BTreeMap::new(),
            fate: Fate::Abrupt,
        }
    }

    /// Adds a wiped Node, with the volumes in `/var/mnt` that its machine keeps.
    pub fn add(&mut self, node: String, kept_mounts: Vec<String>) {
        self.kept_mounts.insert(node.clone(), kept_mounts);
        self.nodes.insert(node);
    }

    /// Returns the full name of the wiped Node that `name` refers to. `name` may lack the domain,
    /// as the label `kubernetes.io/hostname` can.
    fn full_node_name(&self, name: &str) -> Option<&String> {
        self.nodes.iter().find(|node| {
            let rest = node.strip_prefix(name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
    }

    /// Whether a Node is wiped.
    pub fn has_node(&self, name: &str) -> bool {
        self.full_node_name(name).is_some()
    }

    /// Whether the data at a path of a Node is destroyed.
    fn destroys(&self, node: &str, path: &str) -> bool {
        let Some(node) = self.full_node_name(node) else {
            return false;
        };
        let is_kept = match path.strip_prefix(USER_VOLUMES) {
            Some(rest) => {
                let volume = rest.split('/').next();
                self.kept_mounts
                    .get(node)
                    .is_none_or(|kept| kept.iter().any(|name| volume == Some(name.as_str())))
            }
            // Outside `/var/mnt`, only a block device survives. It is named by its path in `/dev`,
            // or by its PCI address.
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
