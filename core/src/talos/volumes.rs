//! Finds the volumes of a machine that its configuration declares, but that do not work. Talos
//! reports the machine as ready even then.

use crate::common::text::{field, listed};
use crate::config::volumes::KINDS;

/// Maximum length of the name of a volume in a message.
pub(super) const NAME_MAX: usize = 64;

/// What Talos reports about one volume, which may be a system volume.
#[derive(Clone, Copy, Debug, Default)]
pub struct VolumeStatus<'a> {
    /// The volume's ID, such as `u-data`.
    pub id: &'a str,
    /// The volume's phase, such as `ready`.
    pub phase: &'a str,
    /// Why the volume has failed, in Ichor's own words.
    pub failure: Option<&'static str>,
    /// The volume's disk, such as `/dev/sdb`. It is empty for directories and external volumes.
    pub disk: &'a str,
    /// Whether Talos has found no device for the volume, or one without any content.
    pub is_blank: bool,
    /// Whether one of the volume's keys is in the TPM.
    pub has_tpm_key: bool,
    /// Whether the volume has failed only because the TPM is locked.
    pub awaits_tpm: bool,
}

/// What was read about the declared volumes of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Volumes {
    /// The volumes cannot be read.
    Unreadable,
    /// The volumes were read. Holds the volumes that do not work.
    Read(Vec<Unready>),
}

/// A declared volume that does not work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unready {
    /// The volume's ID, such as `u-data`.
    pub id: String,
    /// The volume's name in the configuration.
    pub name: String,
    /// Why the volume does not work.
    pub problem: Problem,
    /// Whether Talos has yet to create the volume, as far as the disks show.
    pub is_uncreated: bool,
    /// Whether one of the volume's keys is in the TPM.
    pub has_tpm_key: bool,
}

/// Why a volume does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// Talos is still creating, opening or closing the volume.
    Pending,
    /// Talos reports an error. Holds Ichor's own description, if Ichor recognizes the error.
    Failed(Option<&'static str>),
    /// The volume has come after Talos has locked the TPM. It opens at the next boot.
    AwaitsTpm,
    /// Talos does not find the volume, and cannot create it.
    Missing,
    /// The volume's disk has vanished since the boot. Talos still reports the volume as ready,
    /// because it never checks a ready volume again (`controllers/block/volume_manager.go`).
    DiskGone,
}

impl Volumes {
    /// Finds the declared volumes that do not work. `devices` has the names of the block devices
    /// that exist, such as `sdb`.
    pub fn of<'a>(
        statuses: impl IntoIterator<Item = VolumeStatus<'a>>,
        devices: &[String],
    ) -> Self {
        let unready = statuses.into_iter().filter_map(|status| {
            let name = KINDS
                .iter()
                .find_map(|(_, prefix)| status.id.strip_prefix(prefix))?;
            let problem = match status.phase {
                "ready" if is_disk_gone(status.disk, devices) => Problem::DiskGone,
                "ready" => return None,
                "failed" if status.awaits_tpm => Problem::AwaitsTpm,
                "failed" => Problem::Failed(status.failure),
                "missing" => Problem::Missing,
                _ => Problem::Pending,
            };
            Some(Unready {
                id: status.id.to_owned(),
                name: field(name, NAME_MAX)?,
                problem,
                is_uncreated: status.is_blank && problem != Problem::DiskGone,
                has_tpm_key: status.has_tpm_key,
            })
        });
        Self::Read(unready.collect())
    }

    /// Names the failed volumes for which a boot with [`Feature::TpmLock`] waits.
    ///
    /// [`Feature::TpmLock`]: crate::common::version::Feature::TpmLock
    pub fn boot_blocker(&self) -> Option<String> {
        let Self::Read(unready) = self else {
            return None;
        };
        let failed: Vec<String> = unready
            .iter()
            .filter(|volume| volume.stops_boot())
            .map(Unready::describe)
            .collect();
        (!failed.is_empty()).then(|| {
            format!(
                "Talos starts no Pods before each volume with a TPM key has opened, and {}. Correct or remove that volume, which needs no reboot",
                listed(&failed)
            )
        })
    }
}

/// Whether `disk` is missing from the block `devices`. A link such as `/dev/mapper/data` never
/// counts as gone, because the list has no links.
pub fn is_disk_gone(disk: &str, devices: &[String]) -> bool {
    disk.strip_prefix("/dev/")
        .is_some_and(|name| !name.contains('/') && !devices.iter().any(|device| device == name))
}

impl Unready {
    /// Whether it has failed with a TPM key, so that a boot may wait for it without an end.
    pub(crate) fn stops_boot(&self) -> bool {
        self.has_tpm_key && matches!(self.problem, Problem::Failed(_))
    }

    pub(crate) fn describe(&self) -> String {
        let name = &self.name;
        match self.problem {
            Problem::Pending => format!("volume {name} is not ready"),
            Problem::Failed(Some(why)) => format!("volume {name} has failed ({why})"),
            Problem::Failed(None) => format!("volume {name} has failed"),
            Problem::AwaitsTpm => format!("volume {name} needs a reboot for its TPM key"),
            Problem::Missing => format!("volume {name} is missing"),
            Problem::DiskGone => format!("the disk of volume {name} is gone"),
        }
    }
}
