//! Determines what a reset wipes, and what it keeps.

use super::failure::ReadError;
use ichor_core::cluster::volumes::Wipe;
use ichor_crds::text::{bounded, escape, quoted};
use ichor_crds::{SEPARATE_PARTITIONS, VolumeView, WIPED_PARTITIONS};
use ichor_talos::{Connection, Disk, Encryption, Volume};
use std::collections::{HashMap, HashSet};

/// Maximum number of entries of each list in the CRD.
const KEPT_MAX: usize = 256;
const WIPED_MAX: usize = 256;
/// Maximum length of an entry in the CRD, in characters.
const ENTRY_MAX: usize = 256;

/// Maximum number of warnings about single volumes. The CRD accepts 32 warnings in total.
const WARNED_MAX: usize = 16;

/// The effects of a reset on the volumes and disks of a machine.
#[derive(Debug, Default, PartialEq)]
pub struct Volumes {
    /// What is destroyed. The list is complete if `omitted` is empty.
    pub wiped: Vec<String>,
    /// Why `wiped` and `may_be_unreadable` are not complete, in Ichor's words.
    pub omitted: Vec<String>,
    /// What is kept. The list may be incomplete.
    pub kept: Vec<VolumeView>,
    /// Number of further entries that are kept.
    pub more_kept: usize,
    /// Volumes that are kept but may be unreadable afterwards, with a text for each.
    pub may_be_unreadable: Vec<String>,
}

/// Reads the volumes and disks of a machine.
pub(super) async fn read(connection: &Connection) -> Result<Volumes, ReadError> {
    let (volumes, disks) = tokio::try_join!(connection.volumes(), connection.disks())?;
    Ok(judge(&volumes, &disks))
}

/// Selects the labels of the volumes that would otherwise be directories on EPHEMERAL [name-what-is-wiped].
pub(super) fn separate(volumes: &[Volume]) -> impl Iterator<Item = &'static str> {
    let exists = |label: &&str| volumes.iter().any(|it| it.name == *label && is_wiped(it));
    SEPARATE_PARTITIONS.into_iter().filter(exists)
}

/// Returns the names under which Talos mounts these volumes in `/var/mnt`: those of user volumes, existing volumes and external volumes.
pub(super) fn mounts<'a>(volumes: impl Iterator<Item = &'a Volume>) -> Vec<String> {
    let names = volumes.filter_map(|it| it.name.split_once('-'));
    let mounted = names.filter(|(prefix, _)| ["u", "e", "x"].contains(prefix));
    mounted.map(|(_, name)| name.to_owned()).collect()
}

/// Adds a control plane to the wipe of a restore, or takes it out if its etcd has a partition of its own.
pub async fn add_to_restore(
    wipe: &mut Wipe,
    node: String,
    connection: &Connection,
) -> Result<(), ReadError> {
    let volumes = connection.volumes().await?;
    if separate(&volumes).any(|it| it == "ETCD") {
        wipe.nodes.remove(&node);
    } else {
        // A restore keeps STATE, and so the keys of encrypted volumes.
        let on_disks = volumes.iter().filter(|it| !it.location.is_empty());
        wipe.add(node, mounts(on_disks));
    }
    Ok(())
}

fn judge(volumes: &[Volume], disks: &[Disk]) -> Volumes {
    let all = wiped(volumes);
    let (mut kept, count) = (kept(volumes, disks), all.len());
    let long = all.iter().filter(|(_, whole)| !whole).count();
    let mut warnings: Vec<String> = left(volumes).filter_map(warning).collect();
    let mut omitted = Vec::new();
    if count > WIPED_MAX {
        omitted.push(format!(
            "{count} volumes that would be destroyed, more than the {WIPED_MAX} that can be shown"
        ));
    } else if long > 0 {
        omitted.push(format!(
            "{long} volumes that would be destroyed, with names that are too long to be shown"
        ));
    }
    if warnings.len() > WARNED_MAX {
        omitted.push(format!(
            "{} encrypted volumes that may become unreadable, more than the {WARNED_MAX} that can be shown",
            warnings.len()
        ));
        warnings.truncate(WARNED_MAX);
    }
    let more_kept = kept.len().saturating_sub(KEPT_MAX);
    kept.truncate(KEPT_MAX);
    let shown = all.into_iter().map(|(entry, _)| entry).take(WIPED_MAX);
    Volumes {
        wiped: shown.collect(),
        omitted,
        kept,
        more_kept,
        may_be_unreadable: warnings,
    }
}

/// Lists the partitions that are wiped, then the volumes that are lost with them: user volumes that are directories on EPHEMERAL, and
/// volumes whose encryption keys need the salt in STATE. The flag of each entry is false if its text was shortened.
fn wiped(volumes: &[Volume]) -> Vec<(String, bool)> {
    let partitions = WIPED_PARTITIONS.into_iter().chain(separate(volumes));
    let partitions = partitions.map(|label| (label.to_owned(), true));
    let rest = volumes
        .iter()
        .filter(|volume| !is_wiped(volume) && !volume.is_in_memory);
    let others = rest.filter_map(|volume| {
        let why = match volume.phase {
            _ if is_lost(volume) => {
                "encrypted with keys that need STATE: it can never be read again".to_owned()
            }
            // The phase does not matter. A volume that failed or waits may have data of an earlier boot.
            _ if !volume.name.starts_with("u-") || !volume.location.is_empty() => return None,
            "ready" => "a directory on EPHEMERAL".to_owned(),
            phase => format!("on no disk of its own, {phase}"),
        };
        let entry = format!("{} ({why})", volume.name);
        let whole = escape(&entry).chars().count() <= ENTRY_MAX;
        Some((bounded(&entry, ENTRY_MAX), whole))
    });
    partitions.chain(others).collect()
}

fn is_wiped(volume: &Volume) -> bool {
    let name = volume.name.as_str();
    let is_separate = SEPARATE_PARTITIONS.contains(&name) && !volume.location.is_empty();
    is_separate || WIPED_PARTITIONS.contains(&name)
}

/// Whether a volume cannot be read afterwards, although its disk is not wiped.
fn is_lost(volume: &Volume) -> bool {
    volume.encryption == Encryption::State
}

/// Selects the volumes whose data is kept. A volume without a device is a directory on another volume, or does not exist.
pub(super) fn left(volumes: &[Volume]) -> impl Iterator<Item = &Volume> {
    let stays = |volume: &&Volume| !is_wiped(volume) && !is_lost(volume);
    let stays = volumes.iter().filter(stays);
    stays.filter(|volume| !volume.location.is_empty())
}

fn warning(volume: &Volume) -> Option<String> {
    let name = quoted(&volume.name, ENTRY_MAX);
    match volume.encryption {
        Encryption::None | Encryption::Machine | Encryption::State => None,
        Encryption::Passphrase => Some(format!(
            "volume {name} is kept, but it is encrypted with a passphrase in the configuration of this machine, which is wiped: without the passphrase, its data can never be read again"
        )),
        Encryption::Unknown => Some(format!(
            "volume {name} is kept, but its data may become unreadable: it is encrypted, and its keys may need STATE, which is wiped"
        )),
    }
}

/// Returns the disk of a volume that is a partition, and otherwise the volume's own device.
pub(super) fn disk_of(volume: &Volume) -> &str {
    if volume.parent.is_empty() {
        &volume.location
    } else {
        &volume.parent
    }
}

/// Lists the volumes that are kept, then the disks with more than wiped volumes. EPHEMERAL may have its own disk.
fn kept(volumes: &[Volume], disks: &[Disk]) -> Vec<VolumeView> {
    let rest = left(volumes).map(|volume| VolumeView {
        name: bounded(&volume.name, ENTRY_MAX),
        size: size(volume.size),
        description: Some(bounded(
            &format!("volume on {}", volume.location),
            ENTRY_MAX,
        )),
    });
    let mut on_disk: HashMap<&str, Vec<&Volume>> = HashMap::new();
    for volume in volumes {
        on_disk.entry(disk_of(volume)).or_default().push(volume);
    }
    // A machine may report many disks and volumes, so the volumes of a device are only read once.
    let wiped = on_disk
        .iter()
        .filter(|(_, volumes)| volumes.iter().all(|volume| is_wiped(volume)));
    let wiped: HashSet<&str> = wiped.map(|(device, _)| *device).collect();
    let shown_elsewhere = shown_elsewhere(volumes, disks, &on_disk, &wiped);
    let others = disks
        .iter()
        .filter(|disk| !disk.system && !disk.readonly)
        .filter(|disk| !shown_elsewhere.contains(disk.device.as_str()))
        .filter(|disk| !wiped.contains(disk.device.as_str()))
        .map(|disk| {
            let volumes = on_disk.get(disk.device.as_str());
            let volumes = volumes.map_or([].as_slice(), Vec::as_slice);
            VolumeView {
                name: bounded(&disk.device, ENTRY_MAX),
                size: size(disk.size),
                description: Some(description(disk, volumes)),
            }
        });
    rest.chain(others).collect()
}

/// Finds devices that have no data of their own: opened encrypted volumes, and the members of a mirror, volume group or encrypted disk that
/// is the system disk or wiped completely. A member that has its own volumes is not included.
fn shown_elsewhere<'a>(
    volumes: &'a [Volume],
    disks: &'a [Disk],
    on_disk: &HashMap<&str, Vec<&Volume>>,
    wiped: &HashSet<&str>,
) -> HashSet<&'a str> {
    let by_device: HashMap<&str, &Disk> = disks
        .iter()
        .map(|disk| (disk.device.as_str(), disk))
        .collect();
    let opened = volumes
        .iter()
        .filter(|volume| volume.mounted != volume.location);
    let mut found: HashSet<&str> = opened.map(|volume| volume.mounted.as_str()).collect();
    let wiped = |disk: &&Disk| disk.system || wiped.contains(disk.device.as_str());
    let mut next: Vec<&Disk> = disks.iter().filter(wiped).collect();
    while let Some(disk) = next.pop() {
        for member in disk.members.iter().map(String::as_str) {
            if !on_disk.contains_key(member) && found.insert(member) {
                next.extend(by_device.get(member));
            }
        }
    }
    found
}

/// Describes a disk and its volumes. If the text is too long, it has the number of the missing volumes.
fn description(disk: &Disk, volumes: &[&Volume]) -> String {
    /// Length that is reserved for the number of missing volumes.
    const MORE: usize = 24;
    let mut text = bounded(&format!("disk {}", disk.model), ENTRY_MAX / 2);
    text.truncate(text.trim_end().len());
    for (number, volume) in volumes.iter().enumerate() {
        let between = if number == 0 { " with" } else { "," };
        let fate = if is_wiped(volume) {
            " (wiped)"
        } else if is_lost(volume) {
            " (can never be read again)"
        } else {
            ""
        };
        let next = format!("{text}{between} {}{fate}", escape(&volume.name));
        if next.chars().count() + MORE > ENTRY_MAX {
            let missing = volumes.len() - number;
            return match number {
                0 => format!("{text} with {missing} volumes"),
                _ => format!("{text} and {missing} more"),
            };
        }
        text = next;
    }
    text
}

fn size(bytes: u64) -> Option<i64> {
    i64::try_from(bytes).ok().filter(|bytes| *bytes > 0)
}

#[cfg(test)]
#[path = "volumes_tests.rs"]
mod tests;
