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
    /// The last boot on which Talos has opened it. `None` while it is blank.
    pub opened_on: Option<String>,
}

/// The number of the first partition that is not one of Talos's own.
const FIRST_ON_SYSTEM_DISK: u32 = 11;

impl State {
    /// Whether a declared volume with a TPM key has not opened on this boot.
    pub(super) fn has_unopened_tpm_volume(&self) -> bool {
        let mut volumes = self.config.iter().flat_map(|config| &config.volumes);
        volumes.any(|volume| volume.has_tpm_key && !self.has_opened(&volume.id))
    }

    /// Whether the volume with this ID has opened on this boot.
    pub fn has_opened(&self, id: &str) -> bool {
        let mut partitions = self.user_partitions.iter();
        partitions.any(|known| known.label == id && known.opened_on.as_ref() == Some(&self.boot_id))
    }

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
                    opened_on: None,
                });
            }
            let may_open = !volume.has_tpm_key || (self.can_use_tpm && !self.is_tpm_locked);
            let located = partitions
                .iter_mut()
                .find(|known| known.label == volume.id && known.located_on == self.boot_id);
            if let Some(partition) = located.filter(|_| may_open) {
                partition.opened_on = Some(self.boot_id.clone());
            }
        }
    }
}
