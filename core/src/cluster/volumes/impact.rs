//! Works out which PVCs a wipe destroys, moves or leaves with fewer replicas.
//!
//! A claim is a PVC, named as `namespace/name`. A confirmation is the list in
//! `spec.confirmDataLoss`, with which a person accepts the loss of claims.

use super::claims::{Claim, DataLocation};
use super::objects::{CephDaemon, LonghornVolume, Replica};
use super::{Fate, Inventory, Wipe};
use crate::cluster::nodes::KubernetesNode;
use crate::common::text::listed;
use ichor_crds::Snapshot;
use std::collections::{BTreeSet, HashMap};

/// The entry that stands for all claims, in a confirmation or in a list of lost claims.
pub const ALL: &str = "*";
/// The entry that says that the claims cannot be listed. In a confirmation, it accepts the wipe
/// despite that.
pub const UNKNOWN: &str = "unknown";
/// Maximum number of claims in a spec or a status.
const CLAIMS_MAX: usize = 1024;

/// What a wipe does to the data of a cluster. Each list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// The claims that lose their last copy, or may lose it. If a Ceph cluster loses its quorum,
    /// its wiped monitors are listed here, too.
    pub lost: Vec<String>,
    /// The entries of `lost` for which Ichor cannot tell whether the data is really lost.
    pub uncertain: Vec<String>,
    /// The claims whose replicas are moved first.
    pub moved: Vec<String>,
    /// The claims that are left with fewer replicas.
    pub weakened: Vec<String>,
    /// The claims whose only data stays on the kept disks of a machine that leaves.
    pub stranded: Vec<String>,
    /// The Ceph monitors and OSDs on the wiped machines.
    pub ceph: Vec<String>,
    /// The CSI drivers that make claims uncertain, because Ichor does not know where they keep
    /// data.
    pub unknown_drivers: Vec<String>,
    /// The claims whose last Longhorn replica stays on a wiped machine. The `PodDisruptionBudget`
    /// of Longhorn's instance manager then allows no eviction.
    pub last_replicas: Vec<String>,
    /// Whether Longhorn is building a replica for one of the claims that are moved.
    pub is_rebuilding: bool,
    /// Whether any Longhorn replica is destroyed, or leaves the cluster with its machine.
    pub removes_replicas: bool,
}

impl Impact {
    /// Determines the impact of a wipe.
    pub fn of(wipe: &Wipe, inventory: &Inventory) -> Self {
        let mut impact = Self::default();
        let without_quorum = impact.add_ceph(wipe, inventory);
        let is_in_surviving_ceph = |id: &String| {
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
            let is_at_risk = match &claim.location {
                DataLocation::Path(path) => {
                    impact.add_directory(wipe, &inventory.kubernetes_nodes, claim, path);
                    continue;
                }
                // Without any replica, nothing shows where the data is. Volumes with replicas are
                // classified below.
                DataLocation::Longhorn(volume) => !replicas.contains_key(volume.as_str()),
                DataLocation::Ceph(id) if is_in_surviving_ceph(id) => false,
                // The ID is usually, but not always, the namespace of the Ceph cluster. So the
                // claim may belong to any Ceph cluster that loses its quorum.
                DataLocation::Ceph(_) => !without_quorum.is_empty(),
                DataLocation::Unknown(driver) => {
                    let may_be_on_wiped_node =
                        !wiped_holders(wipe, &inventory.kubernetes_nodes, claim).is_empty();
                    if may_be_on_wiped_node {
                        impact.unknown_drivers.extend(driver.clone());
                    }
                    may_be_on_wiped_node
                }
            };
            if is_at_risk {
                impact.uncertain.push(claim.name.clone());
            }
        }
        for volume in &inventory.volumes {
            let volume_replicas = replicas.get(volume.metadata.name.as_str());
            impact.add_longhorn(
                wipe,
                inventory,
                volume,
                volume_replicas.map_or(&[], Vec::as_slice),
            );
        }
        impact.lost.extend_from_slice(&impact.uncertain);
        impact.lost.extend_from_slice(&wipe.guest_disks);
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

    /// Classifies a claim whose data is at `path` on a Node.
    fn add_directory(&mut self, wipe: &Wipe, nodes: &[KubernetesNode], claim: &Claim, path: &str) {
        let wiped_holders = wiped_holders(wipe, nodes, claim);
        if wiped_holders.is_empty() {
            return;
        }
        let mut eligible_nodes = nodes.iter().filter(|node| claim.can_be_on(node)).peekable();
        let has_known_node =
            eligible_nodes.peek().is_some() || affinity_names_wiped_node(wipe, claim);
        let is_only_on_wiped_nodes =
            has_known_node && eligible_nodes.all(|node| wipe.has_node(node.name()));
        let destroyed = wiped_holders
            .iter()
            .filter(|node| wipe.destroys(node, path))
            .count();
        let list = match destroyed {
            0 if wipe.fate == Fate::Removed && is_only_on_wiped_nodes => &mut self.stranded,
            0 => return,
            count if count == wiped_holders.len() && is_only_on_wiped_nodes => &mut self.lost,
            _ => &mut self.uncertain,
        };
        list.push(claim.name.clone());
    }

    /// Classifies a Longhorn volume by what happens to its `replicas`.
    fn add_longhorn(
        &mut self,
        wipe: &Wipe,
        inventory: &Inventory,
        volume: &LonghornVolume,
        replicas: &[&Replica],
    ) {
        let is_destroyed =
            |replica: &Replica| wipe.destroys(replica.node(), &replica.spec.disk_path);
        let is_leaving = |replica: &Replica| {
            is_destroyed(replica) || (wipe.fate == Fate::Removed && wipe.has_node(replica.node()))
        };
        // A failed replica may be stale, and counts as a copy only if no replica is healthy.
        let is_faulted = !replicas.iter().any(|replica| replica.is_healthy());
        let (leaving, mut staying): (Vec<&Replica>, Vec<&Replica>) = replicas
            .iter()
            .copied()
            .filter(|replica| replica.is_healthy() || (is_faulted && replica.has_data()))
            .partition(|replica| is_leaving(replica));
        // The replica of a detached volume still looks healthy after its machine was wiped. So a
        // replica counts only if its disk still exists.
        staying.retain(|replica| inventory.nodes.iter().any(|node| node.has_disk_of(replica)));
        self.removes_replicas |= replicas.iter().any(|replica| is_leaving(replica));
        if leaving.is_empty() {
            return;
        }
        let has_target_node = inventory.nodes.iter().any(|node| {
            let name = &node.metadata.name;
            let is_free =
                !wipe.has_node(name) && staying.iter().all(|replica| replica.node() != name);
            is_free && volume.fits(node, &inventory.settings)
        });
        // A rebuild on another Node also shows that the replica can move. `has_target_node` may be
        // false meanwhile, because the new replica itself can make its disk count as full.
        let is_rebuilding = replicas
            .iter()
            .any(|replica| replica.is_rebuilding() && !wipe.has_node(replica.node()));
        let is_evictable =
            |replica: &&Replica| inventory.nodes.iter().any(|node| node.can_evict(replica));
        let can_move = wipe.fate != Fate::Abrupt && !is_faulted && leaving.iter().all(is_evictable);
        let moves = can_move && (has_target_node || is_rebuilding);
        if !moves && staying.is_empty() {
            self.last_replicas.push(volume.claim());
        }
        let list = if moves {
            self.is_rebuilding |= is_rebuilding;
            &mut self.moved
        } else if !staying.is_empty() {
            &mut self.weakened
        } else if leaving.iter().all(|replica| is_destroyed(replica)) {
            &mut self.lost
        } else {
            &mut self.stranded
        };
        list.push(volume.claim());
    }

    /// Records the Ceph daemons on wiped Nodes, and returns the namespaces of the Ceph clusters
    /// that lose their quorum of monitors.
    ///
    /// Monitors keep their data on EPHEMERAL, so a wipe destroys it. OSDs have their own disks, but
    /// Ceph cannot read them without a quorum of monitors.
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
            let keeps_quorum = survivors * 2 > monitors().count();
            if !daemon.is_monitor() || keeps_quorum {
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

    /// Returns the impact of a restore, from the newest snapshot that has `lostInRestore`.
    /// `snapshots` must be sorted newest first.
    pub fn from_snapshots(snapshots: &[Snapshot]) -> Option<Self> {
        let recorded_losses = snapshots
            .iter()
            .find_map(|snapshot| snapshot.lost_in_restore.as_ref())?;
        // Skips entries that name no claim, such as "and 3 more".
        let claims = recorded_losses.iter().filter(|entry| entry.contains('/'));
        // `lostInRestore` does not say which losses are certain.
        Some(Self {
            lost: claims.clone().cloned().collect(),
            uncertain: claims.cloned().collect(),
            ..Self::default()
        })
    }

    /// Returns the lost claims for a spec or a status. A list that is too long becomes [`ALL`].
    pub fn confirmation(&self) -> Vec<String> {
        if self.lost.len() > CLAIMS_MAX {
            return vec![ALL.to_owned()];
        }
        self.lost.clone()
    }

    /// Returns the part of [`Self::confirmation`] that is not certain.
    pub(crate) fn uncertain_losses(&self) -> Vec<String> {
        if self.lost.len() > CLAIMS_MAX && !self.uncertain.is_empty() {
            return vec![ALL.to_owned()];
        }
        self.uncertain.clone()
    }

    /// Returns the lost claims for `lostInRestore` of a snapshot, which must stay small. A long
    /// list is cut, and ends with an entry such as "and 3 more".
    pub fn lost_for_snapshot(&self) -> Vec<String> {
        const NAMES_MAX: usize = 100;
        const BYTES_MAX: usize = 6 << 10;
        let mut bytes = 0;
        let mut names = Vec::new();
        for name in self.lost.iter().take(NAMES_MAX) {
            bytes += name.len();
            if bytes > BYTES_MAX {
                break;
            }
            names.push(name.clone());
        }
        let rest = self.lost.len() - names.len();
        if rest > 0 {
            names.push(format!("and {rest} more"));
        }
        names
    }

    /// Returns one sentence for each effect of the wipe, except for the lost claims.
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
        notes
            .into_iter()
            .filter(|(names, _)| !names.is_empty())
            .map(|(names, text)| format!("{text}: {}", listed(names)))
            .collect()
    }
}

/// Returns the wiped Nodes that may hold the data of a claim. If a Node no longer exists, its
/// labels are unknown, so the affinity can be compared only with its name.
fn wiped_holders<'a>(wipe: &'a Wipe, nodes: &[KubernetesNode], claim: &Claim) -> Vec<&'a str> {
    // A deleted Node may have matched, unless the affinity clearly points elsewhere: it lists
    // other Nodes by name, or matches exactly one existing Node.
    let may_have_matched = || {
        let is_elsewhere = claim.affinity.as_ref().is_some_and(|selector| {
            selector.selects_only_by_name()
                || nodes.iter().filter(|node| selector.matches(node)).count() == 1
        });
        affinity_names_wiped_node(wipe, claim) || !is_elsewhere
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
fn affinity_names_wiped_node(wipe: &Wipe, claim: &Claim) -> bool {
    let selector = claim.affinity.as_ref();
    selector.is_some_and(|selector| selector.lists_value(|name| wipe.has_node(name)))
}

/// Splits the `lost` claims into those that are certainly lost and those that may be lost, in this
/// order.
pub fn by_certainty(lost: &[String], uncertain: &[String]) -> (Vec<String>, Vec<String>) {
    let uncertain: BTreeSet<_> = uncertain.iter().collect();
    let is_certain =
        |claim: &String| !uncertain.contains(claim) && !uncertain.contains(&ALL.to_owned());
    lost.iter().cloned().partition(is_certain)
}

/// Returns the claims that are lost, but not confirmed.
pub fn unconfirmed(lost: &[String], confirmed: &[String]) -> Vec<String> {
    let is_confirmed =
        |claim: &String| confirmed.iter().any(|entry| entry == ALL || entry == claim);
    lost.iter()
        .filter(|claim| !is_confirmed(claim))
        .cloned()
        .collect()
}
