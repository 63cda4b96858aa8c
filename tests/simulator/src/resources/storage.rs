//! Resources about the volumes of Talos. In container mode, they are directories, as in the recordings.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde::Deserialize;

use super::Draft;
use super::disks::{PARTITIONS, partition_name};
use crate::config::UserVolume;
use crate::node::{Node, UserPartition};
use crate::proto::specs;
use crate::spec::ms;

pub fn drafts(node: &Node, kind: &str) -> Vec<Draft> {
    match kind {
        "VolumeStatuses.block.talos.dev" => volumes(node).into_iter().map(Volume::draft).collect(),
        "VolumeConfigs.block.talos.dev" => configs(node),
        _ => Vec::new(),
    }
}

/// Returns the IDs of the current volumes, which Reset uses as labels.
pub fn volume_labels(node: &Node) -> Vec<String> {
    volumes(node).into_iter().map(|volume| volume.id).collect()
}

/// `ENCRYPTION_KEY_TPM`.
const TPM_KEY: i32 = 3;

/// Only user volumes have a configuration, because no client reads the others.
fn configs(node: &Node) -> Vec<Draft> {
    if node.read(|state| state.config.is_none()) {
        return Vec::new();
    }
    let draft = |name: &String, keys: Vec<specs::EncryptionKey>| {
        let locked = !keys.is_empty();
        let spec = specs::VolumeConfig {
            r#type: 0,
            encryption: Some(specs::EncryptionSpec {
                provider: i32::from(locked),
                keys,
            }),
        };
        let encryption = if locked {
            "encryption:\n    provider: luks2\n    keys:\n        - slot: 0\n          type: nodeID\n          lockToState: true\n"
        } else {
            ""
        };
        Draft::new(
            "runtime",
            "VolumeConfigs.block.talos.dev",
            &format!("u-{name}"),
            "block.VolumeConfigController",
            &spec,
            format!("type: partition\nprovisioning: {{}}\n{encryption}locator: {{}}\n"),
        )
    };
    let key = specs::EncryptionKey {
        slot: 0,
        r#type: 1,
        lock_to_state: true,
    };
    let tpm_key = specs::EncryptionKey {
        slot: 0,
        r#type: TPM_KEY,
        lock_to_state: false,
    };
    let declared = node
        .read(|state| Some(state.config.as_ref()?.volumes.clone()))
        .unwrap_or_default();
    let with_tpm = declared.iter().filter(|volume| volume.has_tpm_key);
    let with_tpm = with_tpm.filter_map(|volume| Some(volume.id.strip_prefix("u-")?.to_owned()));
    let spec = &node.machine.spec;
    let plain = spec.user_volumes.iter().map(|name| draft(name, Vec::new()));
    let locked = spec.locked_volumes.iter();
    plain
        .chain(locked.map(|name| draft(name, vec![key])))
        .chain(with_tpm.map(|name| draft(&name, vec![tpm_key])))
        .collect()
}

struct Volume {
    id: String,
    user: bool,
    proto: Vec<u8>,
    yaml: String,
}

/// Volumes that are directories, with specs recorded on a real node.
#[derive(Deserialize)]
struct Recorded {
    yaml: String,
    proto: String,
}

static DIRECTORIES: LazyLock<BTreeMap<String, Recorded>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../data/volumes.json")).unwrap_or_default()
});

fn volumes(node: &Node) -> Vec<Volume> {
    let (configured, disk) = node.read(|state| {
        let disk = state.system_disk().map(|disk| disk.name.clone());
        (state.config.is_some(), disk)
    });
    let container = node.machine.spec.container;
    let mut volumes = Vec::new();
    volumes.push(match &disk {
        _ if container => Volume::waiting("META"),
        Some(disk) => Volume::partition("META", disk, 4),
        None => Volume::missing("META"),
    });
    for (id, recorded) in &*DIRECTORIES {
        let mut separate = (7..).zip(&node.machine.spec.separate_partitions);
        let separate = separate.find_map(|(index, label)| (label == id).then_some(index));
        let partition = match id.as_str() {
            "STATE" => 5,
            "EPHEMERAL" => 6,
            _ => separate.unwrap_or_default(),
        };
        if !configured && id != "STATE" {
            continue;
        }
        volumes.push(match (&disk, partition) {
            (Some(disk), 5..) if configured && !container => Volume::partition(id, disk, partition),
            (_, 5..) if !container => Volume::missing(id),
            _ => Volume {
                id: id.clone(),
                user: false,
                proto: STANDARD.decode(&recorded.proto).unwrap_or_default(),
                yaml: recorded.yaml.clone(),
            },
        });
    }
    if configured {
        let names = node.machine.spec.user_volumes.iter();
        volumes.extend(names.map(|name| Volume {
            user: true,
            ..Volume::partition(&format!("u-{name}"), "sdb", 1)
        }));
        let names = node.machine.spec.locked_volumes.iter();
        volumes.extend(names.map(|name| Volume::locked(&format!("u-{name}"))));
        let names = node.read(|state| state.user_directories.clone());
        let directory = |name: &String| Volume::directory(&format!("u-{name}"));
        volumes.extend(names.iter().map(directory));
        let declared = node.read(|state| Some(state.config.as_ref()?.volumes.clone()));
        for volume in declared.unwrap_or_default() {
            if !volumes.iter().any(|known| known.id == volume.id) {
                volumes.push(declared_volume(node, &volume));
            }
        }
    }
    volumes
}

fn declared_volume(node: &Node, volume: &UserVolume) -> Volume {
    let partitions = node.read(|state| state.user_partitions.clone());
    let partition = partitions.iter().find(|known| known.label == volume.id);
    let creation = ms(node.shared.timings.volume);
    let status = match partition {
        None => Volume::failed(&volume.id, "no disks matched for volume"),
        Some(partition)
            if node.read(|state| {
                partition.located_on != state.boot_id
                    && state.disks.iter().all(|disk| disk.name != partition.disk)
            }) =>
        {
            Volume::failed(&volume.id, "no disks matched selector for volume")
        }
        Some(UserPartition { created, .. }) if created.elapsed() < creation => {
            Volume::waiting(&volume.id)
        }
        Some(partition)
            if volume.has_tpm_key && !node.read(|state| state.has_opened(&volume.id)) =>
        {
            let why = if node.read(|state| state.is_tpm_locked) {
                "error formatting and encrypting volume: failed to lock PCR 11, as it is in the wrong state, a reboot might be required"
            } else {
                "error formatting and encrypting volume: open /run/systemd/tpm2-pcr-public-key.pem: no such file or directory"
            };
            let location = format!("/dev/{}", partition_name(&partition.disk, partition.index));
            Volume::failed_at(&volume.id, why, location)
        }
        Some(UserPartition { created, .. })
            if volume.is_encrypted && created.elapsed() < creation * 2 =>
        {
            Volume::failed(&volume.id, "error opening encrypted volume")
        }
        Some(partition) => Volume::partition(&volume.id, &partition.disk, partition.index),
    };
    Volume {
        user: true,
        ..status
    }
}

impl Volume {
    fn waiting(id: &str) -> Self {
        let yaml = "phase: waiting\ntype: partition\n".to_owned();
        Self {
            id: id.to_owned(),
            user: false,
            proto: specs::VolumeStatus::default().encode_to_vec(),
            yaml,
        }
    }

    fn failed(id: &str, why: &str) -> Self {
        Self::failed_at(id, why, String::new())
    }

    fn failed_at(id: &str, why: &str, location: String) -> Self {
        let spec = specs::VolumeStatus {
            phase: 1,
            location,
            error_message: why.to_owned(),
            ..specs::VolumeStatus::default()
        };
        Self {
            id: id.to_owned(),
            user: false,
            proto: spec.encode_to_vec(),
            yaml: format!("phase: failed\ntype: partition\nerrorMessage: {why:?}\n"),
        }
    }

    fn missing(id: &str) -> Self {
        let spec = specs::VolumeStatus {
            phase: 2,
            ..specs::VolumeStatus::default()
        };
        let yaml = "phase: missing\ntype: partition\n".to_owned();
        Self {
            id: id.to_owned(),
            user: false,
            proto: spec.encode_to_vec(),
            yaml,
        }
    }

    fn directory(id: &str) -> Self {
        let spec = specs::VolumeStatus {
            phase: 6,
            ..specs::VolumeStatus::default()
        };
        Self {
            id: id.to_owned(),
            user: true,
            proto: spec.encode_to_vec(),
            yaml: "phase: ready\ntype: directory\n".to_owned(),
        }
    }

    fn partition(id: &str, disk: &str, index: u32) -> Self {
        let size = PARTITIONS
            .iter()
            .find(|(_, label, _)| *label == id)
            .map_or(10 << 30, |(_, _, size)| *size);
        let location = format!("/dev/{}", partition_name(disk, index));
        let yaml = format!(
            "phase: ready\ntype: partition\nlocation: {location}\nparentLocation: /dev/{disk}\nparentID: {disk}\nsize: {size}\n"
        );
        let spec = specs::VolumeStatus {
            phase: 6,
            location,
            parent_location: format!("/dev/{disk}"),
            size,
            parent_id: disk.to_owned(),
            ..specs::VolumeStatus::default()
        };
        Self {
            id: id.to_owned(),
            user: false,
            proto: spec.encode_to_vec(),
            yaml,
        }
    }

    /// Returns a volume that is encrypted with a key that requires the salt in STATE.
    fn locked(id: &str) -> Self {
        let mut volume = Self::partition(id, "sdb", 1);
        let mut spec = specs::VolumeStatus::decode(volume.proto.as_slice()).unwrap_or_default();
        spec.encryption_provider = 1;
        spec.configured_encryption_keys = vec!["nodeID".to_owned()];
        spec.encryption_locked_to_state = true;
        volume.user = true;
        volume.proto = spec.encode_to_vec();
        volume.yaml.push_str(
            "encryptionProvider: luks2\nconfiguredEncryptionKeys:\n    - nodeID\nencryptionLockedToState: true\n",
        );
        volume
    }

    fn draft(self) -> Draft {
        let kind = "VolumeStatuses.block.talos.dev";
        let spec = specs::VolumeStatus::default();
        let mut draft = Draft::new(
            "runtime",
            kind,
            &self.id,
            "block.VolumeManagerController",
            &spec,
            self.yaml,
        );
        draft.proto = self.proto;
        let label = if self.user {
            "talos.dev/user-volume"
        } else {
            "talos.dev/system-volume"
        };
        draft.labels.push((label, String::new()));
        draft
    }
}
