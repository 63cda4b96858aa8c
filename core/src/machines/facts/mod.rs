//! The facts about a machine, as plain data.

pub(super) mod comparison;
pub(super) mod identity;
pub(super) mod keys;
pub(super) mod moved;
pub(super) mod pod_network;

use crate::Parsed;
use crate::config::configuration::{Rendered, Update};
use crate::config::content::Content;
use crate::config::install_settings::InstallSettings;
use crate::config::links::Links;
use crate::git::pruned::Count;
use crate::machines::facts::comparison::{DryRun, Upkeep};
use crate::node::calls::ReadFailure;
use crate::node::controllers::{Failed, Subnets};
use crate::node::disks::Disk;
use crate::node::halt::Wait;
use crate::node::health::Health;
use crate::node::volumes::Volumes;
use ichor_crds::{
    Acceptance, Hardware, MachineIdentity, MachineOperationStatus, MachineRole, NodeAddress,
    RebootPolicy, TalosCluster, TalosMachine, node_name,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::sync::Arc;
use std::time::Duration;

/// A stored TalosMachine.
pub type Stored = Arc<Parsed<TalosMachine>>;

/// A machine, its related objects, and the state read from it.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Facts {
    /// The current time.
    pub now: Timestamp,
    /// The machine.
    pub machine: TalosMachine,
    /// Time since this process first saw `status.appliedAt`.
    pub applied_for: Duration,
    /// Other approved machines that may have its UUID, its host name or one of its addresses.
    pub rivals: Vec<Stored>,
    /// The request that acts on the machine, such as `machinereclaim/reclaim-x7k2p`.
    pub request: Option<String>,
    /// Whether there is such a request, and it has not failed.
    pub is_awaited: bool,
    /// The boot on which that request has rebooted the machine, if it is a reboot. Afterwards, it only waits for the machine's health.
    pub rebooted_on: Option<String>,
    /// Whether a completed power-off has ended the boot in its status.
    pub was_powered_off: bool,
    /// Where the reboot policy stands for it.
    pub policy_reboot: RebootProgress,
    /// Whether it replaces another control plane (`replaceControlPlane`).
    pub replaces: bool,
    /// Whether a restore of its cluster waits for the endpoint, which a change of this machine may repair.
    pub restore_awaits_endpoint: bool,
    /// Its cluster, or why the cluster or its secrets cannot be used.
    pub cluster: Result<TalosCluster, ReadFailure>,
    /// Time since this process first saw the timestamp in the cluster's `status.bootstrap`.
    pub bootstrap_for: Duration,
    /// The other approved control planes of the cluster.
    pub control_planes: Vec<Stored>,
    /// The first configuration of the machine, or why it cannot be rendered. `None` if it has one, or if its Kubernetes version is not known yet.
    pub configuration: Option<Result<Rendered, String>>,
    /// The state read from the machine.
    pub reading: Reading,
    /// The result of its last change.
    pub trial: Trial,
    /// How long this process has seen it answer without being healthy.
    pub stopped_for: Duration,
    /// Facts about its current configuration. `None` if Ichor does not change it.
    pub upkeep: Option<Upkeep>,
    /// Time since this process first saw the latest step of its reboot.
    pub reboot_for: Duration,
    /// For how long this process had known its try of a network change when it dialled the machine.
    pub tried_for: Duration,
    /// The other machines of its cluster that the gate must see.
    pub unsettled: Vec<Stored>,
    /// The time for which more objects of a commit may arrive. `None` if the objects were whole when they were read.
    pub edits_end_in: Option<Duration>,
    /// The number of patches and storages of its cluster.
    pub declared: Count,
    /// What its objects declare, if its change has failed and it cannot be compared.
    pub uncompared: Option<Rendered>,
    /// The patches that have parts of its change, if that has failed and they were rendered.
    pub failed_patches: Option<Vec<String>>,
    /// The patches that have parts of the change whose dry run Talos has refused, if they were rendered.
    pub refused_patches: Option<Vec<String>>,
    /// What its name servers and time servers do, if they were checked.
    pub servers: Option<Servers>,
    /// What the log of Talos's controllers says.
    pub controller_log: ControllerLog,
    /// What its name servers do, before and after a change of them.
    pub name_servers: NameServers,
    /// Whether it has the links of its configuration, if they were read.
    pub links: Option<Links>,
    /// What the subnets in its configuration select, if they were read.
    pub subnets: Option<Subnets>,
    /// How its declared volumes are, if they were needed.
    pub volumes: Option<Volumes>,
    /// How long this process has seen that they do not all work, since its last boot or change.
    pub volumes_unready_for: Duration,
    /// The operation that has another control plane in progress.
    pub operation_beside: Option<String>,
    /// Hash of the keys in the secrets bundle. `None` unless the machine would get other keys than it has.
    pub keys: Option<String>,
    /// The address where it was found, if it has moved (record 0086).
    pub moved_to: Option<NodeAddress>,
    /// Evidence of etcd in the cluster. It is gathered only before a Bootstrap.
    pub evidence: Option<Evidence>,
    /// The leader, if it runs in the cluster of the machine.
    pub leader: Leader,
}

/// The leader, if it runs in the cluster of a machine.
#[derive(Clone, Debug, Default)]
pub struct Leader {
    /// The name of its Node.
    pub node: Option<String>,
    /// The name of its Pod.
    pub pod: Option<String>,
    /// The time for which it still leaves a repair by hand alone, after its start or an outage of its API server.
    pub spares_repairs_for: Duration,
}

/// The result of the last change to a machine. The change may be a new configuration or a reboot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trial {
    /// The machine remained ready for long enough, or it did not change.
    #[default]
    Passed,
    /// The machine must remain ready. It is read again after this time.
    Watched(Duration),
    /// The machine was ready before, and is not ready now.
    Failed,
}

/// The result of a check of the servers of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Servers {
    /// One of each kind responds, or Talos cannot tell.
    NoProblemFound,
    /// No name server responds.
    NoNameServer,
    /// Time sync is on, and no time server responds.
    NoTimeServer,
    /// The check has failed.
    NotChecked,
}

/// What the log of Talos's controllers says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerLog {
    /// It was not read, because the machine is at rest.
    NotNeeded,
    /// It cannot be read.
    Unreadable,
    /// The last run of these controllers has failed.
    Read(Vec<Failed>),
}

/// What the name servers of a machine do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameServers {
    /// They were not checked, because no change concerns them.
    NotNeeded,
    /// The check has failed.
    Unreadable,
    /// One responds, or Talos cannot tell.
    Responding,
    /// None responds.
    Silent,
}

/// Where the reboot policy stands for one machine.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum RebootProgress {
    /// It has no operation.
    #[default]
    None,
    /// A person has deleted the operation for these changes.
    Deleted(Vec<String>),
    /// If the machine is due, it waits for this.
    Queued(Wait),
    /// The operation drains or reboots the machine.
    Current {
        /// The name of the operation.
        operation: String,
        /// The entry of the machine.
        entry: Box<MachineOperationStatus>,
        /// What the operation waits for.
        wait: Option<Wait>,
    },
}

/// Evidence of etcd in a cluster.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// Whether the Kubernetes API of the cluster answers, which requires etcd. Without an answer, the cluster may still have etcd.
    pub kubernetes_answers: bool,
    /// Whether the etcd data directory on the machine itself has files or cannot be read.
    pub may_have_data: bool,
    /// The time from which the CA in the cluster's secrets is valid.
    pub secrets_since: Option<Timestamp>,
    /// The other approved control planes, as just read from the API server, each with its etcd state.
    pub control_planes: Vec<(Stored, Trace)>,
    /// The control planes that Talos has discovered, which include the machine itself. They may have no TalosMachine.
    pub discovered: Vec<Discovered>,
    /// How long this process has been reading that list since the machine booted.
    pub discovering_for: Duration,
}

/// A control plane that Talos has discovered in its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovered {
    /// Host name, with its domain if it has one.
    pub hostname: String,
    /// Addresses.
    pub addresses: Vec<NodeAddress>,
}

impl Discovered {
    /// Whether its Kubernetes Node has this name. A kubelet may register with the full host name.
    pub(super) fn has_node(&self, name: &str) -> bool {
        let has_full_name = self.hostname.eq_ignore_ascii_case(name);
        has_full_name || node_name(&self.hostname).as_deref() == Some(name)
    }
}

/// The etcd state found on a control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    /// It does not answer, or another machine answers at its address.
    Unknown,
    /// It is in maintenance mode.
    Maintenance,
    /// It runs a configuration of the cluster, but no etcd, and the etcd data directory is empty.
    Idle,
    /// It runs no etcd, but the etcd data directory has files or cannot be read yet.
    Data,
    /// It runs etcd, or is a member.
    Etcd,
}

/// The state read from a machine.
#[derive(Clone, Debug)]
pub enum Reading {
    /// Nothing: it is not approved, or its cluster cannot be used.
    Nothing,
    /// It cannot be read.
    Failed(ReadFailure),
    /// It is in maintenance mode.
    Maintenance(Box<Waiting>),
    /// It runs a configuration of its cluster.
    Running(Box<Running>),
}

/// A machine in maintenance mode. Strings are formatted for the status.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    /// Its identity.
    pub identity: MachineIdentity,
    /// Fingerprint of its certificate.
    pub fingerprint: String,
    /// Boot ID. Older versions of Talos do not report it in maintenance mode.
    pub boot_id: Option<String>,
    /// Version of Talos; empty if the machine does not report it.
    pub talos_version: String,
    /// Board, disks and links, as in a status.
    pub hardware: Hardware,
    /// Its disks.
    pub disks: Vec<Disk>,
}

impl Waiting {
    /// Returns the text that identifies the boot in a status. Each boot has a new certificate.
    pub(super) fn boot(&self) -> &str {
        self.boot_id.as_deref().unwrap_or(&self.fingerprint)
    }

    /// Whether a status identifies this boot. When it was written, the machine may not have reported its boot ID yet.
    pub(super) fn is_boot(&self, recorded: Option<&str>) -> bool {
        let own = [self.boot_id.as_deref(), Some(self.fingerprint.as_str())];
        recorded.is_some() && own.contains(&recorded)
    }
}

/// A machine that runs a configuration of its cluster. Strings are formatted for the status.
#[derive(Clone, Debug, Default)]
pub struct Running {
    /// Its identity.
    pub identity: MachineIdentity,
    /// Stage, as Talos names it.
    pub stage: Option<String>,
    /// Boot ID.
    pub boot_id: Option<String>,
    /// Version of Talos.
    pub talos_version: Option<String>,
    /// The image that it runs. It is read once for each boot.
    pub image: Option<Box<ichor_crds::BootImage>>,
    /// Whether etcd has a partition of its own. It is read once for each boot of a control plane.
    pub has_etcd_partition: Option<bool>,
    /// Name with which the kubelet registers.
    pub node_name: Option<String>,
    /// Its configuration.
    pub configuration: Option<RunningConfiguration>,
    /// Since when its kubelet has been healthy with its current settings. It is read only in a try of those.
    pub kubelet_healthy_since: Option<Timestamp>,
    /// Its health.
    pub health: Health,
}

/// The configuration that a machine runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningConfiguration {
    /// Hash of its text.
    pub hash: String,
    /// Its version in Talos, which grows with each change on one boot.
    pub version: u64,
    /// Kubernetes version in it.
    pub kubernetes_version: Option<String>,
    /// What it says about installations. Talos does not change the installer image when it is upgraded.
    pub install: Box<InstallSettings>,
    /// Hash of the cluster's keys in it, if it is that of a control plane.
    pub keys: Option<String>,
    /// Its unknown and newer settings, as a first record has them. `None` if it cannot be parsed.
    pub settings: Option<Box<ichor_crds::SettingsRecord>>,
    /// Whether `machine.features.rbac` is not true in it.
    pub lacks_rbac: bool,
    /// Whether it declares volumes besides those of Talos.
    pub has_volumes: bool,
    /// Its settings for a control plane. They are on the heap, because the controller remembers this for thousands of workers.
    pub control_plane: Option<Box<ControlPlaneSettings>>,
}

/// The settings that matter only in the configuration of a control plane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlPlaneSettings {
    /// The endpoint and the pod network.
    pub cluster_settings: Vec<Acceptance>,
    /// The virtual IP addresses.
    pub virtual_addresses: Vec<String>,
    /// The port of the API server.
    pub api_server_port: u16,
    /// The quota of etcd in bytes, unless it is switched off.
    pub etcd_quota: Option<i64>,
}

impl Running {
    /// Returns the settings of a control plane whose configuration was read.
    pub(super) fn control_plane(&self) -> Option<&ControlPlaneSettings> {
        self.configuration.as_ref()?.control_plane.as_deref()
    }
}

impl Facts {
    /// If Talos has refused the dry run, returns a copy of the machine that has this change as its last one. It is never stored, and only
    /// serves to find the patches of the change, which costs a render for each patch.
    pub fn with_refused_change(&self) -> Option<Box<TalosMachine>> {
        let upkeep = self.upkeep.as_ref()?;
        if !matches!(upkeep.dry_run, Some(DryRun::Failed(_))) {
            return None;
        }
        let record = Content::Parts(Vec::new())
            .followed_by(upkeep.update()?)
            .to_record()?;
        let mut machine = Box::new(self.machine.clone());
        machine.status.get_or_insert_default().unproven_change = Some(Box::new(record));
        Some(machine)
    }

    /// Returns the facts of a machine with which nothing else happens.
    pub(crate) fn calm(machine: TalosMachine, cluster: TalosCluster, reading: Reading) -> Self {
        Self {
            now: Timestamp::UNIX_EPOCH,
            machine,
            applied_for: Duration::ZERO,
            rivals: Vec::new(),
            request: None,
            is_awaited: false,
            rebooted_on: None,
            policy_reboot: RebootProgress::None,
            replaces: false,
            restore_awaits_endpoint: false,
            cluster: Ok(cluster),
            bootstrap_for: Duration::ZERO,
            control_planes: Vec::new(),
            configuration: None,
            reading,
            trial: Trial::Passed,
            stopped_for: Duration::ZERO,
            upkeep: None,
            reboot_for: Duration::ZERO,
            tried_for: Duration::ZERO,
            unsettled: Vec::new(),
            edits_end_in: None,
            declared: Count::default(),
            uncompared: None,
            failed_patches: None,
            refused_patches: None,
            servers: None,
            controller_log: ControllerLog::NotNeeded,
            name_servers: NameServers::NotNeeded,
            links: None,
            subnets: None,
            volumes: None,
            volumes_unready_for: Duration::ZERO,
            operation_beside: None,
            was_powered_off: false,
            keys: None,
            moved_to: None,
            evidence: None,
            leader: Leader::default(),
        }
    }

    pub(super) fn waiting(&self) -> Option<&Waiting> {
        match &self.reading {
            Reading::Maintenance(seen) => Some(seen),
            _ => None,
        }
    }

    pub(super) fn running(&self) -> Option<&Running> {
        match &self.reading {
            Reading::Running(seen) => Some(seen),
            _ => None,
        }
    }

    /// Returns the identity reported at this machine's address.
    pub(super) fn identity(&self) -> Option<&MachineIdentity> {
        let waiting = self.waiting().map(|seen| &seen.identity);
        waiting.or_else(|| self.running().map(|seen| &seen.identity))
    }

    pub(super) fn is_control_plane(&self) -> bool {
        self.machine.spec.role == Some(MachineRole::ControlPlane)
    }

    /// Returns the rendered configuration of the machine.
    pub(super) fn rendered(&self) -> Option<&Rendered> {
        let first = self.configuration.as_ref().and_then(|it| it.as_ref().ok());
        first.or_else(|| Some(&self.upkeep.as_ref()?.update()?.rendered))
    }

    /// Returns what its objects declare, even if that was rendered without the machine.
    pub(super) fn declared(&self) -> Option<&Rendered> {
        self.rendered().or(self.uncompared.as_ref())
    }

    /// Returns the result of a comparison that was just made.
    pub(super) fn update(&self) -> Option<&Update> {
        self.upkeep.as_ref()?.update()
    }

    /// Whether the operation of the reboot policy acts on the machine, and no other request.
    pub(super) fn is_with_reboot_policy(&self) -> bool {
        let name = self
            .request
            .as_deref()
            .and_then(|it| it.strip_prefix("talosoperation/"));
        matches!(&self.policy_reboot, RebootProgress::Current { operation, .. } if name == Some(operation))
    }

    /// Names the setting that pauses the machine. Work in progress is still completed.
    pub(super) fn paused(&self) -> Option<String> {
        let machine = &self.machine;
        if machine.spec.paused == Some(true) {
            let name = machine.label();
            return Some(format!("machine {name} is paused"));
        }
        let cluster = self.cluster.as_ref().ok()?;
        let name = cluster.name_any();
        let is_paused = cluster.spec.paused == Some(true);
        is_paused.then(|| format!("cluster {name} is paused"))
    }
}

/// Whether the machine needs its first configuration. `reading` takes precedence over its status, which may be lost or stale.
pub fn lacks_configuration(machine: &TalosMachine, reading: &Reading) -> bool {
    let status = machine.status.as_ref();
    match reading {
        Reading::Maintenance(_) => true,
        Reading::Running(_) => false,
        Reading::Nothing | Reading::Failed(_) => {
            status.is_none_or(|status| status.applied_hash.is_none())
        }
    }
}

/// Whether Ichor configures the machines of a cluster. Unless Ichor has created or adopted the cluster, its TalosCluster may be incomplete, and a
/// configuration rendered from it could do harm. Such machines are only monitored.
pub fn configures_machines(cluster: &TalosCluster) -> bool {
    cluster.is_managed()
}

/// Whether a cluster lets Ichor reboot its machines.
pub fn is_rolling(cluster: &TalosCluster) -> bool {
    cluster.spec.reboot_policy == Some(RebootPolicy::Rolling)
}
