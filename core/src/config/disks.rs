//! The disk to install Talos on. Talos takes the first disk that matches, and overwrites what it contains. Therefore, only one disk may match,
//! and it may not be in use [one-certain-disk].

mod patched;
mod selector;

pub(super) use patched::selects_confirmed_disk;
pub use selector::may_match;

use crate::common::text::listed;
use ichor_crds::{Hardware, HardwareDisk, Install};
use ichor_machineconfig::size_comparison;
use std::collections::BTreeMap;

/// What a plan says about the data that a wipe or an installation takes from its user. Talos overwrites only the ends of a partition.
pub const MAY_BE_READ: &str =
    "The data is not overwritten, so it may still be read from a disk without encryption.";

/// What the result of a wipe says to a person who gives the disk away.
pub const BEFORE_GIVING_AWAY: &str =
    "To give its disk away, see \"Erase a disk\" in the guide \"Reboot or remove a machine\"";

/// A disk of a machine. `status.hardware` does not have its `properties`, which are read before Talos is installed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// The disk as in `status.hardware`.
    pub hardware: HardwareDisk,
    /// Paths that remain the same after a reboot, in `/dev/disk/by-id`.
    pub names: Vec<String>,
    /// The values of `uuid` and `modalias` for selectors.
    pub properties: BTreeMap<String, String>,
    /// Whether Talos is installed on the disk.
    pub has_talos: bool,
    /// Whether Talos was started from it, to be installed on another disk.
    pub is_boot_medium: bool,
    /// Whether it is a part of a mirror, a volume group or an encrypted device.
    pub is_member: bool,
    /// Labels or types of the partitions, or of the data on the whole disk. An empty partition EPHEMERAL is left out.
    pub contents: Vec<String>,
}

impl From<&HardwareDisk> for Disk {
    fn from(hardware: &HardwareDisk) -> Self {
        Self {
            names: hardware.names.clone(),
            properties: BTreeMap::new(),
            has_talos: hardware.system == Some(true),
            is_boot_medium: hardware.boot_medium == Some(true),
            is_member: hardware.member == Some(true),
            contents: hardware.contents.clone(),
            hardware: hardware.clone(),
        }
    }
}

/// Returns why Talos cannot be installed on the first disk; `disks` are all disks of the machine.
type Rule = fn(&Disk, &[Disk]) -> Option<String>;

const RULES: [Rule; 7] = [
    read_only,
    talos_elsewhere,
    boot_medium,
    member,
    data,
    earlier_cluster,
    separate_partitions,
];

/// Finds the disk that `install` selects. Fails with the reason unless exactly one disk matches, and Talos can be installed on it.
pub fn select<'a>(install: &Install, disks: &'a [Disk]) -> Result<&'a Disk, String> {
    let matching: Vec<_> = disks.iter().filter(|disk| matches(install, disk)).collect();
    match matching[..] {
        [] => Err("no disk of the machine matches spec.install".to_owned()),
        [disk] => match obstacle(disk, disks) {
            None => Ok(disk),
            Some(why) => Err(format!("{} {why}", disk.hardware.path)),
        },
        _ => {
            let paths = matching.iter().map(|disk| disk.hardware.path.as_str());
            let paths: Vec<_> = paths.collect();
            Err(format!(
                "spec.install matches several disks ({}): select one by its serial number, WWID or busPath",
                paths.join(", ")
            ))
        }
    }
}

/// Whether `install` selects the disk from which Talos runs, and no other.
pub(crate) fn selects_system_disk(install: &Install, disks: &[Disk]) -> bool {
    let mut matching = disks.iter().filter(|disk| matches(install, disk));
    matching.next().is_some_and(|disk| disk.has_talos) && matching.next().is_none()
}

/// Whether Talos is installed on a machine in maintenance mode, and the partition EPHEMERAL has data.
pub(crate) fn has_installation_with_data(hardware: &Hardware) -> bool {
    let disks = &hardware.disks;
    disks.iter().any(|disk| disk.system == Some(true))
        && disks.iter().any(|disk| has_ephemeral(&disk.contents))
}

fn has_ephemeral(contents: &[String]) -> bool {
    contents.iter().any(|label| label == "EPHEMERAL")
}

/// Returns why Talos cannot be installed on the disk, such as `is read-only`.
pub fn obstacle(disk: &Disk, disks: &[Disk]) -> Option<String> {
    RULES.iter().find_map(|rule| rule(disk, disks))
}

/// Returns an installation that names only this disk, also after a reboot. `None` if the disk cannot be distinguished from another one.
pub fn stable_install(disk: &Disk, disks: &[Disk]) -> Option<Install> {
    let disk_selector = stable_selector(disk, disks);
    // No selector of Talos matches a disk without a transport, as behind some RAID controllers. The path of an only disk does not change.
    let is_only = disks
        .iter()
        .all(|other| other == disk || obstacle(other, disks).is_some());
    let link = disk
        .names
        .iter()
        .find(|it| it.starts_with("/dev/disk/by-id/"));
    let path = link.or(is_only.then_some(&disk.hardware.path));
    let path = path.filter(|_| disk_selector.is_none() && disk.hardware.transport.is_none());
    (path.is_some() || disk_selector.is_some()).then(|| Install {
        disk: path.cloned(),
        disk_selector,
        image: None,
        schematic: None,
    })
}

/// Returns a disk selector that matches only this disk, also after a reboot, when its path may be that of another disk. `None` if the disk
/// cannot be distinguished from another one.
pub(crate) fn stable_selector(disk: &Disk, disks: &[Disk]) -> Option<BTreeMap<String, String>> {
    let hardware = &disk.hardware;
    let size = hardware.size.map(|bytes| bytes.to_string());
    let candidates = [
        vec![("serial", &hardware.serial)],
        vec![("wwid", &hardware.wwid)],
        // Virtual disks often have neither.
        vec![("size", &size), ("model", &hardware.model)],
        // This names a slot, so it is the last resort.
        vec![("size", &size), ("busPath", &hardware.bus_path)],
    ];
    candidates.into_iter().find_map(|properties| {
        let known = properties.into_iter().filter_map(|(key, value)| {
            let value = value.as_ref().filter(|value| is_literal(value))?;
            Some((key.to_owned(), value.clone()))
        });
        let selector: BTreeMap<_, _> = known.collect();
        let install = Install {
            disk: None,
            disk_selector: Some(selector),
            image: None,
            schematic: None,
        };
        let mut matching = disks.iter().filter(|other| matches(&install, other));
        let is_only = matching.next() == Some(disk) && matching.next().is_none();
        install.disk_selector.filter(|_| is_only)
    })
}

/// Whether `install` identifies a disk uniquely, even after a reboot or a hardware change.
pub fn is_pinned(install: &Install) -> bool {
    if let Some(path) = &install.disk {
        return path.starts_with("/dev/disk/by-id/");
    }
    let mut selector = install.disk_selector.iter().flatten();
    selector.any(|(key, value)| matches!(key.as_str(), "serial" | "wwid") && is_literal(value))
}

/// Whether a selector can contain the text. It has no wildcard, and it was stored without escapes and complete.
fn is_literal(text: &str) -> bool {
    !text.is_empty() && !text.contains(['*', '\\', '…', char::REPLACEMENT_CHARACTER])
}

fn read_only(disk: &Disk, _: &[Disk]) -> Option<String> {
    (disk.hardware.readonly == Some(true)).then(|| "is read-only".to_owned())
}

/// A reclaimed machine still has Talos. It gets a configuration, and nothing is installed.
fn talos_elsewhere(disk: &Disk, disks: &[Disk]) -> Option<String> {
    let installed = disks.iter().find(|other| other.has_talos);
    let other = installed.filter(|_| !disk.has_talos)?;
    let path = &other.hardware.path;
    Some(format!(
        "cannot be used, because Talos is installed on {path} and stays there"
    ))
}

fn boot_medium(disk: &Disk, _: &[Disk]) -> Option<String> {
    disk.is_boot_medium.then(|| "is a boot medium".to_owned())
}

fn member(disk: &Disk, _: &[Disk]) -> Option<String> {
    (disk.is_member && !disk.has_talos)
        .then(|| "is a part of a mirror, a volume group or an encrypted device".to_owned())
}

/// Whatever Talos has found on a disk may be in use, also a partition table without partitions.
fn data(disk: &Disk, _: &[Disk]) -> Option<String> {
    (!disk.contents.is_empty() && !disk.has_talos).then(|| {
        format!(
            "is not empty ({}). To erase it with Talos v1.11 or later: talosctl wipe disk {} --insecure -n ADDRESS",
            listed(&disk.contents),
            disk.hardware.path.trim_start_matches("/dev/")
        )
    })
}

/// A machine that has lost only STATE is in maintenance mode, too. Talos finds EPHEMERAL by its label on any disk, so a control plane would
/// start etcd with the data of its earlier cluster.
fn earlier_cluster(_: &Disk, disks: &[Disk]) -> Option<String> {
    let old = disks.iter().find(|disk| has_ephemeral(&disk.contents))?;
    Some(format!(
        "cannot be used while the partition EPHEMERAL on {} has data of an earlier cluster, because Talos would use it. If the machine has \
         only lost its configuration, that may be your only copy of etcd: see docs/guides/troubleshooting.md. Otherwise, to wipe STATE and \
         EPHEMERAL, restart the machine and choose the reset to maintenance mode in its boot menu, or erase the partition with Talos v1.11 or later: talosctl wipe disk \
         PARTITION --insecure -n ADDRESS",
        old.hardware.path
    ))
}

/// A reset that names only STATE and EPHEMERAL leaves these partitions, and Talos finds them by their labels, too. Images and logs do no harm.
fn separate_partitions(_: &Disk, disks: &[Disk]) -> Option<String> {
    disks.iter().find_map(|disk| {
        let mut contents = disk.contents.iter();
        let label = contents.find(|it| ["ETCD", "KUBELET"].contains(&it.as_str()))?;
        Some(format!(
            "cannot be used while the partition {label} on {} has data of an earlier cluster, because Talos may use it. To erase it: talosctl \
             wipe disk PARTITION --drop-partition --insecure -n ADDRESS",
            disk.hardware.path
        ))
    })
}

/// Whether Talos would install on the disk.
fn matches(install: &Install, disk: &Disk) -> bool {
    if let Some(path) = &install.disk {
        return *path == disk.hardware.path || disk.names.contains(path);
    }
    let selector = install.disk_selector.as_ref();
    let selector = selector.filter(|selector| !selector.is_empty());
    // Talos ignores all others, such as loop devices.
    let transport = disk.hardware.transport.as_ref();
    let is_usable = disk.hardware.readonly != Some(true) && transport.is_some();
    is_usable && selector.is_some_and(|selector| selector.iter().all(|it| has(disk, it)))
}

/// Whether the disk has a property of a selector (Talos: `InstallConfig.DiskMatchExpression`).
fn has(disk: &Disk, (key, value): (&String, &String)) -> bool {
    let hardware = &disk.hardware;
    let text = match (key.as_str(), value.as_str()) {
        ("size", condition) => return is_size(condition, hardware.size),
        ("type", "nvme") => return hardware.transport.as_deref() == Some("nvme"),
        ("type", "sd") => return hardware.transport.as_deref() == Some("mmc"),
        ("type", "hdd") => return hardware.rotational == Some(true),
        ("type", "ssd") => return hardware.rotational != Some(true),
        ("model", _) => hardware.model.as_ref(),
        ("serial", _) => hardware.serial.as_ref(),
        ("wwid", _) => hardware.wwid.as_ref(),
        ("busPath", _) => hardware.bus_path.as_ref(),
        (other, _) => disk.properties.get(other),
    };
    fits(value, text.map_or("", String::as_str))
}

/// Compares a text with a pattern, in which `*` stands for any characters.
fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = text.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}

/// Compares a size with a condition such as `>= 100GB`.
fn is_size(condition: &str, size: Option<i64>) -> bool {
    let size = size.and_then(|size| u64::try_from(size).ok());
    let Some((size, (operator, limit))) = size.zip(size_comparison(condition)) else {
        return false;
    };
    match operator {
        ">=" => size >= limit,
        "<=" => size <= limit,
        ">" => size > limit,
        "<" => size < limit,
        _ => size == limit,
    }
}

#[cfg(test)]
#[path = "disks_tests.rs"]
mod tests;
