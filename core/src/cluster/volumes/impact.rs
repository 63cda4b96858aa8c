//! Compares the places of data with what is wiped.

use super::objects::{CephDaemon, LonghornVolume, Replica};
use super::{Fate, Inventory, Wipe};
use crate::support::text::listed;
use ichor_crds::Snapshot;
use std::collections::HashMap;

/// Confirms, or stands for, all claims.
pub const ALL: &str = "*";
const GUESSED: &str =
    "Longhorn does not say where its replicas are, so all its claims count as lost";
/// Maximum number of claims in a spec or a status.
const CLAIMS_MAX: usize = 1024;

/// What a wipe does to the data of a cluster. Each list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// The claims that lose their last copy. If no monitor of a Ceph cluster is left, its monitors count as such.
    pub lost: Vec<String>,
    /// The claims whose replicas are moved first.
    pub moved: Vec<String>,
    /// The claims that are left with fewer replicas.
    pub weakened: Vec<String>,
    /// The claims whose only data stays on the kept disks of a machine that leaves.
    pub stranded: Vec<String>,
    /// The monitors and OSDs on the machines.
    pub ceph: Vec<String>,
    /// Whether Longhorn is building a replica for one of the claims that are moved.
    pub is_rebuilding: bool,
    /// Whether Longhorn has a replica on what is wiped.
    pub has_replicas: bool,
    /// Whether Longhorn has not said where its replicas are, so that all its claims count as lost.
    pub is_guessed: bool,
}

impl Impact {
    /// Determines the impact of a wipe.
    pub fn of(wipe: &Wipe, inventory: &Inventory) -> Self {
        let mut impact = Self {
            lost: inventory.unplaced.clone(),
            is_guessed: !inventory.unplaced.is_empty(),
            ..Self::default()
        };
        for volume in &inventory.local {
            if volume
                .nodes
                .iter()
                .all(|it| wipe.destroys(it, volume.path.as_deref()))
            {
                impact.lost.push(volume.claim.clone());
            } else if wipe.fate == Fate::Removed && volume.nodes.iter().all(|it| wipe.has_node(it))
            {
                impact.stranded.push(volume.claim.clone());
            }
        }
        let mut replicas: HashMap<&str, Vec<&Replica>> = HashMap::new();
        for replica in &inventory.replicas {
            replicas
                .entry(&replica.spec.volume_name)
                .or_default()
                .push(replica);
        }
        for volume in &inventory.volumes {
            let own = replicas.get(volume.metadata.name.as_str());
            impact.add_longhorn(wipe, inventory, volume, own.map_or(&[], Vec::as_slice));
        }
        impact.add_ceph(wipe, &inventory.ceph);
        for list in [
            &mut impact.lost,
            &mut impact.moved,
            &mut impact.weakened,
            &mut impact.stranded,
            &mut impact.ceph,
        ] {
            list.sort_unstable();
            list.dedup();
        }
        impact
    }

    fn add_longhorn(
        &mut self,
        wipe: &Wipe,
        inventory: &Inventory,
        volume: &LonghornVolume,
        replicas: &[&Replica],
    ) {
        let is_destroyed = |it: &Replica| wipe.destroys(it.node(), Some(&it.spec.disk_path));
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
        let list = if wipe.fate != Fate::Abrupt && !is_faulted && (has_place || is_rebuilding) {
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

    /// Monitors keep their data on EPHEMERAL, and OSDs on disks of their own. Without any monitor, Ceph cannot read its OSDs.
    fn add_ceph(&mut self, wipe: &Wipe, daemons: &[CephDaemon]) {
        let is_wiped = |it: &CephDaemon| it.node().is_some_and(|node| wipe.has_node(node));
        for daemon in daemons.iter().filter(|it| is_wiped(it)) {
            let mut peers = daemons
                .iter()
                .filter(|it| it.is_monitor() && it.metadata.namespace == daemon.metadata.namespace);
            if daemon.is_monitor() && peers.all(is_wiped) {
                self.lost.push(daemon.name());
            }
            self.ceph.push(daemon.name());
        }
    }

    /// Returns the impact of a restore as the newest of these snapshots has recorded it.
    pub fn as_recorded(snapshots: &[Snapshot]) -> Option<Self> {
        let record = snapshots
            .iter()
            .find_map(|it| it.lost_in_restore.as_ref())?;
        let claims = record.iter().filter(|it| it.contains('/'));
        Some(Self {
            lost: claims.cloned().collect(),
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
                "Longhorn first moves the replicas of these claims, which may take hours",
            ),
            (
                &self.weakened,
                "these claims are left with fewer replicas, until Longhorn can rebuild them",
            ),
            (
                &self.stranded,
                "the data of these claims stays on disks that are not wiped, but leaves the cluster with the machine",
            ),
            (
                &self.ceph,
                "these daemons of Ceph are on the machines. Monitors lose their data, and the OSDs of a removed machine are yours to purge",
            ),
        ];
        let notes = notes.into_iter().filter(|(names, _)| !names.is_empty());
        let notes = notes.map(|(names, text)| format!("{text}: {}", listed(names)));
        let guessed = self.is_guessed.then(|| GUESSED.to_owned());
        guessed.into_iter().chain(notes).collect()
    }
}

/// Returns the claims that are lost, but not confirmed.
pub fn unconfirmed(lost: &[String], confirmed: &[String]) -> Vec<String> {
    let is_open = |claim: &&String| !confirmed.iter().any(|it| it == ALL || it == *claim);
    lost.iter().filter(is_open).cloned().collect()
}
