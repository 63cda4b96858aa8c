//! The facts about a machine that come from other objects, from timers and from extra checks.

use super::{ControllerLog, Evidence, NameServers, RebootProgress, Servers, Stored};
use crate::config::configuration::Rendered;
use crate::config::links::Links;
use crate::git::pruned::Count;
use crate::talos::controllers::Subnets;
use crate::talos::volumes::Volumes;
use std::fmt;
use std::time::Duration;

/// The result of a read or a render that only some reconciles need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Fetched<T> {
    /// No rule has asked for it.
    #[default]
    NotNeeded,
    /// It was needed, but is not available.
    Failed,
    /// The result.
    Found(T),
}

impl<T> Fetched<T> {
    /// Converts the result of an attempt, in which `None` is a failure.
    pub fn from_attempt(result: Option<T>) -> Self {
        result.map_or(Self::Failed, Self::Found)
    }

    /// Returns the result, if there is one.
    pub fn found(&self) -> Option<&T> {
        match self {
            Self::Found(value) => Some(value),
            Self::NotNeeded | Self::Failed => None,
        }
    }
}

/// The configuration for a machine that has none yet.
#[derive(Clone, Debug, Default)]
pub enum FirstRender {
    /// The machine has a configuration, or its cluster cannot be used.
    #[default]
    NotNeeded,
    /// The Kubernetes version of the cluster is not known yet.
    AwaitsVersion,
    /// The configuration cannot be rendered, for this reason.
    Failed(String),
    /// The configuration.
    Rendered(Rendered),
}

/// The other approved machines that matter for a machine.
#[derive(Clone, Debug, Default)]
pub struct Others {
    /// Those that may have its UUID, its host name or one of its addresses.
    pub rivals: Vec<Stored>,
    /// The control planes of its cluster.
    pub control_planes: Vec<Stored>,
    /// Those of its cluster whose change has failed or is being tried. The gate must see them.
    pub unsettled: Vec<Stored>,
}

/// The request that acts on a machine [one-actor-per-machine].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Actor {
    /// The MachineReclaim with this name.
    Reclaim(String),
    /// The TalosOperation with this name.
    Operation(String),
}

/// Writes the request as kubectl names it, such as `machinereclaim/reclaim-x7k2p`.
impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reclaim(name) => write!(f, "machinereclaim/{name}"),
            Self::Operation(name) => write!(f, "talosoperation/{name}"),
        }
    }
}

/// What operations and reclaims do to a machine.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Requests {
    /// The request that acts on the machine.
    pub actor: Option<Actor>,
    /// Whether there is such a request, and it has not failed.
    pub is_awaited: bool,
    /// The boot on which that request has rebooted the machine, if it is a reboot. Afterwards, the
    /// request only waits for the machine's health.
    pub rebooted_on: Option<String>,
    /// Whether a completed power-off has ended the boot in the machine's status.
    pub was_powered_off: bool,
    /// Where the reboot policy stands for the machine.
    pub policy_reboot: RebootProgress,
    /// Whether the machine replaces another control plane (`replaceControlPlane`).
    pub replaces: bool,
    /// Whether a restore waits for the cluster's endpoint, which a change of this machine may repair.
    pub restore_awaits_endpoint: bool,
    /// The operation that has another control plane in progress.
    pub operation_beside: Option<String>,
}

/// What the patches, storages and secrets of a machine's cluster declare.
#[derive(Clone, Debug, Default)]
pub struct Declarations {
    /// The time for which more objects of a commit may arrive. `None` if the edits have stopped.
    pub edits_end_in: Option<Duration>,
    /// The number of patches and storages.
    pub count: Count,
    /// The first configuration of the machine.
    pub first: FirstRender,
    /// The configuration for a machine whose change has failed, and that cannot be compared.
    pub uncompared: Fetched<Rendered>,
    /// The patches that have parts of the machine's failed change.
    pub failed_patches: Fetched<Vec<String>>,
    /// The patches that have parts of the change whose dry run Talos has refused.
    pub refused_patches: Fetched<Vec<String>>,
    /// Hash of the keys in the secrets bundle. `None` unless the machine would get new keys.
    pub keys: Option<String>,
}

/// For how long this process has known something. A restart of Ichor starts each time again.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ages {
    /// The time in the machine's `status.appliedAt`.
    pub applied: Duration,
    /// The time in the cluster's `status.bootstrap`.
    pub bootstrap: Duration,
    /// That the machine responds without being healthy.
    pub stopped: Duration,
    /// The latest step of the machine's reboot.
    pub reboot: Duration,
    /// The machine's try, at the moment when Ichor dialled the machine.
    pub tried: Duration,
    /// That not all volumes work, since the machine's last boot or change.
    pub volumes_unready: Duration,
}

/// The checks that a reconcile makes only when a rule asks for them. A failed check has a value of
/// its own, so `None` always means that the check was not needed.
#[derive(Clone, Debug, Default)]
pub struct ExtraChecks {
    /// What the name servers and time servers do after a change of them.
    pub servers: Option<Servers>,
    /// What the log of Talos's controllers says.
    pub controller_log: ControllerLog,
    /// What the name servers do, before and during the trial of a change of them.
    pub name_servers: NameServers,
    /// Whether the machine has the links of its configuration.
    pub links: Fetched<Links>,
    /// What the subnets in its configuration select.
    pub subnets: Option<Subnets>,
    /// The state of its declared volumes.
    pub volumes: Option<Volumes>,
    /// Evidence of etcd in the cluster, before a Bootstrap.
    pub evidence: Fetched<Evidence>,
}
