//! Judges the volumes that a configuration declares. Talos stays ready without them.

use crate::common::text::field;
use ichor_machineconfig::Config;

/// The kinds of their documents, each with the start of its IDs in Talos (`pkg/machinery/constants`).
const KINDS: [(&str, &str); 5] = [
    ("ExistingVolumeConfig", "e-"),
    ("ExternalVolumeConfig", "x-"),
    ("RawVolumeConfig", "r-"),
    ("SwapVolumeConfig", "s-"),
    ("UserVolumeConfig", "u-"),
];

/// What Talos reports about any of its volumes.
#[derive(Clone, Copy, Debug)]
pub struct VolumeStatus<'a> {
    /// Its ID, such as `u-data`.
    pub id: &'a str,
    /// Its phase, such as `ready`.
    pub phase: &'a str,
    /// Why it has failed, in Ichor's own words.
    pub failure: Option<&'static str>,
    /// Its disk, such as `/dev/sdb`. Directories and external volumes have none.
    pub disk: &'a str,
}

/// What was read about the declared volumes of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Volumes {
    /// They cannot be read.
    Unreadable,
    /// These do not work.
    Read(Vec<Unready>),
}

/// A declared volume that does not work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unready {
    /// Its name in the configuration.
    pub name: String,
    /// Why it does not work.
    pub problem: Problem,
}

/// Why a volume does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// Talos is still creating, opening or closing it.
    Pending,
    /// Talos has an error, which Ichor may know.
    Failed(Option<&'static str>),
    /// Talos does not find it, and cannot create it.
    Missing,
    /// Its disk has vanished on this boot. Talos never checks a volume again once it is ready (`controllers/block/volume_manager.go`).
    DiskGone,
}

/// Whether a configuration declares any volume besides Talos's own.
pub fn declares_volumes(config: &Config) -> bool {
    let mut documents = config.documents().iter();
    documents.any(|document| KINDS.iter().any(|(kind, _)| *kind == document.kind()))
}

impl Volumes {
    /// Finds the declared volumes that do not work. `devices` has the names of the block devices that exist, such as `sdb`.
    pub fn of<'a>(
        statuses: impl IntoIterator<Item = VolumeStatus<'a>>,
        devices: &[String],
    ) -> Self {
        let unready = statuses.into_iter().filter_map(|status| {
            let name = KINDS
                .iter()
                .find_map(|(_, prefix)| status.id.strip_prefix(prefix))?;
            let problem = match status.phase {
                "ready" if is_gone(status.disk, devices) => Problem::DiskGone,
                "ready" => return None,
                "failed" => Problem::Failed(status.failure),
                "missing" => Problem::Missing,
                _ => Problem::Pending,
            };
            Some(Unready {
                name: field(name, 64)?,
                problem,
            })
        });
        Self::Read(unready.collect())
    }
}

/// A link such as `/dev/mapper/data` is not in the list of devices.
fn is_gone(disk: &str, devices: &[String]) -> bool {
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
