//! Finds the volumes of a machine that its configuration declares, but that do not work. Talos
//! reports the machine as ready even then.

use crate::common::text::field;
use ichor_machineconfig::Config;

/// The kinds of documents that declare a volume, each with the prefix of its volume IDs in Talos
/// (`pkg/machinery/constants`).
const KINDS: [(&str, &str); 5] = [
    ("ExistingVolumeConfig", "e-"),
    ("ExternalVolumeConfig", "x-"),
    ("RawVolumeConfig", "r-"),
    ("SwapVolumeConfig", "s-"),
    ("UserVolumeConfig", "u-"),
];

/// Maximum length of the name of a volume in a message.
const NAME_MAX: usize = 64;

/// What Talos reports about one volume, which may be a system volume.
#[derive(Clone, Copy, Debug)]
pub struct VolumeStatus<'a> {
    /// The volume's ID, such as `u-data`.
    pub id: &'a str,
    /// The volume's phase, such as `ready`.
    pub phase: &'a str,
    /// Why the volume has failed, in Ichor's own words.
    pub failure: Option<&'static str>,
    /// The volume's disk, such as `/dev/sdb`. It is empty for directories and external volumes.
    pub disk: &'a str,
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
    /// The volume's name in the configuration.
    pub name: String,
    /// Why the volume does not work.
    pub problem: Problem,
}

/// Why a volume does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// Talos is still creating, opening or closing the volume.
    Pending,
    /// Talos reports an error. Holds Ichor's own description, if Ichor recognizes the error.
    Failed(Option<&'static str>),
    /// Talos does not find the volume, and cannot create it.
    Missing,
    /// The volume's disk has vanished since the boot. Talos still reports the volume as ready,
    /// because it never checks a ready volume again (`controllers/block/volume_manager.go`).
    DiskGone,
}

/// Whether a configuration declares any volume besides Talos's own.
pub fn declares_volumes(config: &Config) -> bool {
    config
        .documents()
        .iter()
        .any(|document| KINDS.iter().any(|(kind, _)| *kind == document.kind()))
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
                "failed" => Problem::Failed(status.failure),
                "missing" => Problem::Missing,
                _ => Problem::Pending,
            };
            Some(Unready {
                name: field(name, NAME_MAX)?,
                problem,
            })
        });
        Self::Read(unready.collect())
    }
}

/// Whether `disk` is missing from the block `devices`. A link such as `/dev/mapper/data` never
/// counts as gone, because the list has no links.
pub fn is_disk_gone(disk: &str, devices: &[String]) -> bool {
    disk.strip_prefix("/dev/")
        .is_some_and(|name| !name.contains('/') && !devices.iter().any(|device| device == name))
}

impl Unready {
    pub(crate) fn describe(&self) -> String {
        let name = &self.name;
        match self.problem {
            Problem::Pending => format!("volume {name} is not ready"),
            Problem::Failed(Some(why)) => format!("volume {name} has failed ({why})"),
            Problem::Failed(None) => format!("volume {name} has failed"),
            Problem::Missing => format!("volume {name} is missing"),
            Problem::DiskGone => format!("the disk of volume {name} is gone"),
        }
    }
}
