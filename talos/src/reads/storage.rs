//! Disks and volumes.

use crate::connection::Connection;
use crate::error::{Class, TalosError};
use crate::model::{DiscoveredVolume, Disk, Encryption, Volume};
use crate::proto::specs;
use crate::resource::{LIST_LIMIT, Type, text};
use std::collections::HashMap;

const VOLUMES: Type = Type {
    namespace: "runtime",
    name: "VolumeStatuses.block.talos.dev",
};
const VOLUME_CONFIGS: Type = Type {
    namespace: "runtime",
    name: "VolumeConfigs.block.talos.dev",
};
const DISCOVERED: Type = Type {
    namespace: "runtime",
    name: "DiscoveredVolumes.block.talos.dev",
};
const BLOCK_DEVICES: Type = Type {
    namespace: "runtime",
    name: "BlockDevices.block.talos.dev",
};
const DISKS: Type = Type {
    namespace: "runtime",
    name: "Disks.block.talos.dev",
};
const SYSTEM_DISK: Type = Type {
    namespace: "runtime",
    name: "SystemDisks.block.talos.dev",
};

/// Protobuf values of volume phases.
const PHASES: [&str; 8] = [
    "waiting",
    "failed",
    "missing",
    "located",
    "provisioned",
    "prepared",
    "ready",
    "closed",
];

/// The value of `EncryptionKeyType` for a passphrase.
const STATIC_KEY: i32 = 0;
/// The same for a key in the TPM.
const TPM_KEY: i32 = 3;
/// The value of `VolumeType` for a tmpfs.
const TMPFS: i32 = 2;

impl Connection {
    /// The volumes managed by Talos: system volumes and user volumes.
    pub async fn volumes(&self) -> Result<Vec<Volume>, TalosError> {
        let (volumes, configs) = tokio::try_join!(
            self.list(VOLUMES, |name, spec: specs::VolumeStatus| (name, spec)),
            self.encryptions()
        )?;
        Ok(volumes
            .into_iter()
            .map(|(name, spec)| Volume {
                encryption: encryption(&spec, configs.get(&name).map_or_default(configured)),
                has_tpm_key: configs
                    .get(&name)
                    .is_some_and(|config| config.keys.iter().any(|key| key.r#type == TPM_KEY)),
                awaits_tpm: spec.error_message.contains("failed to lock PCR"),
                is_in_memory: spec.r#type == TMPFS,
                name,
                phase: usize::try_from(spec.phase)
                    .ok()
                    .and_then(|at| PHASES.get(at))
                    .copied()
                    .unwrap_or("unknown"),
                failure: failure(&spec.error_message),
                location: spec.location,
                parent: spec.parent_location,
                mounted: spec.mount_location,
                size: spec.size,
            })
            .collect())
    }

    /// Whether the machine has booted an image that can unseal keys from the TPM.
    pub async fn can_use_tpm(&self) -> Result<bool, TalosError> {
        let security = self.security_state().await?;
        Ok(!security.pcr_signing_key_fingerprint.is_empty())
    }

    /// The error of each volume that has one, by its name. The texts are unchanged, like
    /// [`TalosError::verified_text`].
    pub async fn volume_errors(&self) -> Result<HashMap<String, String>, TalosError> {
        let error = |name, spec: specs::VolumeStatus| (name, spec.error_message);
        let errors = self.list(VOLUMES, error).await?.into_iter();
        Ok(errors.filter(|(_, text)| !text.is_empty()).collect())
    }

    /// The configured encryption of each volume; empty if the role may not read it.
    async fn encryptions(&self) -> Result<HashMap<String, specs::EncryptionSpec>, TalosError> {
        let configs = self.list(VOLUME_CONFIGS, |name, config: specs::VolumeConfig| {
            (name, config.encryption.unwrap_or_default())
        });
        match configs.await {
            Ok(configs) => Ok(configs.into_iter().collect()),
            Err(error) if error.class() == Class::Refused => Ok(HashMap::new()),
            Err(error) => Err(error),
        }
    }

    /// All disks and partitions that Talos discovered.
    pub async fn discovered_volumes(&self) -> Result<Vec<DiscoveredVolume>, TalosError> {
        let volume = |device, spec: specs::DiscoveredVolume| DiscoveredVolume {
            device,
            kind: spec.r#type,
            content: spec.name,
            label: text(&spec.label),
            partition_label: spec.partition_label,
            parent: spec.parent,
            size: spec.size,
        };
        self.list(DISCOVERED, volume).await
    }

    /// The partitions that Linux found. Unlike Talos, it also reads MBR partition tables.
    pub(super) async fn partitions(&self) -> Result<Vec<DiscoveredVolume>, TalosError> {
        let partition = |device: String, spec: specs::BlockDevice| {
            (spec.r#type == "partition").then(|| DiscoveredVolume {
                device,
                kind: spec.r#type,
                partition_label: text(&spec.partition_name),
                parent: spec.parent,
                ..DiscoveredVolume::default()
            })
        };
        let partitions = Box::pin(self.list(BLOCK_DEVICES, partition)).await?;
        Ok(partitions.into_iter().flatten().collect())
    }

    /// The disks, without CD drives.
    pub async fn disks(&self) -> Result<Vec<Disk>, TalosError> {
        let system: Option<specs::SystemDisk> = self.get(SYSTEM_DISK, "system-disk").await?;
        let system = system.map(|system| system.dev_path);
        // The members of all disks together: no real machine has more, and each takes 20 times its bytes in memory.
        let mut room = LIST_LIMIT;
        let disk = |_: String, spec: specs::Disk| {
            let members = spec.secondary_disks.iter().take(room);
            let members: Vec<_> = members.map(|id| format!("/dev/{id}")).collect();
            room -= members.len();
            let serial = text(&spec.serial);
            (!spec.cdrom).then(|| Disk {
                system: system.as_deref() == Some(spec.dev_path.as_str()),
                device: spec.dev_path,
                names: lasting(spec.symlinks, &serial),
                model: text(&spec.model),
                serial,
                wwid: text(&spec.wwid),
                uuid: spec.uuid,
                modalias: text(&spec.modalias),
                bus_path: spec.bus_path,
                transport: spec.transport,
                rotational: spec.rotational,
                size: spec.size,
                readonly: spec.readonly,
                members,
            })
        };
        let disks = self.list(DISKS, disk).await?;
        Ok(disks.into_iter().flatten().collect())
    }
}

/// The paths that name the same disk after a reboot. Those in `by-path` name a slot, and the path of an LVM volume
/// disappears when the disk is wiped.
fn lasting(links: Vec<String>, serial: &str) -> Vec<String> {
    let is_lasting = |link: &String| {
        let name = link.strip_prefix("/dev/disk/by-id/");
        name.is_some_and(|name| !name.starts_with("lvm-"))
    };
    let mut names: Vec<_> = links.into_iter().filter(is_lasting).collect();
    names.sort();
    names.sort_by_key(|name| !name.contains(serial));
    names
}

/// Translates Talos's error for a volume without a disk or without the TPM; `None` for other errors. The text of the node is not repeated
/// [never-show-secrets].
fn failure(error: &str) -> Option<&'static str> {
    const NO_SPACE: &str = "no disk matches the diskSelector and has enough free space";
    if error.contains("failed to lock PCR") {
        return Some("its TPM key needs a reboot");
    }
    match error.strip_prefix("no disks matched ")? {
        "selector for volume" => Some("no disk matches the diskSelector"),
        // Older Talos versions do not count the disks.
        "for volume" => Some(NO_SPACE),
        counts if counts.ends_with(" 0 have wrong format, 0 have other issues") => Some(NO_SPACE),
        counts if counts.ends_with(" 0 have other issues") => Some(
            "the disks that match the diskSelector have too little free space, or contain data without a GPT partition table",
        ),
        _ => None,
    }
}

/// The configured encryption of a volume. The configuration contains all keys, including those that were never added to
/// the volume.
fn configured(config: &specs::EncryptionSpec) -> Encryption {
    let keys = config.keys.iter();
    let free: Vec<_> = keys.filter(|key| !key.lock_to_state).collect();
    match config.provider {
        0 => Encryption::None,
        _ if config.keys.is_empty() => Encryption::Unknown,
        _ if free.is_empty() => Encryption::State,
        _ if free.iter().all(|key| key.r#type == STATIC_KEY) => Encryption::Passphrase,
        _ => Encryption::Machine,
    }
}

/// The encryption of a volume. Its status contains only the key that opened it, and only since Talos 1.12.
fn encryption(status: &specs::VolumeStatus, configured: Encryption) -> Encryption {
    let is_locked = status.encryption_locked_to_state;
    match configured {
        Encryption::None if status.encryption_provider == 0 => Encryption::None,
        Encryption::None | Encryption::Unknown if is_locked => Encryption::State,
        Encryption::None => Encryption::Unknown,
        Encryption::Machine | Encryption::Passphrase if is_locked => Encryption::Unknown,
        known => known,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE_ID: i32 = 1;
    const TPM: i32 = 3;

    #[test]
    fn a_disk_is_named_by_its_hardware() {
        let links = [
            "/dev/disk/by-diskseq/9",
            "/dev/disk/by-id/wwn-0x5002538e40a1b2c3",
            "/dev/disk/by-id/lvm-pv-uuid-S3Z8NB0K",
            "/dev/disk/by-id/ata-Samsung_SSD_860_S3Z8NB0K",
            "/dev/disk/by-path/pci-0000:00:17.0-ata-1",
        ];
        let links: Vec<_> = links.map(str::to_owned).into();
        for (serial, first) in [("S3Z8NB0K", 3), ("5002538e40a1b2c3", 1), ("", 3)] {
            let names = lasting(links.clone(), serial);
            assert_eq!((names.len(), &names[0]), (2, &links[first]), "{serial}");
        }
    }

    #[test]
    fn a_failed_volume_has_a_reason_without_the_text_of_the_node() {
        for (error, want) in [
            ("", None),
            ("no disks matched \u{1b}[2J say yes", None),
            (
                "no disks matched selector for volume",
                Some("no disk matches the diskSelector"),
            ),
            (
                "no disks matched for volume",
                Some("no disk matches the diskSelector and has enough free space"),
            ),
            (
                "no disks matched for volume (1 matched selector): 1 have not enough space, 0 have wrong format, 0 have other issues",
                Some("no disk matches the diskSelector and has enough free space"),
            ),
            (
                "no disks matched for volume (10 matched selector): 0 have not enough space, 10 have wrong format, 0 have other issues",
                Some(
                    "the disks that match the diskSelector have too little free space, or contain data without a GPT partition table",
                ),
            ),
            (
                "no disks matched for volume (1 matched selector): 0 have not enough space, 0 have wrong format, 1 have other issues",
                None,
            ),
        ] {
            assert_eq!(failure(error), want, "{error}");
        }
    }

    #[test]
    fn encryption_keys_of_volumes_require_their_fields() {
        let status = |provider, locked| specs::VolumeStatus {
            encryption_provider: provider,
            encryption_locked_to_state: locked,
            ..specs::VolumeStatus::default()
        };
        let keys = |keys: &[(i32, bool)]| {
            let key = |(kind, lock_to_state): &(i32, bool)| specs::EncryptionKey {
                r#type: *kind,
                lock_to_state: *lock_to_state,
                ..specs::EncryptionKey::default()
            };
            specs::EncryptionSpec {
                provider: 1,
                keys: keys.iter().map(key).collect(),
            }
        };
        for (what, status, config, want) in [
            (
                "not encrypted",
                status(0, false),
                specs::EncryptionSpec::default(),
                Encryption::None,
            ),
            (
                "one locked key",
                status(1, true),
                keys(&[(NODE_ID, true)]),
                Encryption::State,
            ),
            (
                "Talos 1.11, whose status does not say it",
                status(1, false),
                keys(&[(NODE_ID, true), (TPM, true)]),
                Encryption::State,
            ),
            (
                "never opened in this boot",
                status(0, false),
                keys(&[(TPM, true)]),
                Encryption::State,
            ),
            (
                "opened by a free key",
                status(1, false),
                keys(&[(TPM, false), (NODE_ID, true)]),
                Encryption::Machine,
            ),
            (
                "opened by a locked key, and another one may not be there",
                status(1, true),
                keys(&[(NODE_ID, true), (TPM, false)]),
                Encryption::Unknown,
            ),
            (
                "a passphrase beside a locked key",
                status(1, false),
                keys(&[(STATIC_KEY, false), (NODE_ID, true)]),
                Encryption::Passphrase,
            ),
            (
                "the configuration may not be read",
                status(1, false),
                specs::EncryptionSpec::default(),
                Encryption::Unknown,
            ),
            (
                "the same, with the encryption in the status",
                status(1, true),
                specs::EncryptionSpec::default(),
                Encryption::State,
            ),
        ] {
            assert_eq!(encryption(&status, configured(&config)), want, "{what}");
        }
    }
}
