//! Data of nodes, in types of this crate.

use ichor_crds::MachineIdentity;
use std::fmt;
use std::net::IpAddr;

/// The identity of a machine [match-whole-identity].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// SMBIOS system UUID in lower case; empty if the machine has none.
    pub uuid: String,
    /// Serial number; empty if the vendor did not set one.
    pub serial: String,
    /// Permanent MAC addresses of the physical links, sorted, in lower case with colons.
    pub macs: Vec<String>,
    /// Manufacturer of the board.
    pub manufacturer: String,
    /// Product name of the board.
    pub product: String,
    /// If `macs` is empty: the other links, which do not identify the machine.
    pub other_links: Vec<OtherLink>,
}

/// A network link that does not identify a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherLink {
    /// Name, such as `eth0`.
    pub name: String,
    /// Why its address does not identify the machine.
    pub why: LinkDefect,
}

/// Why the address of a link does not identify a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkDefect {
    /// It is not an Ethernet link.
    NotEthernet,
    /// It is a virtual link of this kind, such as `veth` or `bond`.
    Virtual(String),
    /// It has no MAC address.
    NoAddress,
}

impl Identity {
    /// The fields that identify the machine.
    pub fn machine(&self) -> MachineIdentity {
        MachineIdentity {
            uuid: self.uuid.clone(),
            serial: self.serial.clone(),
            macs: self.macs.clone(),
        }
    }
}

/// The cluster in the configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterInfo {
    /// Cluster ID, as in the secrets bundle.
    pub id: String,
    /// Cluster name.
    pub name: String,
}

/// A machine that Talos has discovered in its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMember {
    /// Hostname, with its domain if it has one.
    pub hostname: String,
    /// Addresses.
    pub addresses: Vec<IpAddr>,
    /// Whether it is a control plane.
    pub control_plane: bool,
}

/// The configured type of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MachineType {
    /// Not configured.
    #[default]
    Unknown,
    /// A control plane. Old configurations call the first one `init`.
    ControlPlane,
    /// A worker.
    Worker,
}

/// Machine stage as reported by Talos.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// A stage that this version of Ichor does not know.
    #[default]
    Unknown,
    /// The machine is booting.
    Booting,
    /// Talos is being installed to disk.
    Installing,
    /// The machine waits for a configuration.
    Maintenance,
    /// The machine is running.
    Running,
    /// The machine is rebooting.
    Rebooting,
    /// The machine is shutting down.
    ShuttingDown,
    /// The machine is being reset.
    Resetting,
    /// Talos is being upgraded.
    Upgrading,
}

impl Stage {
    const NAMES: [(Self, &'static str); 9] = [
        (Self::Unknown, "unknown"),
        (Self::Booting, "booting"),
        (Self::Installing, "installing"),
        (Self::Maintenance, "maintenance"),
        (Self::Running, "running"),
        (Self::Rebooting, "rebooting"),
        (Self::ShuttingDown, "shutting down"),
        (Self::Resetting, "resetting"),
        (Self::Upgrading, "upgrading"),
    ];

    /// Converts the protobuf value.
    pub(crate) fn from_number(number: i32) -> Self {
        usize::try_from(number)
            .ok()
            .and_then(|at| Self::NAMES.get(at))
            .map_or(Self::Unknown, |(stage, _)| *stage)
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::NAMES.iter().find(|(stage, _)| stage == self);
        f.write_str(name.map_or("unknown", |(_, name)| name))
    }
}

/// Stage and readiness of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineStatus {
    /// The stage.
    pub stage: Stage,
    /// Whether Talos reports the machine as ready. This is also the case during a reset [talos-sequences].
    pub ready: bool,
}

/// The Talos version of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// Version tag, such as `v1.14.0`; empty if the node does not report it.
    pub tag: String,
    /// CPU architecture, such as `amd64`.
    pub arch: String,
    /// Platform, such as `metal`.
    pub platform: String,
}

/// A volume managed by Talos.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Name, such as `EPHEMERAL` or `u-data`.
    pub name: String,
    /// Phase, such as `ready`.
    pub phase: &'static str,
    /// Why the phase is `failed`, in Ichor's own words; `None` if the reason is not known.
    pub failure: Option<&'static str>,
    /// The device; empty for directories and volumes that are not located.
    pub location: String,
    /// The parent device.
    pub parent: String,
    /// The mounted device. For an open encrypted volume, it differs from `location`.
    pub mounted: String,
    /// Size in bytes; 0 if unknown.
    pub size: u64,
    /// The encryption of the volume.
    pub encryption: Encryption,
    /// Whether one of its keys is in the TPM. It is false if the role may not read that.
    pub has_tpm_key: bool,
    /// Whether its only error is that the TPM is locked until the next boot.
    pub awaits_tpm: bool,
    /// Whether it is a tmpfs.
    pub is_in_memory: bool,
}

/// The requirements of a volume's encryption keys. They determine whether its data can be read after `STATE` was wiped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encryption {
    /// The volume is not encrypted.
    #[default]
    None,
    /// At least one key requires only the machine, its TPM or a KMS.
    Machine,
    /// All keys are passphrases in the machine's configuration.
    Passphrase,
    /// Every key requires the salt in `STATE` (`lockToState`).
    State,
    /// The volume is encrypted, but Talos does not report its keys.
    Unknown,
}

/// A disk or partition that Talos discovered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveredVolume {
    /// Name of the device, such as `sda1`.
    pub device: String,
    /// Type of the device: `disk` or `partition`.
    pub kind: String,
    /// Type of the content, such as `xfs` or `gpt`.
    pub content: String,
    /// Filesystem label.
    pub label: String,
    /// Partition label.
    pub partition_label: String,
    /// The disk that contains the partition.
    pub parent: String,
    /// Size in bytes.
    pub size: u64,
}

/// A disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// Path of the device, such as `/dev/sda`. After a reboot, it may be the path of another disk.
    pub device: String,
    /// Paths that remain the same, in `/dev/disk/by-id`. The first one contains the serial number, if any does. Talos
    /// 1.9 reports none.
    pub names: Vec<String>,
    /// Model.
    pub model: String,
    /// Serial number.
    pub serial: String,
    /// World wide identifier.
    pub wwid: String,
    /// UUID of an NVMe disk.
    pub uuid: String,
    /// Alias for kernel modules.
    pub modalias: String,
    /// Path in the buses of the machine.
    pub bus_path: String,
    /// Transport, such as `nvme` or `sata`.
    pub transport: String,
    /// Whether the disk is rotational.
    pub rotational: bool,
    /// Size in bytes.
    pub size: u64,
    /// Whether Talos is installed on it.
    pub system: bool,
    /// Whether the disk is read-only.
    pub readonly: bool,
    /// Underlying devices of a mirror, a volume group or an encrypted device.
    pub members: Vec<String>,
}

/// The hardware of a machine, for its approval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hardware {
    /// The disks, without CD drives.
    pub disks: Vec<HardwareDisk>,
    /// The physical links.
    pub links: Vec<HardwareLink>,
}

/// A disk and its use. If Talos is installed on any disk of a machine, it is not installed again, whatever disk the
/// configuration names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HardwareDisk {
    /// The disk.
    pub disk: Disk,
    /// Whether it is the medium from which Talos was started to be installed on another disk.
    pub boot_medium: bool,
    /// Whether it is a part of a mirror, a volume group or an encrypted device.
    pub member: bool,
    /// Labels or types of its partitions, or the type of the data on the whole disk, such as `xfs` or `lvm2-pv`. Empty
    /// only if Talos has probed the disk and found nothing. Some versions do not recognise a part of a stopped mirror.
    /// EPHEMERAL is first, and left out if a reset has wiped it.
    pub contents: Vec<String>,
}

/// The state of the first installation of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installation {
    /// Whether Talos pulls or runs the installer.
    pub is_running: bool,
    /// Why it waits or has failed, in the words of the machine. Each attempt clears this.
    pub error: Option<String>,
}

/// The image that a machine has booted. Texts that it does not report are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootImage {
    /// ID of its schematic, if an Image Factory has built it.
    pub schematic: String,
    /// Host of that Image Factory.
    pub factory: String,
    /// URL of that Image Factory.
    pub factory_url: String,
    /// Text of the schematic. It may contain secrets.
    pub definition: String,
    /// Platform, such as `metal`.
    pub platform: String,
    /// Whether it was started with Secure Boot; `None` if the machine does not report it.
    pub secure_boot: Option<bool>,
    /// Whether systemd-boot has started it as a unified kernel image; `None` if the machine does not report it.
    pub uki: Option<bool>,
    /// Names of its system extensions.
    pub extensions: Vec<String>,
}

/// A physical network link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HardwareLink {
    /// Name, such as `eth0`. It may change on reboot.
    pub name: String,
    /// Permanent MAC address, in lower case with colons.
    pub mac: String,
    /// Whether a cable is connected.
    pub up: bool,
}

/// A running service of a node. Talos does not list the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// Name, such as `etcd`, `kubelet` or `trustd`.
    pub id: String,
    /// Whether its last health check succeeded. Also set before the first check, and for services without checks.
    pub healthy: bool,
}

/// A member of etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdMember {
    /// Member ID.
    pub id: u64,
    /// Hostname; empty while the member joins.
    pub hostname: String,
    /// Peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether the member is a learner, which does not vote.
    pub learner: bool,
}

/// The status of one node's etcd member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdStatus {
    /// ID of the member that answered.
    pub member_id: u64,
    /// ID of the leader; 0 if there is none.
    pub leader: u64,
    /// Number of reported errors. Without quorum, the call succeeds but reports errors here.
    pub errors: usize,
    /// Whether the member is a learner, which does not vote.
    pub learner: bool,
    /// Size of its database file, in bytes.
    pub db_size: i64,
    /// Bytes of that file that are in use.
    pub db_size_in_use: i64,
    /// The errors that are alarms. Every member lists those of all members.
    pub alarms: Vec<ichor_crds::EtcdAlarm>,
}

impl EtcdStatus {
    /// Whether the member is part of a quorum, according to its own status. With the alarm NOSPACE, it still votes, and its data is current.
    pub fn is_healthy(&self) -> bool {
        let is_harmless = |it: &&ichor_crds::EtcdAlarm| **it == ichor_crds::EtcdAlarm::NoSpace;
        self.errors == self.alarms.iter().filter(is_harmless).count() && self.leader != 0
    }
}
