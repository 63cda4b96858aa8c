//! The facts about a machine, as plain data.

pub(crate) mod claim;
pub(super) mod comparison;
pub(super) mod groups;
pub(super) mod identity;
pub(super) mod keys;
pub(super) mod moved;
pub(super) mod pod_network;

use crate::Parsed;
use crate::config::configuration::{Rendered, Update};
use crate::config::disks::Disk;
use crate::config::install_settings::InstallSettings;
use crate::last_change::Content;
use crate::machines::facts::comparison::{DryRun, Upkeep};
use crate::machines::facts::groups::{
    Actor, Ages, Declarations, ExtraChecks, FirstRender, Others, Requests,
};
use crate::talos::calls::ReadFailure;
use crate::talos::controllers::Failed;
use crate::talos::halt::Wait;
use crate::talos::health::Health;
use ichor_crds::{
    Acceptance, Hardware, MachineIdentity, MachineOperationStatus, NodeAddress, RebootPolicy,
    TalosCluster, TalosMachine, node_name,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::sync::Arc;
use std::time::Duration;

/// A stored TalosMachine.
pub type Stored = Arc<Parsed<TalosMachine>>;

/// A machine, its related objects, and the state read from it.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The current time.
    pub now: Timestamp,
    /// The machine.
    pub machine: TalosMachine,
    /// Its cluster, or why the cluster or its secrets cannot be used.
    pub cluster: Result<TalosCluster, ReadFailure>,
    /// What the objects of its cluster declare.
    pub objects: Declarations,
    /// The other machines that matter for it.
    pub others: Others,
    /// What operations and reclaims do to it.
    pub requests: Requests,
    /// The leader, if it runs in the cluster of the machine.
    pub leader: Leader,
    /// The state read from the machine.
    pub reading: Reading,
    /// The address where it was found, if it has moved (record 0086).
    pub moved_to: Option<NodeAddress>,
    /// The results of further checks.
    pub checks: ExtraChecks,
    /// Facts about its current configuration. `None` if Ichor does not change it.
    pub upkeep: Option<Upkeep>,
    /// The result of its last change.
    pub trial: Trial,
    /// For how long this process has known its states.
    pub ages: Ages,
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

/// What the log of Talos's controllers says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ControllerLog {
    /// It was not read, because the machine is at rest.
    #[default]
    NotNeeded,
    /// It cannot be read.
    Unreadable,
    /// The last run of these controllers has failed.
    Read(Vec<Failed>),
}

/// The result of a check of a machine's name servers, or of its time servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Servers {
    /// They were not checked, because no change concerns them.
    #[default]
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
    pub keys: Option<Box<str>>,
    /// Its unknown and newer settings, as a first record has them. `None` if it cannot be parsed.
    pub settings: Option<Box<ichor_crds::SettingsRecord>>,
    /// Whether `machine.features.rbac` is not true in it.
    pub lacks_rbac: bool,
    /// Whether it declares volumes besides those of Talos.
    pub has_volumes: bool,
    /// Its virtual machines and Talos containers.
    pub hosted: Option<Box<ichor_crds::Hosted>>,
    /// Its settings for a control plane. They are on the heap, because the controller remembers this for thousands of workers.
    pub control_plane: Option<Box<ControlPlaneSettings>>,
}

/// The settings that matter only in the configuration of a control plane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlPlaneSettings {
    /// The endpoint and the pod network.
    pub cluster_settings: Vec<Acceptance>,
    /// The encryption keys and the token issuers.
    pub encryption: Option<Box<ichor_crds::EncryptionRecord>>,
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
    /// Returns the change whose dry run Talos has refused.
    pub(crate) fn refused_change(&self) -> Option<Content> {
        let upkeep = self.upkeep.as_ref()?;
        if !matches!(upkeep.dry_run, Some(DryRun::Failed(_))) {
            return None;
        }
        let change = Content::NOTHING.followed_by(upkeep.update()?);
        (!change.is_empty()).then_some(change)
    }

    /// Returns the facts of a machine with which nothing else happens.
    pub(crate) fn calm(machine: TalosMachine, cluster: TalosCluster, reading: Reading) -> Self {
        Self {
            now: Timestamp::UNIX_EPOCH,
            machine,
            cluster: Ok(cluster),
            objects: Declarations::default(),
            others: Others::default(),
            requests: Requests::default(),
            leader: Leader::default(),
            reading,
            moved_to: None,
            checks: ExtraChecks::default(),
            upkeep: None,
            trial: Trial::Passed,
            ages: Ages::default(),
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

    /// Returns the rendered configuration of the machine.
    pub(super) fn rendered(&self) -> Option<&Rendered> {
        match &self.objects.first {
            FirstRender::Rendered(first) => Some(first),
            FirstRender::NotNeeded | FirstRender::AwaitsVersion | FirstRender::Failed(_) => {
                Some(&self.update()?.rendered)
            }
        }
    }

    /// Returns what its objects declare, even if that was rendered without the machine.
    pub(super) fn declared(&self) -> Option<&Rendered> {
        self.rendered().or(self.objects.uncompared.found())
    }

    /// Returns the result of a comparison that was just made.
    pub(crate) fn update(&self) -> Option<&Update> {
        self.upkeep.as_ref()?.update()
    }

    /// Whether the operation of the reboot policy acts on the machine, and no other request.
    pub(super) fn is_with_reboot_policy(&self) -> bool {
        matches!(
            (&self.requests.actor, &self.requests.policy_reboot),
            (Some(Actor::Operation(name)), RebootProgress::Current { operation, .. }) if name == operation
        )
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
