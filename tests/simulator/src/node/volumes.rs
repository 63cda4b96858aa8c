//! Creates the partitions of the user volumes in a configuration. They outlive it, and a wipe of STATE and EPHEMERAL.

use std::time::Instant;

use super::State;
use super::state::uuid;

/// The partition of a user volume.
#[derive(Clone, Debug)]
pub struct UserPartition {
    /// Its label, such as `u-data`.
    pub label: String,
    /// Name of its disk.
    pub disk: String,
    /// Its number on that disk.
    pub index: u32,
    /// UUID of its file system.
    pub uuid: String,
    /// The time of its creation.
    pub created: Instant,
    /// The last boot on which Talos has found it.
    pub located_on: String,
}

/// The number of the first partition that is not one of Talos's own.
const FIRST_ON_SYSTEM_DISK: u32 = 11;

impl State {
    /// Creates the missing partitions for which a disk matches. Talos tries this again whenever the configuration or the disks change.
    pub(super) fn provision_volumes(&mut self) {
        let Some(config) = &self.config else {
            return;
        };
        for partition in &mut self.user_partitions {
            if self.disks.iter().any(|disk| disk.name == partition.disk) {
                partition.located_on.clone_from(&self.boot_id);
            }
        }
        for volume in &config.volumes {
            let partitions = &mut self.user_partitions;
            if let Some(disk) = volume.disk(&self.disks)
                && !partitions.iter().any(|known| known.label == volume.id)
            {
                let on_disk = partitions.iter().filter(|known| known.disk == disk.name);
                let first = if disk.system { FIRST_ON_SYSTEM_DISK } else { 1 };
                let index = on_disk.map(|known| known.index + 1).max().unwrap_or(first);
                partitions.push(UserPartition {
                    label: volume.id.clone(),
                    disk: disk.name.clone(),
                    index,
                    uuid: uuid(),
                    created: Instant::now(),
                    located_on: self.boot_id.clone(),
                });
            }
        }
    }
}
