//! The facts about a machine, as plain data.

use super::comparison::Upkeep;
use super::trial::Trial;
use crate::Parsed;
use crate::configuration::Rendered;
use crate::disks::Disk;
use crate::machine::ReadFailure;
use crate::operation::{is_over, may_act_on};
use crate::reclaim::CompetingReclaim;
use ichor_crds::{
    Hardware, MachineIdentity, MachineReclaim, MachineRole, NodeAddress, TalosCluster,
    TalosMachine, TalosOperation, node_name,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::sync::Arc;
use std::time::Duration;

/// A stored TalosMachine.
pub type Stored = Arc<Parsed<TalosMachine>>;

/// A machine, the objects that matter for it, and what was read from it.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The time.
    pub now: Timestamp,
    /// The machine.
    pub machine: TalosMachine,
    /// For how long this process has known `status.appliedAt`.
    pub applied_for: Duration,
    /// Other approved machines that may have its UUID, its host name or one of its addresses.
    pub rivals: Vec<Stored>,
    /// The request that acts on the machine, such as `machinereclaim/reclaim-x7k2p`.
    pub request: Option<String>,
    /// Whether it replaces another control plane (`replaceControlPlane`).
    pub replaces: bool,
    /// Its cluster, or why the cluster or its secrets cannot be used.
    pub cluster: Result<TalosCluster, ReadFailure>,
    /// For how long this process has known the time of `status.bootstrap` of the cluster.
    pub bootstrap_for: Duration,
    /// The other approved control planes of the cluster.
    pub control_planes: Vec<Stored>,
    /// The first configuration of the machine, or why it cannot be rendered. `None` if it has one, or if its Kubernetes version is not known yet.
    pub configuration: Option<Result<Rendered, String>>,
    /// What was read from the machine.
    pub reading: Reading,
    /// What its last change did to it.
    pub trial: Trial,
    /// For how long it has answered without running as a part of its cluster, as far as this process knows.
    pub stopped_for: Duration,
    /// What is known about the configuration that it runs. `None` if Ichor does not change it.
    pub upkeep: Option<Upkeep>,
    /// For how long this process has known the last step of its reboot.
    pub reboot_for: Duration,
    /// The address where it was read, if it was not at its own (record 0086).
    pub moved_to: Option<NodeAddress>,
    /// What shows whether the cluster has etcd. It is only read before a Bootstrap.
    pub evidence: Option<Evidence>,
}

/// What shows whether a cluster has etcd.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// Whether the Kubernetes API of the cluster answers, which requires etcd. Without an answer, the cluster may have etcd as well.
    pub kubernetes_answers: bool,
    /// Whether the data directory of etcd on the machine itself has files or cannot be read.
    pub may_have_data: bool,
    /// Start of the validity of the CA in the secrets of the cluster.
    pub secrets_since: Option<Timestamp>,
    /// The other approved control planes, as just read from the API server, and what each of them shows.
    pub control_planes: Vec<(Stored, Trace)>,
    /// The control planes that Talos has discovered, which include the machine itself. They may have no TalosMachine.
    pub discovered: Vec<Discovered>,
    /// For how long this process has read them since the machine started.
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
    /// Whether it has the Kubernetes Node with this name. A kubelet may register with the full host name.
    pub(super) fn has_node(&self, name: &str) -> bool {
        let has_full_name = self.hostname.eq_ignore_ascii_case(name);
        has_full_name || node_name(&self.hostname).as_deref() == Some(name)
    }
}

/// What a control plane shows about etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    /// It does not answer, or another machine answers at its address.
    Unknown,
    /// It is in maintenance mode.
    Maintenance,
    /// It runs a configuration of the cluster, but no etcd, and the data directory of etcd is empty.
    Idle,
    /// It runs no etcd, but the data directory of etcd has files or cannot be read yet.
    Data,
    /// It runs etcd, or is a member.
    Etcd,
}

/// What was read from a machine.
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

/// A machine in maintenance mode. Texts have the form of a status.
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
    /// Returns the text that identifies the boot in a status. Each boot has another certificate.
    pub(super) fn boot(&self) -> &str {
        self.boot_id.as_deref().unwrap_or(&self.fingerprint)
    }

    /// Whether a status identifies this boot. When it was written, the machine may not have reported its boot ID yet.
    pub(super) fn is_boot(&self, recorded: Option<&str>) -> bool {
        let own = [self.boot_id.as_deref(), Some(self.fingerprint.as_str())];
        recorded.is_some() && own.contains(&recorded)
    }
}

/// A machine that runs a configuration of its cluster. Texts have the form of a status.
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
    /// Name with which the kubelet registers.
    pub node_name: Option<String>,
    /// Whether Talos reports that the machine is ready.
    pub is_ready: bool,
    /// Its configuration.
    pub configuration: Option<RunningConfiguration>,
    /// Its member of etcd.
    pub etcd: Etcd,
}

/// The configuration that a machine runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningConfiguration {
    /// Hash of its text.
    pub hash: String,
    /// Kubernetes version in it.
    pub kubernetes_version: Option<String>,
    /// Installer image in it. Talos does not change it when it is upgraded.
    pub install_image: Option<String>,
}

/// The member of etcd on a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Etcd {
    /// The machine is a worker.
    #[default]
    NotRead,
    /// Services that etcd requires do not run yet.
    Starting,
    /// etcd does not run. It waits for a Bootstrap, or for the members that it joins.
    Absent,
    /// It is a learner, which copies the data before it may vote.
    Learner,
    /// It has no leader, or does not answer.
    Unhealthy,
    /// It votes.
    Member,
}

impl Facts {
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

    /// Returns the identity that the machine at the address of this one reports.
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

    /// Returns which setting pauses the work on the machine. What has begun is completed.
    pub(super) fn paused(&self) -> Option<String> {
        let machine = &self.machine;
        if machine.spec.paused == Some(true) {
            let name = machine.name_any();
            return Some(format!("spec.paused of TalosMachine {name} is set"));
        }
        let cluster = self.cluster.as_ref().ok()?;
        let name = cluster.name_any();
        let is_paused = cluster.spec.paused == Some(true);
        is_paused.then(|| format!("spec.paused of TalosCluster {name} is set"))
    }
}

/// Whether the machine needs its first configuration. `reading` is more certain than its status, which may be lost or old.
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

/// Whether Ichor configures the machines of a cluster. The TalosCluster of any other one may be incomplete, and a machine with such a
/// configuration could harm the cluster. So these machines are only read.
pub fn configures_machines(cluster: &TalosCluster) -> bool {
    cluster.spec.bootstrap
}

/// Whether a machine replaces another control plane of its cluster.
pub fn replaces<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let name = machine.name_any();
    operations.into_iter().any(|operation| {
        let block = operation.spec.replace_control_plane.as_ref();
        let is_for_it = block.is_some_and(|block| block.replacement == name);
        is_for_it && !is_over(operation)
    })
}

/// Finds the request that acts on a machine [one-actor-per-machine]. The reclaims are those of its UUID and its addresses.
pub fn request<'a>(
    machine: &TalosMachine,
    reclaims: impl IntoIterator<Item = &'a Parsed<MachineReclaim>>,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> Option<String> {
    let name = machine.name_any();
    let mut reclaims = reclaims.into_iter();
    let reclaim = reclaims.find(|one| CompetingReclaim::of(one).active);
    let reclaim = reclaim.map(|one| format!("machinereclaim/{}", one.name_any()));
    let mut operations = operations.into_iter();
    let cluster = machine.spec.cluster_ref.as_ref();
    let operation =
        operations.find(|one| cluster == Some(&one.spec.cluster_ref) && may_act_on(one, &name));
    reclaim.or_else(|| operation.map(|one| format!("talosoperation/{}", one.name_any())))
}
