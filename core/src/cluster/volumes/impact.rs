//! Compares the places of data with what is wiped.

use super::claims::{Claim, Place};
use super::objects::{CephDaemon, LonghornVolume, Replica};
use super::{Fate, Inventory, Wipe};
use crate::cluster::nodes::KubernetesNode;
use crate::common::text::listed;
use ichor_crds::Snapshot;
use std::collections::{BTreeSet, HashMap};

/// Confirms, or stands for, all claims.
pub const ALL: &str = "*";
/// Confirms, or says, that the claims cannot be listed.
pub const UNKNOWN: &str = "unknown";
/// Maximum number of claims in a spec or a status.
const CLAIMS_MAX: usize = 1024;

/// What a wipe does to the data of a cluster. Each list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// The claims that lose their last copy, or may. If a Ceph cluster loses its quorum, its monitors count as such.
    pub lost: Vec<String>,
    /// Those of them of which Ichor does not know it.
    pub uncertain: Vec<String>,
    /// The claims whose replicas are moved first.
    pub moved: Vec<String>,
    /// The claims that are left with fewer replicas.
    pub weakened: Vec<String>,
    /// The claims whose only data stays on the kept disks of a machine that leaves.
    pub stranded: Vec<String>,
    /// The monitors and OSDs on the machines.
    pub ceph: Vec<String>,
    /// The CSI drivers of the uncertain claims whose place Ichor does not know.
    pub unknown_drivers: Vec<String>,
    /// The claims whose last replica stays on the machine, so that Longhorn keeps the budget of its instance manager closed.
    pub last_replicas: Vec<String>,
    /// Whether Longhorn is building a replica for one of the claims that are moved.
    pub is_rebuilding: bool,
    /// Whether Longhorn has a replica on what is wiped.
    pub has_replicas: bool,
}

impl Impact {
    /// Determines the impact of a wipe.
    pub fn of(wipe: &Wipe, inventory: &Inventory) -> Self {
        let mut impact = Self::default();
        let without_quorum = impact.add_ceph(wipe, inventory);
        let is_in_other_ceph = |id: &String| {
            let mut daemons = inventory.ceph.iter();
            !without_quorum.contains(id) && daemons.any(|daemon| daemon.metadata.namespace == *id)
        };
        let mut replicas: HashMap<&str, Vec<&Replica>> = HashMap::new();
        for replica in &inventory.replicas {
            replicas
                .entry(&replica.spec.volume_name)
                .or_default()
                .push(replica);
        }
        for claim in &inventory.claims {
            let is_at_risk = match &claim.place {
                Place::Path(path) => {
                    impact.add_directory(wipe, &inventory.kubernetes_nodes, claim, path);
                    continue;
                }
                Place::Longhorn(volume) => !replicas.contains_key(volume.as_str()),
                Place::Ceph(id) => !without_quorum.is_empty() && !is_in_other_ceph(id),
                Place::Unknown(driver) => {
                    let may_be_there =
                        !holders(wipe, &inventory.kubernetes_nodes, claim).is_empty();
                    let driver = driver.clone().filter(|_| may_be_there);
                    impact.unknown_drivers.extend(driver);
                    may_be_there
                }
            };
            impact
                .uncertain
                .extend(is_at_risk.then(|| claim.name.clone()));
        }
        for volume in &inventory.volumes {
            let own = replicas.get(volume.metadata.name.as_str());
            impact.add_longhorn(wipe, inventory, volume, own.map_or(&[], Vec::as_slice));
        }
        impact.lost.extend_from_slice(&impact.uncertain);
        for list in [
            &mut impact.lost,
            &mut impact.uncertain,
            &mut impact.moved,
            &mut impact.weakened,
            &mut impact.stranded,
            &mut impact.ceph,
            &mut impact.unknown_drivers,
            &mut impact.last_replicas,
        ] {
            list.sort_unstable();
            list.dedup();
        }
        impact
    }

    fn add_directory(&mut self, wipe: &Wipe, nodes: &[KubernetesNode], claim: &Claim, path: &str) {
        let holders = holders(wipe, nodes, claim);
        if holders.is_empty() {
            return;
        }
        let mut users = nodes.iter().filter(|node| claim.can_be_on(node)).peekable();
        let is_placed = users.peek().is_some() || is_listed(wipe, claim);
        let is_only_there = is_placed && users.all(|node| wipe.has_node(node.name()));
        let destroyed = holders
            .iter()
            .filter(|node| wipe.destroys(node, path))
            .count();
        let list = match destroyed {
            0 if wipe.fate == Fate::Removed && is_only_there => &mut self.stranded,
            0 => return,
            all if all == holders.len() && is_only_there => &mut self.lost,
            _ => &mut self.uncertain,
        };
        list.push(claim.name.clone());
    }

    fn add_longhorn(
        &mut self,
        wipe: &Wipe,
        inventory: &Inventory,
        volume: &LonghornVolume,
        replicas: &[&Replica],
    ) {
        let is_destroyed = |it: &Replica| wipe.destroys(it.node(), &it.spec.disk_path);
        let is_leaving = |it: &Replica| {
            is_destroyed(it) || (wipe.fate == Fate::Removed && wipe.has_node(it.node()))
        };
        // A failed replica may be stale, so it counts only if the volume has no other one.
        let is_faulted = !replicas.iter().any(|it| it.is_healthy());
        let copies = replicas
            .iter()
            .copied()
            .filter(|it| it.is_healthy() || (is_faulted && it.has_data()));
        let (leaving, mut staying): (Vec<&Replica>, Vec<&Replica>) =
            copies.partition(|it| is_leaving(it));
        // The replica of a detached volume still looks healthy after its machine was wiped.
        staying.retain(|replica| inventory.nodes.iter().any(|it| it.has_disk_of(replica)));
        self.has_replicas |= replicas.iter().any(|it| is_leaving(it));
        if leaving.is_empty() {
            return;
        }
        let has_place = inventory.nodes.iter().any(|node| {
            let name = &node.metadata.name;
            let is_free = !wipe.has_node(name) && staying.iter().all(|it| it.node() != name);
            is_free && volume.fits(node, &inventory.settings)
        });
        // Longhorn may count a disk as full because of the very replica that it builds there.
        let is_rebuilding = replicas
            .iter()
            .any(|it| it.is_rebuilding() && !wipe.has_node(it.node()));
        let is_evictable =
            |replica: &&Replica| inventory.nodes.iter().any(|node| node.can_evict(replica));
        let can_move = wipe.fate != Fate::Abrupt && !is_faulted && leaving.iter().all(is_evictable);
        let moves = can_move && (has_place || is_rebuilding);
        if !moves && staying.is_empty() {
            self.last_replicas.push(volume.claim());
        }
        let list = if moves {
            self.is_rebuilding |= is_rebuilding;
            &mut self.moved
        } else if !staying.is_empty() {
            &mut self.weakened
        } else if leaving.iter().all(|it| is_destroyed(it)) {
            &mut self.lost
        } else {
            &mut self.stranded
        };
        list.push(volume.claim());
    }

    /// Monitors keep their data on EPHEMERAL, and OSDs on disks of their own. Without a quorum of monitors, Ceph cannot read its OSDs. Returns the
    /// namespaces of the Cephs that lose it.
    fn add_ceph(&mut self, wipe: &Wipe, inventory: &Inventory) -> BTreeSet<String> {
        let is_wiped = |daemon: &CephDaemon| daemon.node().is_some_and(|node| wipe.has_node(node));
        let is_ready = |name: &str| {
            let mut nodes = inventory.kubernetes_nodes.iter();
            nodes.any(|node| node.is_called(name) && node.is_ready())
        };
        let survives = |monitor: &&CephDaemon| {
            !is_wiped(monitor) && monitor.is_ready() && monitor.node().is_none_or(is_ready)
        };
        let mut without_quorum = BTreeSet::new();
        for daemon in inventory.ceph.iter().filter(|daemon| is_wiped(daemon)) {
            self.ceph.push(daemon.name());
            let namespace = &daemon.metadata.namespace;
            let is_peer =
                |other: &&CephDaemon| other.is_monitor() && other.metadata.namespace == *namespace;
            let monitors = || inventory.ceph.iter().filter(is_peer);
            let survivors = monitors().filter(survives).count();
            if !daemon.is_monitor() || survivors * 2 > monitors().count() {
                continue;
            }
            without_quorum.insert(namespace.clone());
            let list = if monitors().all(is_wiped) {
                &mut self.lost
            } else {
                &mut self.uncertain
            };
            list.push(daemon.name());
        }
        without_quorum
    }

    /// Returns the impact of a restore as the newest of these snapshots has recorded it.
    pub fn as_recorded(snapshots: &[Snapshot]) -> Option<Self> {
        let record = snapshots
            .iter()
            .find_map(|it| it.lost_in_restore.as_ref())?;
        let claims = record.iter().filter(|it| it.contains('/'));
        // The record does not say which losses are certain.
        Some(Self {
            lost: claims.clone().cloned().collect(),
            uncertain: claims.cloned().collect(),
            ..Self::default()
        })
    }

    /// Returns the lost claims for a spec or a status.
    pub fn confirmation(&self) -> Vec<String> {
        if self.lost.len() > CLAIMS_MAX {
            return vec![ALL.to_owned()];
        }
        self.lost.clone()
    }

    /// Returns the part of [`Self::confirmation`] that is not certain.
    pub fn doubts(&self) -> Vec<String> {
        if self.lost.len() > CLAIMS_MAX && !self.uncertain.is_empty() {
            return vec![ALL.to_owned()];
        }
        self.uncertain.clone()
    }

    /// Returns the lost claims for the record of a snapshot, which must stay small. The last entry may count the rest.
    pub fn for_record(&self) -> Vec<String> {
        const BYTES_MAX: usize = 6 << 10;
        let mut bytes = 0;
        let fits = |name: &&String| {
            bytes += name.len();
            bytes <= BYTES_MAX
        };
        let mut names: Vec<_> = self
            .lost
            .iter()
            .take(100)
            .take_while(fits)
            .cloned()
            .collect();
        let rest = self.lost.len() - names.len();
        names.extend((rest > 0).then(|| format!("and {rest} more")));
        names
    }

    /// Describes all but the lost claims, one sentence for each kind.
    pub fn notes(&self) -> Vec<String> {
        let notes = [
            (
                &self.moved,
                "Longhorn first moves the replicas of these PVCs, which may take hours",
            ),
            (
                &self.weakened,
                "these PVCs are left with fewer replicas, until Longhorn can rebuild them",
            ),
            (
                &self.stranded,
                "the data of these PVCs stays on disks that are not wiped, but leaves the cluster with the machine",
            ),
            (
                &self.ceph,
                "these daemons of Ceph are on the machines. Monitors lose their data, and the OSDs of a removed machine are yours to purge",
            ),
            (
                &self.last_replicas,
                "a drain does not wait for Longhorn's instance manager, whose PodDisruptionBudget allows no eviction for the last replica of these PVCs",
            ),
            (
                &self.unknown_drivers,
                "Ichor cannot tell where these CSI drivers keep their data. If that is not on the machines, add them to \
                 spec.externalStorageDrivers of the TalosCluster",
            ),
        ];
        let notes = notes.into_iter().filter(|(names, _)| !names.is_empty());
        notes
            .map(|(names, text)| format!("{text}: {}", listed(names)))
            .collect()
    }
}

/// Returns the wiped Nodes that may have the data of a claim. Of one that no longer exists, only the name is known.
fn holders<'a>(wipe: &'a Wipe, nodes: &[KubernetesNode], claim: &Claim) -> Vec<&'a str> {
    let may_have_matched = || {
        let is_elsewhere = claim.affinity.as_ref().is_some_and(|selector| {
            selector.is_by_name() || nodes.iter().filter(|node| selector.matches(node)).count() == 1
        });
        is_listed(wipe, claim) || !is_elsewhere
    };
    let may_hold = |name: &&str| {
        let node = nodes.iter().find(|node| node.name() == *name);
        node.map_or_else(may_have_matched, |node| claim.can_be_on(node))
    };
    wipe.nodes
        .iter()
        .map(String::as_str)
        .filter(may_hold)
        .collect()
}

/// Whether the affinity of a claim has the name of a wiped Node.
fn is_listed(wipe: &Wipe, claim: &Claim) -> bool {
    let selector = claim.affinity.as_ref();
    selector.is_some_and(|selector| selector.lists(|name| wipe.has_node(name)))
}

/// Splits the claims that need a confirmation into those that are lost, and those that may be.
pub fn by_certainty(lost: &[String], uncertain: &[String]) -> (Vec<String>, Vec<String>) {
    let uncertain: BTreeSet<_> = uncertain.iter().collect();
    let is_certain =
        |claim: &String| !uncertain.contains(claim) && !uncertain.contains(&ALL.to_owned());
    lost.iter().cloned().partition(is_certain)
}

/// Returns the claims that are lost, but not confirmed.
pub fn unconfirmed(lost: &[String], confirmed: &[String]) -> Vec<String> {
    let is_open = |claim: &&String| !confirmed.iter().any(|it| it == ALL || it == *claim);
    lost.iter().filter(is_open).cloned().collect()
}
