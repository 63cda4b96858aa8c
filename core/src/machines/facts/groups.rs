//! The facts about a machine that come from other objects, from timers and from extra checks.

use super::{ControllerLog, Evidence, RebootProgress, Servers, Stored};
use crate::cluster::etcd::Etcd;
use crate::cluster::roles::{DEFAULT_MAX, Suggestion};
use crate::config::configuration::Rendered;
use crate::config::links::Links;
use crate::git::pruned::Count;
use crate::last_change::ServerKind;
use crate::machines::facts::claim::PartClaim;
use crate::talos::controllers::Subnets;
use crate::talos::volumes::Volumes;
use ichor_crds::DeliveryRequest;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The result of a read or a render that only some reconciles need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Fetched<T> {
    /// No rule has asked for the value.
    #[default]
    NotNeeded,
    /// The value was needed, but the read or the render has failed.
    Failed,
    /// The result.
    Found(T),
}

impl<T> Fetched<T> {
    /// Converts the result of an attempt, in which `None` is a failure.
    pub(crate) fn from_attempt(result: Option<T>) -> Self {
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
    /// The machines that may share its UUID, its host name or one of its addresses.
    pub rivals: Vec<Stored>,
    /// The other control planes of the machine's cluster.
    pub control_planes: Vec<Stored>,
    /// How many control planes the cluster may have. `None` if the cluster does not exist.
    pub max_control_planes: Option<usize>,
    /// The machines of the cluster whose change has failed or is being tried. The gate checks each
    /// change against them.
    pub unsettled: Vec<Stored>,
    /// The unproven parts that other machines of the cluster have staged or test.
    pub claims: Vec<PartClaim>,
    /// What the objects declare for some of these machines, by name. It shows whether a part still
    /// holds its place.
    pub renders: BTreeMap<String, Rendered>,
    /// The places at which the update of this machine returns to a value that has worked on it.
    pub reverted_places: Vec<u64>,
}

impl Others {
    /// Returns the role to suggest if the machine has none.
    pub fn suggestion(&self) -> Suggestion {
        let max = self.max_control_planes.unwrap_or(DEFAULT_MAX);
        Suggestion::new(self.control_planes.len(), max)
    }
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
    /// Whether there is an `actor`, and it has neither failed nor seen the machine come back.
    pub is_awaited: bool,
    /// Whether the `actor` has recorded a call that stops the machine, such as a reboot or a reset.
    pub was_told_to_stop: bool,
    /// If the `actor` reboots the machine, the ID of the boot on which it sent the reboot. Once the boot ID
    /// differs, the request only waits for the machine to become healthy.
    pub rebooted_on: Option<String>,
    /// Whether a completed power-off has ended the boot in the machine's status.
    pub was_powered_off: bool,
    /// When that power-off began to work on the machine.
    pub power_off_began_at: Option<Timestamp>,
    /// How an operation has ended the boot in the machine's status, if one has.
    pub planned_boot: Option<PlannedBoot>,
    /// How far the reboot policy has got with the machine.
    pub policy_reboot: RebootProgress,
    /// Whether the machine replaces another control plane (`replaceControlPlane`).
    pub replaces: bool,
    /// Whether a restore waits for the cluster's endpoint, which a change of this machine may
    /// repair.
    pub restore_awaits_endpoint: bool,
    /// The name of an operation that is working on another control plane.
    pub operation_beside: Option<String>,
    /// Whether an operation changes the configurations of the cluster itself, as a CA rotation does.
    pub holds_configurations: bool,
    /// Whether the `actor` is a reboot or an upgrade of Talos.
    pub is_reboot: bool,
    /// Whether an operation has this machine in progress together with others.
    pub is_in_batch: bool,
    /// Whether an operation is about to reboot the machine.
    pub reboot: RebootRequest,
}

/// A boot that an operation explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedBoot {
    /// The machine boots the Talos that it ran before.
    Restart,
    /// The machine boots an image that the operation has installed.
    Upgrade,
}

/// What an operation has stored just before the reboot of a machine [send-with-reboot].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RebootRequest {
    /// The request to stage the pending change, until the reboot is recorded.
    pub delivery: Option<DeliveryRequest>,
    /// The ID of the boot on which the reboot is recorded, unless the operation has failed since.
    pub recorded_on: Option<String>,
}

/// What the patches, storages and secrets of a machine's cluster declare.
#[derive(Clone, Debug, Default)]
pub struct Declarations {
    /// How long to wait for more objects of the current commit. `None` if the edits have stopped.
    pub edits_end_in: Option<Duration>,
    /// The number of patches and storages.
    pub count: Count,
    /// The first configuration of the machine.
    pub first: FirstRender,
    /// The rendered configuration of a machine whose change has failed, if the machine's own
    /// configuration could not be compared. It shows whether the change was corrected.
    pub uncompared: Fetched<Rendered>,
    /// The patches that have parts of the machine's failed change.
    pub failed_patches: Fetched<Vec<String>>,
    /// The patches that have parts of the change whose dry run Talos has refused.
    pub refused_patches: Fetched<Vec<String>>,
    /// Hash of the keys in the secrets bundle. `None` unless the machine would get new keys.
    pub keys: Option<String>,
}

/// For how long this process has known certain states of a machine. The timers are in memory, so
/// they start again when Ichor restarts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ages {
    /// Time since this process first saw the machine's current `status.appliedAt`.
    pub applied: Duration,
    /// Time since this process first saw the cluster's unfinished `status.bootstrap`.
    pub bootstrap: Duration,
    /// For how long the machine has been responding without being healthy.
    pub unhealthy: Duration,
    /// Time since the latest step of the machine's reboot.
    pub reboot: Duration,
    /// The age of the machine's try, measured before Ichor connected to the machine.
    pub tried: Duration,
    /// For how long some volume has not worked, counted from the last boot or change at most.
    pub volumes_unready: Duration,
    /// For how long the machine has run another configuration than when Ichor staged its change.
    pub foreign_try: Duration,
}

/// The checks that a reconcile makes only when a rule asks for them. A failed check has a value of
/// its own, so `None` always means that the check was not needed.
#[derive(Clone, Debug, Default)]
pub struct ExtraChecks {
    /// What the log of Talos's controllers says.
    pub controller_log: ControllerLog,
    /// Whether the name servers respond, around a change of the servers.
    pub name_servers: Servers,
    /// Whether the time servers respond, around a change of the servers.
    pub time_servers: Servers,
    /// Whether the machine has the links of its configuration.
    pub links: Fetched<Links>,
    /// Whether the subnets in the machine's configuration select any of its addresses.
    pub subnets: Option<Subnets>,
    /// The state of the machine's declared volumes.
    pub volumes: Option<Volumes>,
    /// When the kubelet has exited since its service was last started, the oldest first. Empty if that
    /// was not read, which leaves a recorded fault in place until its quiet time has passed.
    pub kubelet_exits: Vec<Timestamp>,
    /// The members of etcd, before a change restarts one of them.
    pub etcd_members: Fetched<Etcd>,
    /// Evidence of etcd in the cluster, before a Bootstrap.
    pub evidence: Fetched<Evidence>,
}

impl ExtraChecks {
    /// Returns whether the servers of a kind respond.
    pub fn servers(&self, kind: ServerKind) -> Servers {
        match kind {
            ServerKind::Name => self.name_servers,
            ServerKind::Time => self.time_servers,
        }
    }
}
