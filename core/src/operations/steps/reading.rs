//! What the runner reads for a step.

use super::absence::Absence;
use super::job::Job;
use super::step::Step;
use crate::cluster::defragment::Members;
use crate::cluster::etcd::Etcd;
use crate::config::configuration::{InstallSettings, Rendered};
use crate::node::calls::ReadFailure;
use crate::node::presence::Presence;
use ichor_crds::{BootImage, NodeAddress};
use ichor_machineconfig::Component;
use std::time::Duration;

/// What to read before a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visit {
    /// Nothing. The objects are enough.
    Nothing,
    /// The machine, under the disruption lock, on the connection that will carry the next request. For a control plane, also the members of etcd.
    Machine,
    /// The same, to see what an installation or an update has done. This needs no lock: a shutdown that waits for the machine must not stop it.
    Installation,
    /// What answers at the address of the machine after the record of a request.
    Effect,
    /// Whether the other control planes still list this member of etcd.
    Member(String),
    /// The signs of a machine that a person says is gone, under the disruption lock.
    Absence,
}

impl Visit {
    /// Whether the disruption lock must be acquired first.
    pub fn needs_lock(&self) -> bool {
        matches!(self, Self::Machine | Self::Absence)
    }
}

/// Determines what to read.
pub fn visit(job: &Job) -> Visit {
    let Some(step) = job.step() else {
        return Visit::Nothing;
    };
    let is_recorded = step.is_recorded(&job.entry);
    match step {
        Step::LeaveEtcd if is_recorded => {
            Visit::Member(job.entry.etcd_member_id.clone().unwrap_or_default())
        }
        Step::Install | Step::Update(_) | Step::Defragment | Step::DisarmAlarms if is_recorded => {
            Visit::Installation
        }
        Step::Verify => Visit::Installation,
        Step::Rotate(_) => Visit::Machine,
        _ if is_recorded => Visit::Effect,
        Step::LeaveEtcd | Step::DeleteNode if job.terms.is_gone => Visit::Absence,
        Step::Uncordon | Step::DeleteNode | Step::DeleteMachine => Visit::Nothing,
        _ => Visit::Machine,
    }
}

/// The components of Kubernetes on a machine.
#[derive(Debug, Default)]
pub struct Components {
    /// Its configuration.
    pub configuration: Option<Rendered>,
    /// The components that are ready, with their versions. kube-proxy is never among them.
    pub ready: Vec<(Component, String)>,
    /// Whether it is a control plane for whose static Pods Talos has no status.
    pub lacks_statuses: bool,
    /// Whether its kubelet registers no Node, and so reports no version.
    pub has_no_node: bool,
}

impl Components {
    pub(super) fn runs(&self, component: Component, version: &str) -> bool {
        let mut ready = self.ready.iter();
        component == Component::Proxy
            || (component == Component::Kubelet && self.has_no_node)
            || ready.any(|it| it.0 == component && it.1 == version)
    }
}

/// What a machine reports.
#[derive(Debug, Default)]
pub struct Running {
    /// Name with which its kubelet registers.
    pub node_name: Option<String>,
    /// Its boot ID.
    pub boot_id: Option<String>,
    /// The identity that Talos stores in STATE.
    pub node_identity: Option<String>,
    /// Its stage, as Talos names it.
    pub stage: Option<String>,
    /// Its version of Talos.
    pub version: String,
    /// The image that it runs, if it is upgraded.
    pub image: BootImage,
    /// What its configuration says about installations, if it is upgraded.
    pub settings: InstallSettings,
    /// Its components of Kubernetes, if they are upgraded.
    pub components: Components,
    /// Whether it reports that it is a control plane.
    pub is_control_plane: bool,
    /// The members of etcd; `None` for a worker, or if the job does not need them.
    pub etcd: Option<Etcd>,
    /// The labels of its separate partitions, if the operation wipes it [name-what-is-wiped].
    pub partitions: Vec<String>,
    /// The names of its volumes in `/var/mnt` that the wipe keeps.
    pub kept_mounts: Vec<String>,
    /// Whether it passes the health check.
    pub is_healthy: bool,
    /// The databases of all members of etcd, if they are defragmented.
    pub members: Members,
}

/// The result of a [`Visit`].
#[derive(Debug)]
pub enum Reading<F> {
    /// Nothing had to be read.
    Nothing,
    /// The machine could not be read, or the operation may not act on it yet.
    Failed(ReadFailure),
    /// The machine does not answer.
    Silent {
        /// What happened.
        failure: ReadFailure,
        /// For how long it has not answered.
        silent_for: Duration,
    },
    /// The machine was read. `F` is the proof, and holds the connection.
    Running(Box<Running>, F),
    /// The machine is in maintenance mode, and its identity was compared [match-whole-identity]. These are the members of etcd, as the other
    /// control planes see them; empty for a worker.
    Maintenance(Box<Etcd>),
    /// The machine is not at its address, but in maintenance mode at this one.
    Moved(NodeAddress),
    /// What answers at its address.
    Effect {
        /// What answers.
        presence: Presence,
        /// Why a machine that has rebooted is not healthy.
        problem: Option<String>,
        /// For how long the machine has not answered.
        silent_for: Duration,
    },
    /// Whether the other control planes no longer list the member; false if this is unknown.
    Member {
        /// Whether it is gone.
        is_gone: bool,
    },
    /// The signs of a machine that a person says is gone.
    Absence(Box<Absence>),
}
