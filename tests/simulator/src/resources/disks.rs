//! Resources about disks and the data on them. In container mode, there are no disks, as in the recordings. Those of other machines are from
//! Talos's source.

use serde_json::json;

use super::{Draft, firmware};
use crate::node::Node;
use crate::proto::specs;
use crate::spec::{DataSpec, DiskSpec, MirrorSpec, NodeSpec};

pub fn drafts(node: &Node, kind: &str) -> Vec<Draft> {
    let disks = node.read(|state| state.disks.clone());
    let talos = talos_partitions(node);
    let NodeSpec {
        data,
        mirrors,
        unprobed_disks,
        ..
    } = &node.machine.spec;
    match kind {
        "Disks.block.talos.dev" => {
            let mirrors = mirrors.iter().map(mirror);
            disks.iter().map(disk).chain(mirrors).collect()
        }
        "SystemDisks.block.talos.dev" => {
            let system = disks.iter().find(|disk| disk.system);
            system.map(system_disk).into_iter().collect()
        }
        "BlockDevices.block.talos.dev" => {
            let found = disks.iter().flat_map(|disk| devices(disk, &talos, data));
            found.collect()
        }
        _ => {
            let probed = disks
                .iter()
                .filter(|disk| !unprobed_disks.contains(&disk.name));
            probed
                .flat_map(|disk| volumes(disk, &talos, data))
                .collect()
        }
    }
}

/// Partitions that Talos creates on the system disk.
pub(super) const PARTITIONS: [(u32, &str, u64); 6] = [
    (1, "EFI", 105 << 20),
    (2, "BIOS", 1 << 20),
    (3, "BOOT", 1 << 30),
    (4, "META", 1 << 20),
    (5, "STATE", 100 << 20),
    (6, "EPHEMERAL", 18 << 30),
];

/// Returns the name of a partition, such as `sda1` or `nvme0n1p1`.
pub(super) fn partition_name(disk: &str, index: u32) -> String {
    let separator = if disk.ends_with(|last: char| last.is_ascii_digit()) {
        "p"
    } else {
        ""
    };
    format!("{disk}{separator}{index}")
}

fn disk(disk: &DiskSpec) -> Draft {
    let spec = specs::Disk {
        size: disk.size,
        io_size: 512,
        sector_size: 512,
        readonly: disk.readonly,
        model: firmware(&disk.model),
        serial: firmware(&disk.serial),
        bus_path: disk.bus_path.clone(),
        wwid: firmware(&disk.wwid),
        transport: disk.transport().to_owned(),
        rotational: disk.rotational,
        dev_path: format!("/dev/{}", disk.name),
        pretty_size: format!("{} GB", disk.size / 1_000_000_000),
        symlinks: disk.links(),
        ..specs::Disk::default()
    };
    let yaml = format!(
        "dev_path: {}\nsize: {}\npretty_size: {}\nio_size: 512\nsector_size: 512\nreadonly: {}\ncdrom: false\nmodel: {}\nserial: {}\nbus_path: {}\ntransport: {}\nsymlinks: {}\n",
        spec.dev_path,
        spec.size,
        spec.pretty_size,
        spec.readonly,
        disk.model,
        disk.serial,
        spec.bus_path,
        spec.transport,
        json!(spec.symlinks),
    );
    draft("Disks.block.talos.dev", &disk.name, &spec, yaml)
}

fn mirror(mirror: &MirrorSpec) -> Draft {
    let spec = specs::Disk {
        dev_path: format!("/dev/{}", mirror.name),
        secondary_disks: mirror.members.clone(),
        ..specs::Disk::default()
    };
    let yaml = format!(
        "dev_path: {}\nsecondary_disks: {}\n",
        spec.dev_path,
        json!(spec.secondary_disks)
    );
    draft("Disks.block.talos.dev", &mirror.name, &spec, yaml)
}

fn system_disk(disk: &DiskSpec) -> Draft {
    let spec = specs::SystemDisk {
        disk_id: disk.name.clone(),
        dev_path: format!("/dev/{}", disk.name),
    };
    let yaml = format!("diskID: {}\ndevPath: {}\n", spec.disk_id, spec.dev_path);
    draft("SystemDisks.block.talos.dev", "system-disk", &spec, yaml)
}

/// Returns the data on a disk. The installation of Talos replaces it.
fn data_on<'a>(disk: &DiskSpec, data: &'a [DataSpec]) -> impl Iterator<Item = &'a DataSpec> {
    data.iter()
        .filter(move |data| data.disk == disk.name && !disk.system)
}

/// Returns the partitions of Talos. A reset wipes STATE and EPHEMERAL, and Talos 1.12 and later also delete them (read in the source).
fn talos_partitions(node: &Node) -> Vec<specs::DiscoveredVolume> {
    let (state, ephemeral) = node.read(|state| (state.persistent.is_some(), state.ephemeral));
    let wiped = (node.minor_version() < 12).then_some("");
    let partitions = PARTITIONS.iter().filter_map(|(index, label, size)| {
        let content = match *label {
            "STATE" => state.then_some("xfs").or(wiped)?,
            "EPHEMERAL" => ephemeral.then_some("xfs").or(wiped)?,
            _ => "",
        };
        Some(specs::DiscoveredVolume {
            size: *size,
            name: content.to_owned(),
            partition_label: (*label).to_owned(),
            partition_index: *index,
            ..specs::DiscoveredVolume::default()
        })
    });
    let existing = node.read(|state| state.separate_partitions.clone());
    let separate = (7..).zip(&node.machine.spec.separate_partitions);
    let separate = separate.filter(|(_, label)| existing.contains(label));
    let separate = separate.map(|(index, label)| specs::DiscoveredVolume {
        size: 10 << 30,
        name: "xfs".to_owned(),
        partition_label: label.clone(),
        partition_index: index,
        ..specs::DiscoveredVolume::default()
    });
    let user = node.read(|state| state.user_partitions.clone());
    let user = user.into_iter().map(|partition| specs::DiscoveredVolume {
        size: 10 << 30,
        name: partition.opened_on.map_or_default(|_| "xfs".to_owned()),
        uuid: partition.uuid,
        partition_label: partition.label,
        partition_index: partition.index,
        parent: partition.disk,
        ..specs::DiscoveredVolume::default()
    });
    partitions.chain(separate).chain(user).collect()
}

fn partitions(
    disk: &DiskSpec,
    talos: &[specs::DiscoveredVolume],
    data: &[DataSpec],
) -> Vec<specs::DiscoveredVolume> {
    // A user volume names its disk.
    let is_here = |part: &&specs::DiscoveredVolume| match part.parent.as_str() {
        "" => disk.system,
        parent => parent == disk.name,
    };
    let talos = talos.iter().filter(is_here).cloned();
    let others = data_on(disk, data).filter_map(|data| {
        Some(specs::DiscoveredVolume {
            name: data.content.clone(),
            label: firmware(&data.label),
            partition_index: data.partition?,
            ..specs::DiscoveredVolume::default()
        })
    });
    talos.chain(others).collect()
}

/// Returns the disk and its partitions as Linux reports them, also those of an MBR partition table.
fn devices(disk: &DiskSpec, talos: &[specs::DiscoveredVolume], data: &[DataSpec]) -> Vec<Draft> {
    let itself = specs::BlockDevice {
        r#type: "disk".to_owned(),
        ..specs::BlockDevice::default()
    };
    let parts = partitions(disk, talos, data).into_iter().map(|part| {
        let spec = specs::BlockDevice {
            r#type: "partition".to_owned(),
            partition_name: part.partition_label.into_bytes(),
            partition_number: part.partition_index.into(),
            parent: disk.name.clone(),
        };
        device(&partition_name(&disk.name, part.partition_index), &spec)
    });
    std::iter::once(device(&disk.name, &itself))
        .chain(parts)
        .collect()
}

fn device(id: &str, spec: &specs::BlockDevice) -> Draft {
    let yaml = format!(
        "type: {}\npartitionName: {}\npartitionNumber: {}\nparent: {}\n",
        spec.r#type,
        json!(String::from_utf8_lossy(&spec.partition_name)),
        spec.partition_number,
        json!(spec.parent),
    );
    draft("BlockDevices.block.talos.dev", id, spec, yaml)
}

/// Returns the disk and its partitions as Talos probes them. Talos does not recognize an MBR partition table.
fn volumes(disk: &DiskSpec, talos: &[specs::DiscoveredVolume], data: &[DataSpec]) -> Vec<Draft> {
    let parts = if data_on(disk, data).any(|data| data.mbr) {
        Vec::new()
    } else {
        partitions(disk, talos, data)
    };
    let table = if parts.is_empty() { "" } else { "gpt" };
    let whole = data_on(disk, data).find(|data| data.partition.is_none());
    let itself = specs::DiscoveredVolume {
        size: disk.size,
        name: whole.map_or(table.to_owned(), |data| data.content.clone()),
        label: whole.map_or(Vec::new(), |data| firmware(&data.label)),
        r#type: "disk".to_owned(),
        dev_path: format!("/dev/{}", disk.name),
        ..specs::DiscoveredVolume::default()
    };
    let parts = parts.into_iter().map(|part| {
        let name = partition_name(&disk.name, part.partition_index);
        let part = specs::DiscoveredVolume {
            r#type: "partition".to_owned(),
            parent: disk.name.clone(),
            dev_path: format!("/dev/{name}"),
            ..part
        };
        volume(&name, &part)
    });
    std::iter::once(volume(&disk.name, &itself))
        .chain(parts)
        .collect()
}

fn volume(id: &str, spec: &specs::DiscoveredVolume) -> Draft {
    let yaml = format!(
        "dev_path: {}\ntype: {}\nparent: {}\nsize: {}\nname: {}\nlabel: {}\npartition_label: {}\npartition_index: {}\n",
        spec.dev_path,
        spec.r#type,
        json!(spec.parent),
        spec.size,
        json!(spec.name),
        json!(String::from_utf8_lossy(&spec.label)),
        json!(spec.partition_label),
        spec.partition_index,
    );
    draft("DiscoveredVolumes.block.talos.dev", id, spec, yaml)
}

fn draft(kind: &'static str, id: &str, spec: &impl prost::Message, yaml: String) -> Draft {
    let owner = match kind {
        "BlockDevices.block.talos.dev" => "block.DevicesController",
        "Disks.block.talos.dev" => "block.DisksController",
        "SystemDisks.block.talos.dev" => "block.SystemDiskController",
        _ => "block.DiscoveryController",
    };
    Draft::new("runtime", kind, id, owner, spec, yaml)
}
