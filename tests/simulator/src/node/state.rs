//! The properties and the state of a machine.

use super::membership::Membership;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use prost_types::Timestamp;
use sha2::{Digest, Sha256};
use time::{Duration, OffsetDateTime};

use super::activate::Rollback;
use super::api_server::ApiServer;
use super::controllers::Controllers;
use super::images::Images;
use super::logs::Logs;
use super::slots::Slots;
use super::volumes::UserPartition;
use crate::config::{Kubernetes, MachineConfig, Partial};
use crate::data::Upload;
use crate::pki::{Algorithm, Authority};
use crate::proto::machine::BootstrapRequest;
use crate::spec::{DiskSpec, NodeSpec, Role, StartMode};

/// The hardware of a machine.
pub struct Machine {
    /// Name in the fleet.
    pub name: String,
    /// Hostname from the platform. A configuration may set another one.
    pub hostname: String,
    /// SMBIOS UUID.
    pub uuid: String,
    /// SMBIOS serial.
    pub serial: String,
    /// MACs of the links.
    pub macs: Vec<[u8; 6]>,
    /// The rest of the specification.
    pub spec: NodeSpec,
    /// Port of the API.
    pub port: u16,
}

/// Stages of `MachineStatus` with their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Stage {
    /// `booting`
    Booting = 1,
    /// `installing`
    Installing = 2,
    /// `maintenance`
    Maintenance = 3,
    /// `running`
    Running = 4,
    /// `rebooting`
    Rebooting = 5,
    /// `shutting down`
    ShuttingDown = 6,
    /// `resetting`
    Resetting = 7,
    /// `upgrading`
    Upgrading = 8,
}

impl Stage {
    /// Returns the stage as in YAML.
    pub fn text(self) -> &'static str {
        match self {
            Self::Booting => "booting",
            Self::Installing => "installing",
            Self::Maintenance => "maintenance",
            Self::Running => "running",
            Self::Rebooting => "rebooting",
            Self::ShuttingDown => "shutting down",
            Self::Resetting => "resetting",
            Self::Upgrading => "upgrading",
        }
    }
}

/// A sequence that holds the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequence {
    /// Starting up.
    Boot,
    /// Installing Talos.
    Install,
    /// Resetting.
    Reset,
    /// Rebooting.
    Reboot,
    /// Upgrading with MachineService.
    Upgrade,
    /// Shutting down.
    Shutdown,
}

/// The changing state of a machine.
#[allow(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other"
)]
pub struct State {
    /// Address of the API.
    pub address: IpAddr,
    /// Address from DHCP at the next boot, unless the configuration has a static one.
    pub dhcp_address: IpAddr,
    /// Disks.
    pub disks: Vec<DiskSpec>,
    /// Whether the machine has power.
    pub on: bool,
    /// Whether the API listens.
    pub serving: bool,
    /// The active configuration, or none in maintenance mode.
    pub config: Option<MachineConfig>,
    /// The version of the active configuration on this boot, and the time at which it was set.
    pub config_set: (u64, Timestamp),
    /// Configuration on disk.
    pub persistent: Option<MachineConfig>,
    /// The configuration on disk before the last save.
    pub replaced: Option<MachineConfig>,
    /// Whether STATE has an empty file instead of a configuration.
    pub has_empty_config: bool,
    /// Whether the configuration on disk was saved during this boot. Only then does Talos show it.
    pub saved: bool,
    /// The timer of a try.
    pub rollback: Option<Rollback>,
    /// The configuration with which it booted. Some settings take effect only at the next boot.
    pub booted: Option<Arc<str>>,
    /// Time at which the services of the configuration started; `None` if they ran before the fleet was started.
    pub started: Option<Instant>,
    /// Settings whose change makes the machine reboot by itself. No real machine does this.
    pub reboots_for: Vec<String>,
    /// Whether the API still serves in maintenance mode although a configuration was accepted.
    pub leaving_maintenance: bool,
    /// An apply is in progress.
    pub applying: bool,
    /// Partial documents applied in maintenance.
    pub partial: Option<Partial>,
    /// Whether the daemon behind the API has stopped. Calls fail then.
    pub daemon_gone: bool,
    /// Stage.
    pub stage: Stage,
    /// Reasons why the machine is not ready: (name, reason).
    pub unmet: Vec<(String, String)>,
    /// Boot ID.
    pub boot_id: String,
    /// Boot time, unix seconds.
    pub boot_time: i64,
    /// Node identity, kept in STATE.
    pub identity: String,
    /// The CA of the maintenance certificate, which changes with every boot.
    pub maintenance_ca: Option<Authority>,
    /// Fingerprint of the API's certificate: base64 of the SHA-256 of its public key info.
    pub fingerprint: String,
    /// The sequence that holds the lock.
    pub sequence: Option<Sequence>,
    /// If this sequence hangs: whether the API continues to respond.
    pub stall: Option<bool>,
    /// The same for the next sequence.
    pub next_stall: Option<bool>,
    /// Whether EPHEMERAL has data.
    pub ephemeral: bool,
    /// The labels of the separate partitions that exist.
    pub separate_partitions: Vec<String>,
    /// The lines about the maintenance certificate on the console of this boot.
    pub console: Vec<String>,
    /// Etcd member on disk: on ETCD if that is a partition, and otherwise on EPHEMERAL.
    pub member: Option<u64>,
    /// The member that another node removed from etcd.
    pub removed: Option<u64>,
    /// Whether the process of the member runs.
    pub etcd_running: bool,
    /// The accepted Bootstrap, until etcd has started.
    pub bootstrap: Option<BootstrapRequest>,
    /// The key of the etcd to which its member belongs, if a Bootstrap has replaced that etcd.
    pub former_etcd: Option<String>,
    /// The file that EtcdRecover has stored on EPHEMERAL.
    pub upload: Option<Arc<Upload>>,
    /// The last event of the service etcd if a recovery has failed.
    pub etcd_failure: Option<&'static str>,
    /// Whether etcd has got an unknown flag on this boot. Talos restarts it with the same flags.
    pub etcd_exits: bool,
    /// Whether Talos has refused a flag of etcd on this boot. It does not try again, as observed on a real node.
    pub has_refused_etcd_flag: bool,
    /// What the controllers of Talos 1.15 know about etcd on this boot.
    pub membership: Membership,
    /// Whether the TPM unseals no more keys on this boot.
    pub is_tpm_locked: bool,
    /// Whether its image has the signature with which the TPM unseals keys.
    pub can_use_tpm: bool,
    /// The time of the last restart of the kubelet on this boot.
    pub kubelet_restart: Option<Timestamp>,
    /// The times at which the process of the kubelet has exited by itself on this boot.
    pub kubelet_exits: Vec<Timestamp>,
    /// The time of the last change of its settings on this boot.
    pub kubelet_configured: Timestamp,
    /// The time at which Talos has last made something else of these settings.
    pub kubelet_specified: Timestamp,
    /// The time of the last restart of the service `cri` on this boot.
    pub cri_restart: Option<Timestamp>,
    /// The controllers of this boot.
    pub controllers: Controllers,
    /// The pause that a test has set for each failed controller.
    pub controller_pause: Option<std::time::Duration>,
    /// The logs of this boot.
    pub logs: Logs,
    /// Whether EPHEMERAL has no space left, so that the kubelet fails.
    pub disk_full: bool,
    /// Whether the kubelet reports `DiskPressure`.
    pub has_disk_pressure: bool,
    /// Whether its name servers do not respond.
    pub lacks_name_server: bool,
    /// Whether its time servers do not respond.
    pub lacks_time_server: bool,
    /// What each boot takes beyond the time of its fleet.
    pub boot_delay: std::time::Duration,
    /// Whether etcd cannot start, as if its image could not be pulled.
    pub etcd_held: bool,
    /// Whether the data directory of etcd has files that belong to no member.
    pub etcd_files: bool,
    /// Whether its member remains a learner.
    pub promotion_held: bool,
    /// Whether the machine stays off when a sequence restarts it.
    pub restart_held: bool,
    /// Whether the container runtime is healthy.
    pub runtime: bool,
    /// Offset of the clock in seconds.
    pub clock_offset: i64,
    /// Errors of ignored sequence requests, as in the Events stream.
    pub sequence_errors: Vec<String>,
    /// Volumes that resets have wiped so far, for tests.
    pub wiped: Vec<String>,
    /// The Kubernetes Node that it registers.
    pub kubernetes_node: crate::spec::KubernetesNode,
    /// Whether its kubelet has reported that the Node is ready.
    pub node_ready: bool,
    /// Whether no CNI runs on it, so that its Node is not ready.
    pub lacks_pod_network: bool,
    /// Its API server.
    pub api_server: ApiServer,
    /// The names and images of the static Pods that run.
    pub static_pods: Vec<(&'static str, String)>,
    /// Whether it drains its Node. Its kubelet still runs then.
    pub draining: bool,
    /// Names of user volumes that are directories on EPHEMERAL (shown as `u-NAME`).
    pub user_directories: Vec<String>,
    /// A hostname that overrides all others.
    pub renamed: Option<String>,
    /// The Talos that it runs, and that on its disk.
    pub slots: Slots,
    /// Pulled images.
    pub images: Images,
    /// Whether an installer holds the lock of LifecycleService.
    pub installing: bool,
    /// Whether the next installer fails.
    pub fails_next_install: bool,
    /// The error with which the first installation fails.
    pub install_error: Option<String>,
    /// Whether the installer of the next first installation exits after it has written the partitions.
    pub breaks_first_install: bool,
    /// The error of an unattended installation that Talos does not repeat on this boot.
    pub final_install_error: Option<&'static str>,
    /// Whether a boot of Talos 1.15 happens to wait for etcd, as older releases always do.
    pub boot_awaits_etcd: bool,
    /// The time until which the checks of the container runtimes and of the kubelet fail.
    pub flaps_until: Option<Instant>,
    /// Since when the process of the kubelet has been frozen.
    pub kubelet_hangs_since: Option<Instant>,
    /// The time from which the kubelet of this boot runs.
    pub kubelet_from: Instant,
    /// The time from which its Node can be ready.
    pub node_ready_from: Instant,
    /// The partitions that Talos has created for user volumes.
    pub user_partitions: Vec<UserPartition>,
    /// The images of the finished upgrades, for tests.
    pub installs: Vec<String>,
}

impl State {
    pub(super) fn new(machine: &Machine) -> Self {
        Self {
            address: machine.spec.address,
            dhcp_address: machine.spec.address,
            disks: disks(&machine.spec),
            on: false,
            serving: false,
            config: None,
            config_set: Default::default(),
            persistent: None,
            replaced: None,
            has_empty_config: false,
            saved: false,
            rollback: None,
            booted: None,
            started: None,
            reboots_for: Vec::new(),
            leaving_maintenance: false,
            applying: false,
            partial: None,
            daemon_gone: false,
            stage: Stage::Booting,
            unmet: Vec::new(),
            boot_id: uuid(),
            boot_time: crate::clock::now().as_second(),
            identity: node_identity(),
            maintenance_ca: None,
            fingerprint: String::new(),
            sequence: None,
            stall: None,
            next_stall: None,
            ephemeral: false,
            separate_partitions: match machine.spec.mode {
                StartMode::Configured => machine.spec.separate_partitions.clone(),
                _ => Vec::new(),
            },
            console: Vec::new(),
            member: None,
            removed: None,
            etcd_running: false,
            bootstrap: None,
            former_etcd: None,
            upload: None,
            etcd_failure: None,
            etcd_exits: false,
            has_refused_etcd_flag: false,
            membership: Membership::default(),
            is_tpm_locked: false,
            can_use_tpm: machine.spec.image.secure_boot,
            kubelet_restart: None,
            kubelet_exits: Vec::new(),
            kubelet_configured: Timestamp::default(),
            kubelet_specified: Timestamp::default(),
            cri_restart: None,
            controllers: Controllers::default(),
            controller_pause: None,
            logs: Logs::default(),
            disk_full: false,
            has_disk_pressure: false,
            lacks_name_server: false,
            lacks_time_server: false,
            boot_delay: std::time::Duration::ZERO,
            etcd_held: false,
            etcd_files: false,
            promotion_held: false,
            restart_held: false,
            runtime: false,
            clock_offset: 0,
            sequence_errors: Vec::new(),
            wiped: Vec::new(),
            kubernetes_node: machine.spec.kubernetes_node.clone(),
            node_ready: false,
            lacks_pod_network: false,
            api_server: ApiServer::default(),
            static_pods: Vec::new(),
            draining: false,
            user_directories: machine.spec.user_directories.clone(),
            renamed: None,
            slots: Slots::new(&machine.spec),
            images: Images::default(),
            installing: false,
            fails_next_install: false,
            install_error: None,
            breaks_first_install: false,
            final_install_error: None,
            boot_awaits_etcd: false,
            flaps_until: None,
            kubelet_hangs_since: None,
            kubelet_from: Instant::now(),
            node_ready_from: Instant::now(),
            user_partitions: Vec::new(),
            installs: Vec::new(),
        }
    }

    /// Returns the time of the machine's own clock.
    pub fn now(&self) -> OffsetDateTime {
        OffsetDateTime::now_utc() + Duration::seconds(self.clock_offset)
    }

    /// Returns the same time for a log.
    pub fn clock(&self) -> jiff::Timestamp {
        crate::clock::now() + jiff::SignedDuration::from_secs(self.clock_offset)
    }

    /// Returns the same time for a resource.
    pub fn timestamp(&self) -> Timestamp {
        let now = self.clock();
        Timestamp {
            seconds: now.as_second(),
            nanos: now.subsec_nanosecond(),
        }
    }

    /// Returns the current hostname.
    pub fn hostname(&self, machine: &Machine) -> String {
        let configured = self
            .config
            .as_ref()
            .and_then(|config| config.hostname.clone());
        self.renamed
            .clone()
            .or(configured)
            .or_else(|| self.partial.as_ref()?.hostname.clone())
            .unwrap_or_else(|| machine.hostname.clone())
    }

    /// Returns whether this is a configured control plane.
    pub fn is_control_plane(&self) -> bool {
        self.config
            .as_ref()
            .is_some_and(|config| config.role == Role::ControlPlane)
    }

    /// Returns whether health checks fail because of load.
    pub fn flaps(&self) -> bool {
        self.flaps_until.is_some_and(|end| Instant::now() < end)
    }

    /// Returns whether Talos has noticed that the kubelet hangs. It checks the kubelet every five seconds with a timeout of 500 ms, and
    /// one failure is enough (`system/health`). This is the longest that it can take.
    pub fn knows_of_hung_kubelet(&self) -> bool {
        let delay = std::time::Duration::from_millis(5_500);
        self.kubelet_hangs_since
            .is_some_and(|since| since.elapsed() >= delay)
    }

    /// Returns whether the process of the kubelet has started.
    pub fn runs_kubelet(&self) -> bool {
        self.starts_kubelet() && !self.kubelet_crashes()
    }

    /// Returns whether the kubelet exits at each start, as with a flag that it does not know.
    pub fn kubelet_crashes(&self) -> bool {
        let settings = self.kubelet_settings();
        self.starts_kubelet()
            && settings.is_some_and(|kubelet| !kubelet.kubelet_flags["no-such-flag"].is_null())
    }

    fn starts_kubelet(&self) -> bool {
        let settings = self.kubelet_settings();
        let has_image = settings.is_some_and(Kubernetes::has_kubelet_image);
        self.runtime && self.kubelet_from <= Instant::now() && has_image
    }

    /// Returns the time of the last restart of a service on this boot.
    pub fn restart_of(&self, service: &str) -> Option<Timestamp> {
        match service {
            "kubelet" => self.kubelet_restart,
            "cri" => self.cri_restart,
            _ => None,
        }
    }

    /// Returns the ID of its cluster, which is empty in maintenance mode.
    pub fn cluster_id(&self) -> String {
        let config = self.config.as_ref().or(self.persistent.as_ref());
        config.map_or_default(|config| config.cluster_id.clone())
    }

    /// Returns the active configuration as it was submitted.
    pub fn config_text(&self) -> Option<Arc<str>> {
        self.config.as_ref().map(|config| Arc::clone(&config.text))
    }

    /// Replaces the active configuration, and returns the previous one. Talos updates the resource even if the content is the same.
    pub(super) fn set_config(&mut self, config: MachineConfig) -> Option<MachineConfig> {
        self.config_set = (self.config_set.0 + 1, self.timestamp());
        self.config.replace(config)
    }

    /// Writes the configuration on disk.
    pub(crate) fn save(&mut self, config: Option<MachineConfig>) {
        self.replaced = std::mem::replace(&mut self.persistent, config);
        self.saved = true;
    }

    /// Takes the fingerprint of a new certificate. In maintenance mode, the console shows each one, but the command only with the first
    /// (read in `maintenance_service_inform.go`).
    pub(super) fn set_fingerprint(&mut self, fingerprint: String) {
        if self.config.is_none() {
            let is_first = self.console.is_empty();
            let issued =
                format!("server certificate issued {{\"fingerprint\": \"{fingerprint}\"}}");
            self.console.push(issued);
            if is_first {
                self.console.push(format!(
                    "talosctl apply-config --insecure --nodes {} --cert-fingerprint '{fingerprint}' --file <config.yaml>",
                    self.address
                ));
            }
        }
        self.fingerprint = fingerprint;
    }

    /// Deletes the configuration and the node identity.
    pub(super) fn wipe_state(&mut self) {
        self.config = None;
        self.persistent = None;
        self.has_empty_config = false;
        self.identity = node_identity();
    }

    /// Removes Talos from its disk. The machine then boots from the medium with which it started.
    pub(super) fn erase_system_disk(&mut self, spec: &NodeSpec) {
        for disk in self.disks.iter_mut().filter(|disk| disk.system) {
            disk.system = false;
            self.user_partitions
                .retain(|partition| partition.disk != disk.name);
        }
        self.slots = Slots::new(spec);
    }

    /// Returns the disk on which Talos is installed.
    pub fn system_disk(&self) -> Option<&DiskSpec> {
        self.disks.iter().find(|disk| disk.system)
    }

    /// Records that etcd does not run, which is an unmet condition of the machine.
    pub(crate) fn lose_etcd(&mut self) {
        self.etcd_running = false;
        self.unmet = vec![("services".to_owned(), "etcd not running".to_owned())];
    }

    /// Starts the services of a configuration.
    pub(super) fn begin_boot(&mut self) {
        let missing = if self.is_control_plane() {
            "kubelet not running, etcd not running"
        } else {
            "kubelet not running"
        };
        self.booted = self.config_text();
        self.provision_volumes();
        self.started = Some(Instant::now());
        self.ephemeral = true;
        self.stage = Stage::Booting;
        self.unmet = vec![("services".to_owned(), missing.to_owned())];
    }

    /// Starts a new boot with a new ID, time and maintenance CA.
    pub(super) fn renew_boot(&mut self) -> Result<()> {
        self.boot_id = uuid();
        self.boot_time = crate::clock::now().as_second() + self.clock_offset;
        self.controllers = Controllers::new(self.clock());
        self.config_set = (u64::from(self.config.is_some()), self.timestamp());
        self.partial = None;
        self.console.clear();
        self.maintenance_ca = Some(Authority::new(Algorithm::Ed25519, None)?);
        Ok(())
    }
}

impl Machine {
    pub(crate) fn new(spec: NodeSpec, port: u16) -> Result<Self> {
        let address = spec.address;
        anyhow::ensure!(
            address.is_loopback() || spec.routable,
            "{address} is not a loopback address"
        );
        let digest = Sha256::digest(spec.name.as_bytes());
        let uuid = spec.uuid.clone().unwrap_or_else(|| uuid_from(&digest));
        let macs = match &spec.macs {
            Some(texts) => texts.iter().map(|text| mac(text)).collect::<Result<_>>()?,
            None => vec![[0x02, 0x00, digest[16], digest[17], digest[18], digest[19]]],
        };
        Ok(Self {
            hostname: spec.hostname.clone().unwrap_or_else(|| spec.name.clone()),
            serial: spec
                .serial
                .clone()
                .unwrap_or_else(|| format!("SN-{}", spec.name)),
            name: spec.name.clone(),
            uuid,
            macs,
            spec,
            port,
        })
    }
}

fn disks(spec: &NodeSpec) -> Vec<DiskSpec> {
    let mut disks = spec.disks.clone();
    if disks.is_empty() && !spec.container {
        disks.push(default_disk(spec));
    }
    for (number, disk) in (1..).zip(&mut disks) {
        if disk.bus_path.is_empty() {
            let slot = number + 4;
            disk.bus_path = format!("/pci0000:00/0000:00:{slot:02x}.0/virtio{number}/");
        }
    }
    disks
}

fn default_disk(spec: &NodeSpec) -> DiskSpec {
    DiskSpec {
        name: "sda".to_owned(),
        size: 20 << 30,
        model: "QEMU HARDDISK".to_owned(),
        serial: format!("DISK-{}", spec.name),
        system: spec.mode == StartMode::Configured,
        ..DiskSpec::default()
    }
}

pub(crate) fn mac(text: &str) -> Result<[u8; 6]> {
    let bytes: Vec<u8> = text
        .split(':')
        .map(|part| u8::from_str_radix(part, 16))
        .collect::<Result<_, _>>()
        .with_context(|| format!("{text:?} is not a MAC address"))?;
    bytes
        .try_into()
        .map_err(|_| anyhow::anyhow!("{text:?} is not a MAC address"))
}

fn uuid_from(bytes: &[u8]) -> String {
    let hex = hex::encode(&bytes[..16]);
    format!(
        "{}-{}-4{}-8{}-{}",
        &hex[..8],
        &hex[8..12],
        &hex[13..16],
        &hex[17..20],
        &hex[20..32]
    )
}

/// Returns a random UUID.
pub(crate) fn uuid() -> String {
    uuid_from(&rand::random::<[u8; 16]>())
}

/// Returns a random node identity: 32 bytes in base 62.
pub(super) fn node_identity() -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    (0..43)
        .map(|_| char::from(DIGITS[usize::from(rand::random::<u8>()) % 62]))
        .collect()
}
