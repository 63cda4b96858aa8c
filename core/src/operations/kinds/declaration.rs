//! The properties that each kind of operation declares.
//!
//! Admission, the queue and the other reconcilers use these properties instead of matching on the
//! kind.

use ichor_crds::{MachineTarget, NodeOperation, ReplaceControlPlane};

/// The properties of one request. They follow from `spec.kind` and from the parameters of that
/// kind.
#[derive(Clone, Copy, Debug)]
pub struct Kind<'a> {
    /// The name of the spec field that holds the parameters of the request.
    pub block: Option<&'static str>,
    /// The RBAC verb that is required to create the operation.
    pub verb: Verb,
    /// The stages in which the operation first destroys something in the whole cluster. After these
    /// stages, a resume no longer requires `verb`.
    pub destructive_stages: &'static [&'static str],
    /// The class, which decides whether the operation may start while another one is paused.
    pub class: Class,
    /// Whether the operation waits for maintenance windows and health checks.
    pub start: Start,
    /// The classes of operations that may start while this operation is paused.
    pub passed_by: &'static [Class],
    /// The configuration changes that wait for the operation.
    pub holds: Holds,
    /// When the operation takes a snapshot of etcd, if the cluster has a TalosEtcdBackup.
    pub snapshot: SnapshotTime,
    /// The machines that the request names.
    pub scope: Scope<'a>,
    /// The version that the operation installs.
    pub version: Option<&'a str>,
    /// Whether the operation skips machines with `upgradeHold`.
    pub skips_held: bool,
    /// Whether the operation deletes the TalosMachine that it names.
    pub removes_machine: bool,
    /// Whether machines reboot through their firmware.
    pub cycles_power: bool,
}

/// The permission that a request requires. The admission policies `ichor-wipe` and `ichor-copies`
/// implement the same rule [dedicated-verbs].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Only `create` on talosoperations.
    Create,
    /// Also `wipe` on talosmachines. The text names the action in a denial, after "the user
    /// cannot".
    Wipe(&'static str),
}

/// How an operation proceeds. The class decides which paused operations it may overtake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The operation starts at once. It may be the repair that a paused operation is waiting for.
    Direct,
    /// The operation goes through the machines in batches.
    Rollout,
    /// The operation repairs the whole cluster.
    Restore,
}

/// When the batches of a request start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Batches start without waiting. Such a rollout is a repair, so it may overtake the same
    /// operations as [`Class::Direct`].
    AtOnce,
    /// Batches start only inside a maintenance window, and while the health checks pass.
    Gated,
}

/// The changes of configurations that wait for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// Changes to the machines on which the operation works [one-actor-per-machine].
    OwnMachines,
    /// All changes in the cluster, while the operation is in progress.
    Cluster,
    /// All changes in the cluster while etcd is restored, except while the restore waits for the
    /// endpoint [endpoint-survives].
    RestoredCluster,
}

/// When an operation takes a snapshot of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotTime {
    /// The operation takes no snapshot.
    Never,
    /// Before the first machine of the operation.
    First,
    /// Before the first machine of this stage.
    BeforeStage(&'static str),
}

/// The machines that a request names.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// The approved machines of the cluster that match the target, or all of them if there is no
    /// target.
    Cluster(Option<&'a MachineTarget>),
    /// One machine.
    Node(&'a NodeOperation),
    /// A control plane, and the one that takes its place.
    Replacement(&'a ReplaceControlPlane),
}

impl<'a> Kind<'a> {
    /// Declares a kind that starts at once. While it is paused, only a restore may start.
    pub(super) fn direct(block: &'static str, verb: Verb) -> Self {
        Self {
            block: Some(block),
            verb,
            destructive_stages: &[],
            class: Class::Direct,
            start: Start::AtOnce,
            passed_by: &[Class::Restore],
            holds: Holds::OwnMachines,
            snapshot: SnapshotTime::Never,
            scope: Scope::Cluster(None),
            version: None,
            skips_held: false,
            removes_machine: false,
            cycles_power: false,
        }
    }

    /// Declares a rollout. While it is paused, direct operations and restores may start, because
    /// they may be needed to repair a machine.
    pub(super) fn rollout(block: &'static str, verb: Verb) -> Self {
        Self {
            class: Class::Rollout,
            start: Start::Gated,
            passed_by: &[Class::Direct, Class::Restore],
            ..Self::direct(block, verb)
        }
    }

    /// Whether the class is [`Class::Rollout`].
    pub fn is_rollout(self) -> bool {
        self.class == Class::Rollout
    }

    /// Returns the class to look for in the `passed_by` of a paused operation. A rollout that
    /// starts at once is treated as [`Class::Direct`].
    pub(crate) fn passing_class(self) -> Class {
        match (self.class, self.start) {
            (Class::Rollout, Start::AtOnce) => Class::Direct,
            (class, _) => class,
        }
    }

    /// Whether the operation goes through the cluster in batches. Such an operation skips a machine
    /// that leaves the cluster, and lets a person repair a machine that has failed.
    pub(crate) fn has_batches(self) -> bool {
        match self.class {
            Class::Rollout | Class::Restore => true,
            Class::Direct => false,
        }
    }

    /// Whether the operation wipes a machine or the data of etcd, or replaces the CAs, whose keys
    /// allow a wipe.
    pub fn wipes(self) -> bool {
        matches!(self.verb, Verb::Wipe(_))
    }

    /// Returns the parameters of an operation on one machine.
    pub fn node(self) -> Option<&'a NodeOperation> {
        match self.scope {
            Scope::Node(node) => Some(node),
            Scope::Cluster(_) | Scope::Replacement(_) => None,
        }
    }

    /// Returns the parameters of a replacement.
    pub fn replacement(self) -> Option<&'a ReplaceControlPlane> {
        match self.scope {
            Scope::Replacement(block) => Some(block),
            Scope::Cluster(_) | Scope::Node(_) => None,
        }
    }

    /// Returns the machines that a rollout selects; `None` for all.
    pub fn target(self) -> Option<&'a MachineTarget> {
        match self.scope {
            Scope::Cluster(target) => target,
            Scope::Node(_) | Scope::Replacement(_) => None,
        }
    }

    /// Returns the name of the TalosMachine that the operation stops, wipes or replaces.
    pub fn machine(self) -> Option<&'a str> {
        match self.scope {
            Scope::Cluster(_) => None,
            Scope::Node(node) => node.machine.as_deref(),
            Scope::Replacement(block) => Some(&block.machine),
        }
    }

    /// Returns the name of the TalosMachine that the operation deletes.
    pub fn removed_machine(self) -> Option<&'a str> {
        if self.removes_machine {
            self.machine()
        } else {
            None
        }
    }
}
