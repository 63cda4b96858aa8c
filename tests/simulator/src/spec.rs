//! The specification of a fleet, from a YAML file or a test.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A fleet of simulated machines.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct FleetSpec {
    /// Clusters for which the simulator creates bundles and configurations.
    pub clusters: Vec<ClusterSpec>,
    /// Machines.
    pub nodes: Vec<NodeSpec>,
    /// Durations of operations.
    pub timings: Timings,
    /// Port of the Talos API. Only tests of other ports change it.
    pub port: Option<u16>,
}

impl FleetSpec {
    /// Parses a fleet file.
    pub fn parse(yaml: &str) -> anyhow::Result<Self> {
        Ok(serde_saphyr::from_str(yaml)?)
    }
}

/// A cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ClusterSpec {
    /// Name, also `clusterName` on the nodes.
    pub name: String,
    /// The bundle as YAML. It is generated if neither this nor `bundleFile` is set.
    pub bundle: Option<String>,
    /// File with the bundle.
    pub bundle_file: Option<String>,
    /// Whether a generated bundle has P-384 CAs, as with Talos 1.15.
    pub p384: bool,
    /// URL of the Kubernetes API in the nodes' configuration.
    pub endpoint: Option<String>,
    /// Kubeconfig file of the cluster's Kubernetes API. If it is set, the simulator maintains the Nodes like kubelets.
    pub kubeconfig: Option<String>,
    /// Whether etcd is already bootstrapped for nodes that start configured. If not, all control planes of the cluster are in the fleet, and
    /// workers wait for one of them.
    pub bootstrapped: Option<bool>,
}

/// Role in the machine configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// `controlplane`
    #[default]
    ControlPlane,
    /// `worker`
    Worker,
}

/// The initial state of a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StartMode {
    /// Without a configuration.
    #[default]
    Maintenance,
    /// Running with a configuration of its cluster.
    Configured,
    /// Powered off.
    Off,
}

/// A machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct NodeSpec {
    /// Name in the fleet. It is also the default hostname.
    pub name: String,
    /// Address the API listens on (127.0.0.0/8 or ::1).
    pub address: IpAddr,
    /// Whether `address` may be outside loopback, as that of a Pod is.
    pub routable: bool,
    /// Hostname.
    pub hostname: Option<String>,
    /// SMBIOS UUID. By default, it is derived from the name.
    pub uuid: Option<String>,
    /// SMBIOS serial number. The default is `SN-NAME`.
    pub serial: Option<String>,
    /// Permanent MAC addresses of physical links. By default, there is one, which is derived from the name.
    pub macs: Option<Vec<String>>,
    /// Whether the driver of the links reports permanent addresses. If not, `macs` are only the current ones.
    pub permanent_macs: bool,
    /// SMBIOS manufacturer.
    pub manufacturer: String,
    /// SMBIOS product.
    pub product: String,
    /// The initial state.
    pub mode: StartMode,
    /// Role, if it starts configured.
    pub role: Role,
    /// Cluster, if it starts configured.
    pub cluster: Option<String>,
    /// Configuration, if it starts configured. By default, it is a minimal one of its cluster.
    pub config: Option<String>,
    /// Disks. The default is `sda`, with Talos on it if the machine starts configured.
    pub disks: Vec<DiskSpec>,
    /// Data on disks without Talos, until Talos is installed there.
    pub data: Vec<DataSpec>,
    /// Names of disks that Talos could not probe.
    pub unprobed_disks: Vec<String>,
    /// Mirrors, volume groups and encrypted devices.
    pub mirrors: Vec<MirrorSpec>,
    /// Names of user volumes (shown as `u-NAME`).
    pub user_volumes: Vec<String>,
    /// Names of user volumes whose only key requires STATE (shown as `u-NAME`).
    pub locked_volumes: Vec<String>,
    /// Names of user volumes that are directories on EPHEMERAL (shown as `u-NAME`).
    pub user_directories: Vec<String>,
    /// Which of the volumes ETCD, KUBELET, CRI and LOG are partitions, and not directories on EPHEMERAL.
    pub separate_partitions: Vec<String>,
    /// The image that the machine has booted, until an upgrade.
    pub image: ImageSpec,
    /// The version of Talos, until an upgrade.
    pub talos_version: String,
    /// Container mode as in the recordings, without disks and without permanent addresses of links.
    pub container: bool,
    /// The time server that DHCP names. Without one, Talos uses its default server.
    pub dhcp_time_server: Option<String>,
    /// Overrides of the Kubernetes Node that it registers.
    pub kubernetes_node: KubernetesNode,
}

impl Default for NodeSpec {
    fn default() -> Self {
        Self {
            name: String::new(),
            address: IpAddr::from([127, 0, 0, 1]),
            routable: false,
            hostname: None,
            uuid: None,
            serial: None,
            macs: None,
            permanent_macs: true,
            manufacturer: "QEMU".to_owned(),
            product: "Standard PC (Q35 + ICH9, 2009)".to_owned(),
            mode: StartMode::default(),
            role: Role::default(),
            cluster: None,
            config: None,
            disks: Vec::new(),
            data: Vec::new(),
            unprobed_disks: Vec::new(),
            mirrors: Vec::new(),
            user_volumes: Vec::new(),
            locked_volumes: Vec::new(),
            user_directories: Vec::new(),
            separate_partitions: Vec::new(),
            image: ImageSpec::default(),
            talos_version: "v1.14.0-beta.1".to_owned(),
            container: false,
            dhcp_time_server: Some("ntp.example".to_owned()),
            kubernetes_node: KubernetesNode::default(),
        }
    }
}

impl NodeSpec {
    /// Returns a machine in maintenance mode.
    pub fn maintenance(name: &str, address: &str) -> anyhow::Result<Self> {
        Ok(Self {
            name: name.to_owned(),
            address: address.parse()?,
            ..Self::default()
        })
    }

    /// Returns a running member of a cluster.
    pub fn member(name: &str, address: &str, cluster: &str, role: Role) -> anyhow::Result<Self> {
        Ok(Self {
            mode: StartMode::Configured,
            role,
            cluster: Some(cluster.to_owned()),
            ..Self::maintenance(name, address)?
        })
    }
}

/// An image of Talos. The default is that of the Image Factory without extensions.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ImageSpec {
    /// ID of the schematic. Only images of the Image Factory have one.
    pub schematic: Option<String>,
    /// Names of system extensions.
    pub extensions: Vec<String>,
    /// Whether it was started with Secure Boot.
    pub secure_boot: bool,
    /// Whether `SELinux` is enforcing.
    pub enforces_selinux: bool,
    /// The platform, such as `nocloud`.
    pub platform: String,
    /// The text of the schematic.
    pub definition: String,
    /// URL of the factory that has built it.
    pub factory: String,
}

impl ImageSpec {
    /// Whether systemd-boot starts it. A simulated machine without Secure Boot has GRUB.
    pub fn has_sd_boot(&self) -> bool {
        self.secure_boot
    }
}

impl Default for ImageSpec {
    fn default() -> Self {
        let empty = "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba";
        Self {
            schematic: Some(empty.to_owned()),
            extensions: Vec::new(),
            secure_boot: false,
            enforces_selinux: false,
            platform: "metal".to_owned(),
            definition: "customization: {}\n".to_owned(),
            factory: "https://factory.talos.dev/".to_owned(),
        }
    }
}

/// Overrides of the Kubernetes Node of a machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct KubernetesNode {
    /// Whether to register no Node.
    pub skip: bool,
    /// Name, if it differs from the hostname.
    pub name: Option<String>,
    /// System UUID. An empty string omits it.
    pub system_uuid: Option<String>,
    /// Internal address.
    pub internal_ip: Option<String>,
}

/// A disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct DiskSpec {
    /// Name in the kernel, such as `sda`.
    pub name: String,
    /// Bytes.
    pub size: u64,
    /// Model.
    pub model: String,
    /// Serial.
    pub serial: String,
    /// Path in the buses of the machine. By default, each disk has its own PCI slot.
    pub bus_path: String,
    /// Whether Talos is installed here.
    pub system: bool,
    /// Read-only.
    pub readonly: bool,
    /// WWID. A disk with one is a SATA disk.
    pub wwid: String,
    /// Whether the kernel calls it rotational.
    pub rotational: bool,
}

impl DiskSpec {
    /// Returns a SATA disk as Talos reports it: without a serial number, which is only a part of its WWID.
    pub fn sata(name: &str, serial: &str) -> Self {
        let model = "QEMU HARDDISK";
        Self {
            name: name.to_owned(),
            size: 20 << 30,
            model: model.to_owned(),
            wwid: format!("t10.ATA     {model:<40}{serial}"),
            rotational: true,
            ..Self::default()
        }
    }

    /// Returns a virtio disk as Talos reports it: without a model, and rotational.
    pub fn virtio(name: &str, serial: &str) -> Self {
        Self {
            name: name.to_owned(),
            size: 20 << 30,
            serial: serial.to_owned(),
            rotational: true,
            ..Self::default()
        }
    }

    pub(crate) fn transport(&self) -> &'static str {
        if self.wwid.is_empty() {
            "virtio"
        } else {
            "sata"
        }
    }

    /// Returns the links that udev creates for the disk.
    pub(crate) fn links(&self) -> Vec<String> {
        let serial = Some(&self.serial).filter(|serial| !serial.is_empty());
        let link = serial.map(|serial| format!("/dev/disk/by-id/virtio-{serial}"));
        link.into_iter().collect()
    }
}

/// A partition, or a file system on a whole disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct DataSpec {
    /// Name of the disk, such as `sdb`.
    pub disk: String,
    /// Number of the partition. Without it, the file system is on the whole disk.
    pub partition: Option<u32>,
    /// Whether the partition table of the disk is an MBR.
    pub mbr: bool,
    /// Type, such as `xfs` or `luks`. Talos's installation medium is `iso9660`.
    pub content: String,
    /// Label of the file system, such as `TALOS_V1_14_0`.
    pub label: String,
}

/// A device that consists of disks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct MirrorSpec {
    /// Name in the kernel, such as `md0` or `dm-0`.
    pub name: String,
    /// Names of the disks.
    pub members: Vec<String>,
}

/// Durations of operations, in milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Timings {
    /// From the response of ApplyConfiguration in maintenance mode until the API stops.
    pub apply: u64,
    /// From a change of the active configuration until the address and the firewall follow.
    pub network: u64,
    /// Duration of the installation of Talos.
    pub install: u64,
    /// From power on or restart until the API starts.
    pub boot: u64,
    /// Time for which a boot that cannot write its files waits before the machine reboots.
    pub boot_pause: u64,
    /// From the start of the configured API until the container runtime is healthy. Bootstrap is accepted then.
    pub runtime: u64,
    /// From the start of the services until the machine has discovered the others of its cluster.
    pub discovery: u64,
    /// From the start of the container runtime until the kubelet runs. A worker with Talos 1.14 is at stage `running` meanwhile.
    pub kubelet: u64,
    /// From then until its Node can be ready.
    pub node: u64,
    /// Time for which the API of a worker with disks outlives its kubelet in a reboot or a reset.
    pub linger: u64,
    /// From the stop of the API after the first installation until the restart.
    pub kexec: u64,
    /// From the creation of a user volume until it is ready. An encrypted one is `failed` for as long again.
    pub volume: u64,
    /// From ready until stage `running`.
    pub ready: u64,
    /// Time for which the API answers with an error after the daemon behind it has stopped.
    pub socket_gone: u64,
    /// From Bootstrap or join until etcd runs.
    pub etcd: u64,
    /// Time as a learner.
    pub learner: u64,
    /// From the response of Reset until stage `resetting`.
    pub reset_begin: u64,
    /// Time limit for the cordon of the machine's Kubernetes Node before a drain.
    pub cordon: u64,
    /// Time limit for the drain.
    pub drain: u64,
    /// Pause between attempts to evict a pod.
    pub evict_retry: u64,
    /// Time for which stage `rebooting` or `shutting down` is served after the kubelet has stopped.
    pub reboot_serve: u64,
    /// Time for which stage `resetting` is served after the member has left.
    pub reset_serve: u64,
    /// From the stop of the API until power off or restart.
    pub stop: u64,
    /// From power off until power on during a reboot.
    pub down: u64,
    /// From the failure of a sequence until the restart.
    pub failure: u64,
    /// Pause between attempts to leave an unhealthy etcd.
    pub leave_retry: u64,
    /// Time limit for leaving etcd.
    pub leave_timeout: u64,
    /// Time for which calls hang after the loss of quorum before they fail.
    pub quorum_hang: u64,
    /// Time until EtcdMemberList returns `no leader`.
    pub no_leader: u64,
    /// Time from the loss of quorum until the member resource is removed.
    pub member_gone: u64,
    /// From a change until the old API server closes its port, and from the start of etcd until the first one starts.
    pub api_server_stop: u64,
    /// From then until the new one starts.
    pub api_server_down: u64,
    /// From its start until it says that it is ready.
    pub api_server_ready: u64,
    /// The longest pause of a controller that keeps failing. Its first pause is about half a second.
    pub controller_pause: u64,
    /// Interval of kubelet heartbeats. Kubelets look for changes five times as often.
    pub heartbeat: u64,
    /// Factor for the timeout of mode TRY, for tests on slow machines.
    pub trial_factor: u32,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            apply: 60,
            network: 100,
            install: 200,
            boot: 150,
            boot_pause: 60_000,
            runtime: 100,
            discovery: 300,
            kubelet: 0,
            node: 0,
            linger: 0,
            kexec: 0,
            volume: 100,
            ready: 50,
            socket_gone: 30,
            etcd: 150,
            learner: 100,
            reset_begin: 20,
            cordon: 5000,
            drain: 30_000,
            evict_retry: 200,
            reboot_serve: 30,
            reset_serve: 150,
            stop: 50,
            down: 200,
            failure: 400,
            leave_retry: 100,
            leave_timeout: 30_000,
            quorum_hang: 300,
            no_leader: 100,
            member_gone: 400,
            api_server_stop: 100,
            api_server_down: 200,
            api_server_ready: 100,
            controller_pause: 2000,
            heartbeat: 5000,
            trial_factor: 1,
        }
    }
}

impl Timings {
    /// Returns the durations of real nodes [talos-sequences].
    pub fn real() -> Self {
        Self {
            apply: 250,
            network: 250,
            install: 40_000,
            boot: 1600,
            boot_pause: 2_100_000,
            runtime: 1000,
            discovery: 3000,
            kubelet: 5000,
            node: 15_000,
            linger: 20_000,
            kexec: 40_000,
            volume: 12_000,
            ready: 3000,
            socket_gone: 100,
            etcd: 4000,
            learner: 2500,
            reset_begin: 30,
            cordon: 60_000,
            drain: 300_000,
            evict_retry: 5000,
            reboot_serve: 100,
            reset_serve: 2000,
            stop: 3000,
            down: 5000,
            failure: 55_000,
            leave_retry: 1000,
            leave_timeout: 300_000,
            quorum_hang: 10_000,
            no_leader: 2600,
            member_gone: 20_000,
            api_server_stop: 15_000,
            api_server_down: 45_000,
            api_server_ready: 15_000,
            controller_pause: 90_000,
            heartbeat: 10_000,
            trial_factor: 1,
        }
    }
}

/// Converts milliseconds to a duration.
pub(crate) fn ms(value: u64) -> Duration {
    Duration::from_millis(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_a_valid_fleet() {
        let fleet = FleetSpec::parse(include_str!("../fleet.example.yaml")).unwrap();
        assert_eq!(fleet.nodes.len(), 5);
        assert_eq!(fleet.nodes[3].role, Role::Worker);
        assert_eq!(fleet.timings.boot, 1000);
        assert_eq!(fleet.timings.stop, Timings::default().stop);
        assert!(FleetSpec::parse("nodes: [{nmae: x}]").is_err());
    }
}
