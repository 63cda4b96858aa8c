//! Reads the disks and links of a machine, for its approval. Maintenance mode reports them to everybody.

use super::identity::{LINKS, mac, physical_mac};
use crate::connection::Connection;
use crate::error::TalosError;
use crate::model::{DiscoveredVolume, Disk, Hardware, HardwareDisk, HardwareLink};
use crate::proto::specs;
use std::collections::{HashMap, HashSet};

/// The contents of a disk that Talos could not probe, or has not probed yet.
const UNKNOWN: &str = "unknown content";
/// The label of the partition with the data of etcd.
const EPHEMERAL: &str = "EPHEMERAL";
/// Maximum number of aliases that are kept of a link. It usually has three.
const ALIASES_MAX: usize = 16;
/// `ARPHRD_ETHER` of Linux.
const ETHERNET: i32 = 1;
/// `IFF_UP` of Linux.
const SWITCHED_ON: u32 = 1;
/// `IF_OPER_UNKNOWN` and `IF_OPER_UP` of Linux. Loopback, dummy and tunnel links report the first.
const WORKING: [i32; 2] = [0, 6];

/// The names of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkNames {
    /// Its name, such as `enp2s0`.
    pub name: String,
    /// Its alias, and the alternative names from the kernel. A configuration may use any of them.
    pub aliases: Vec<String>,
    /// Whether it is a network card.
    pub is_physical: bool,
    /// Whether it has a carrier, without which Talos does not use its addresses. `None` if the link
    /// is switched off, because Linux then does not detect one.
    pub has_carrier: Option<bool>,
}

impl Connection {
    /// The names of all links, including virtual ones.
    pub async fn link_names(&self) -> Result<Vec<LinkNames>, TalosError> {
        let names = |name: String, link: specs::LinkStatus| LinkNames {
            name,
            is_physical: physical_mac(&link).is_ok(),
            has_carrier: has_carrier(&link),
            aliases: [link.alias]
                .into_iter()
                .chain(link.alt_names)
                .take(ALIASES_MAX)
                .collect(),
        };
        self.list(LINKS, names).await
    }

    /// The disks and physical links of the machine.
    pub async fn hardware(&self) -> Result<Hardware, TalosError> {
        Ok(self.hardware_noting_macs().await?.0)
    }

    /// Like [`Self::hardware`], and also returns the names of the links without a permanent MAC address. Their `mac` is the current one.
    pub async fn hardware_noting_macs(&self) -> Result<(Hardware, Vec<String>), TalosError> {
        let mut current = Vec::new();
        let link = |name: String, link: specs::LinkStatus| {
            let is_permanent = mac(&link.permanent_addr).is_some();
            let mac = physical_mac(&link).ok()?;
            if !is_permanent {
                current.push(name.clone());
            }
            let up = link.link_state;
            Some(HardwareLink { name, mac, up })
        };
        let (disks, volumes, partitions, links) = tokio::try_join!(
            self.disks(),
            self.discovered_volumes(),
            self.partitions(),
            self.list(LINKS, link)
        )?;
        let hardware = Hardware {
            disks: used(disks, &volumes, &partitions),
            links: links.into_iter().flatten().collect(),
        };
        Ok((hardware, current))
    }
}

/// Follows `network/node_address.go` in Talos's controllers.
fn has_carrier(link: &specs::LinkStatus) -> Option<bool> {
    let is_card = link.r#type == ETHERNET && link.kind.is_empty();
    if WORKING.contains(&link.operational_state) && (link.link_state || !is_card) {
        return Some(true);
    }
    (link.flags & SWITCHED_ON != 0).then_some(false)
}

/// Adds the use of each disk: what Talos discovered, and other partitions that Linux found. Mirrors, encrypted devices
/// and loop devices are left out.
fn used(
    disks: Vec<Disk>,
    volumes: &[DiscoveredVolume],
    partitions: &[DiscoveredVolume],
) -> Vec<HardwareDisk> {
    let members = disks.iter().flat_map(|disk| disk.members.iter().cloned());
    let members: HashSet<String> = members.collect();
    let discovered: HashSet<&str> = volumes.iter().map(|it| it.device.as_str()).collect();
    let is_new = |it: &&DiscoveredVolume| !discovered.contains(it.device.as_str());
    let mut on_disk: HashMap<&str, Vec<&DiscoveredVolume>> = HashMap::new();
    let probed = volumes.iter().filter(|volume| !is_wiped(volume));
    for volume in probed.chain(partitions.iter().filter(is_new)) {
        let device = if volume.parent.is_empty() {
            &volume.device
        } else {
            &volume.parent
        };
        on_disk.entry(device).or_default().push(volume);
    }
    let physical = |disk: &Disk| disk.members.is_empty() && !disk.device.starts_with("/dev/loop");
    let disks = disks.into_iter().filter(physical);
    let use_of = |disk: Disk| {
        let volumes = on_disk.get(disk.device.trim_start_matches("/dev/"));
        let volumes = volumes.map_or_default(Vec::as_slice);
        HardwareDisk {
            boot_medium: volumes.iter().any(|volume| is_installer(volume)),
            member: members.contains(&disk.device),
            contents: contents(volumes),
            disk,
        }
    };
    disks.map(use_of).collect()
}

/// Whether a reset has wiped this partition. Talos 1.11 and earlier keep it without content.
fn is_wiped(volume: &DiscoveredVolume) -> bool {
    volume.partition_label == EPHEMERAL && volume.content.is_empty()
}

/// Whether Talos's image for installations is here. Copies of it on other file systems keep its label.
fn is_installer(volume: &DiscoveredVolume) -> bool {
    match volume.content.as_str() {
        "iso9660" => true,
        "vfat" => volume.label.starts_with("TALOS_"),
        _ => false,
    }
}

/// Describes what is on a disk. Every doubt makes it not empty [one-certain-disk]. EPHEMERAL is first, because a status
/// has only the start of the list.
fn contents(volumes: &[&DiscoveredVolume]) -> Vec<String> {
    let mut found: Vec<_> = volumes.iter().filter_map(|it| description(it)).collect();
    found.sort_by_key(|it| it != EPHEMERAL);
    match volumes {
        [] => vec![UNKNOWN.to_owned()],
        // A partition table without partitions.
        [disk, ..] if found.is_empty() && !disk.content.is_empty() => vec![disk.content.clone()],
        _ => found,
    }
}

/// Describes a partition or the data on a whole disk; `None` for an empty disk and for a partition table.
fn description(volume: &DiscoveredVolume) -> Option<String> {
    if volume.parent.is_empty() {
        let has_data = !["", "gpt"].contains(&volume.content.as_str());
        return has_data.then(|| volume.content.clone());
    }
    let names = [
        &volume.partition_label,
        &volume.label,
        &volume.content,
        &volume.device,
    ];
    names.into_iter().find(|name| !name.is_empty()).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(device: &str, members: &[&str]) -> Disk {
        Disk {
            device: format!("/dev/{device}"),
            members: members.iter().map(ToString::to_string).collect(),
            ..Disk::default()
        }
    }

    fn volume(device: &str, parent: &str, content: &str, label: &str) -> DiscoveredVolume {
        DiscoveredVolume {
            device: device.to_owned(),
            parent: parent.to_owned(),
            content: content.to_owned(),
            label: label.to_owned(),
            ..DiscoveredVolume::default()
        }
    }

    #[test]
    fn a_link_has_a_carrier_if_talos_uses_its_addresses() {
        let [unknown, up] = WORKING;
        let down = 2;
        #[rustfmt::skip]
        let cases = [
            ("a card with a cable", "", SWITCHED_ON, up, true, Some(true)),
            ("a card without a cable", "", SWITCHED_ON, down, false, Some(false)),
            ("a driver that reports no state", "", SWITCHED_ON, unknown, false, Some(false)),
            ("a card that is switched off", "", 0, down, false, None),
            ("a tunnel", "wireguard", SWITCHED_ON, unknown, false, Some(true)),
            ("a bond without members", "bond", SWITCHED_ON, down, false, Some(false)),
        ];
        for (case, kind, flags, operational_state, link_state, want) in cases {
            let link = specs::LinkStatus {
                r#type: ETHERNET,
                kind: kind.to_owned(),
                flags,
                operational_state,
                link_state,
                ..specs::LinkStatus::default()
            };
            assert_eq!(has_carrier(&link), want, "{case}");
        }
    }

    #[test]
    fn a_disk_shows_its_use() {
        let ephemeral = |device, parent, content| DiscoveredVolume {
            partition_label: EPHEMERAL.to_owned(),
            ..volume(device, parent, content, "")
        };
        let gpt = || volume("sda", "", "gpt", "");
        let table = [
            ("empty", vec![volume("sda", "", "", "")], vec![]),
            ("only a partition table", vec![gpt()], vec!["gpt"]),
            (
                "a file system on the whole disk",
                vec![volume("sda", "", "lvm2-pv", "")],
                vec!["lvm2-pv"],
            ),
            (
                "partitions",
                vec![
                    gpt(),
                    volume("sda1", "sda", "xfs", "data"),
                    volume("sda2", "sda", "luks", ""),
                    volume("sda3", "sda", "", ""),
                    ephemeral("sda4", "sda", "xfs"),
                ],
                vec!["EPHEMERAL", "data", "luks", "sda3"],
            ),
            (
                "after a reset of Talos 1.11",
                vec![
                    gpt(),
                    volume("sda1", "sda", "", "META"),
                    ephemeral("sda2", "sda", ""),
                ],
                vec!["META"],
            ),
            (
                "not probed, unlike another disk",
                vec![
                    volume("sdb", "", "gpt", ""),
                    ephemeral("sdb2", "sdb", "xfs"),
                ],
                vec![UNKNOWN],
            ),
        ];
        for (what, volumes, contents) in table {
            let disks = vec![disk("sda", &[]), disk("loop0", &[])];
            let found = used(disks, &volumes, &[]);
            assert_eq!(found.len(), 1, "{what}: only sda is a physical disk");
            assert_eq!(found[0].contents, contents, "{what}");
            assert!(!found[0].member, "{what}");
        }
    }

    /// Talos reports an MBR partition table as an empty disk.
    #[test]
    fn partitions_that_only_linux_found_are_shown_as_well() {
        let named = DiscoveredVolume {
            partition_label: EPHEMERAL.to_owned(),
            ..volume("sda2", "sda", "", "")
        };
        let partitions = [volume("sda1", "sda", "", ""), named];
        for (what, volumes, contents) in [
            (
                "an MBR",
                vec![volume("sda", "", "", "")],
                ["EPHEMERAL", "sda1"],
            ),
            ("not probed", vec![], ["EPHEMERAL", "sda1"]),
            (
                "one that Talos discovered",
                vec![volume("sda1", "sda", "xfs", "")],
                ["EPHEMERAL", "xfs"],
            ),
        ] {
            let found = used(vec![disk("sda", &[])], &volumes, &partitions);
            assert_eq!(found[0].contents, contents, "{what}");
        }
    }

    #[test]
    fn a_mirror_is_left_out_and_its_parts_are_marked() {
        let disks = vec![disk("sda", &[]), disk("md0", &["/dev/sda", "/dev/sdb"])];
        let found = used(disks, &[volume("sda", "", "", "")], &[]);
        let found = found.iter().map(|it| (it.disk.device.as_str(), it.member));
        assert_eq!(found.collect::<Vec<_>>(), [("/dev/sda", true)]);
    }

    #[test]
    fn the_medium_of_an_installation_is_recognised() {
        for (content, label, want) in [
            ("iso9660", "TALOS_V1_14_0", true),
            ("iso9660", "", true),
            ("vfat", "TALOS_V1_14", true),
            ("vfat", "EFI", false),
            ("xfs", "TALOS_DATA", false),
        ] {
            for volume in [
                volume("sda", "", content, label),
                volume("sda1", "sda", content, label),
            ] {
                let found = used(vec![disk("sda", &[])], &[volume], &[]);
                assert_eq!(found[0].boot_medium, want, "{content} {label}");
            }
        }
    }
}
