//! What a kind of operation declares about itself. Admission, the queue and the other reconcilers ask this, and never which kind they have.

use ichor_crds::{MachineTarget, NodeOperation, ReplaceControlPlane};

/// The properties of one request.
#[derive(Clone, Copy, Debug)]
pub struct Kind<'a> {
    /// The field of the spec with its parameters.
    pub block: Option<&'static str>,
    /// The verb that its creator needs.
    pub verb: Verb,
    /// The stages in which it first destroys something in the whole cluster. After them, a resume no longer needs the verb.
    pub destructive_stages: &'static [&'static str],
    /// Its place in the queue of its cluster.
    pub class: Class,
    /// Whether it waits for maintenance windows and health checks.
    pub start: Start,
    /// The operations that may start while it is paused.
    pub passed_by: &'static [Class],
    /// What waits for it.
    pub holds: Holds,
    /// When the cluster gets a snapshot, if it has a backup.
    pub snapshot: SnapshotTime,
    /// The machines that it names.
    pub scope: Scope<'a>,
    /// The version that it installs.
    pub version: Option<&'a str>,
    /// Whether it skips machines with `upgradeHold`.
    pub skips_held: bool,
    /// Whether it deletes the TalosMachine that it names.
    pub removes_machine: bool,
    /// Whether machines reboot through their firmware.
    pub cycles_power: bool,
}

/// The right that a request needs. The policies `ichor-wipe` and `ichor-copies` repeat it [dedicated-verbs].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Only `create` on talosoperations.
    Create,
    /// Also `wipe` on talosmachines. The text completes "the user cannot".
    Wipe(&'static str),
}

/// How a request proceeds, and so which others it may pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// It starts at once, and may be the repair that another operation waits for.
    Direct,
    /// It rolls through machines in batches.
    Rollout,
    /// It repairs the whole cluster.
    Restore,
}

/// When the batches of a request start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Without a wait. A rollout that starts so is a repair, and passes the same operations as [`Class::Direct`].
    AtOnce,
    /// Inside a maintenance window, and while the health checks pass.
    Gated,
}

/// The changes of configurations that wait for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// Those of the machines on which it works [one-actor-per-machine].
    OwnMachines,
    /// All in its cluster, while it is in progress.
    Cluster,
    /// All in its cluster while it restores etcd, except while it waits for the endpoint [endpoint-survives].
    RestoredCluster,
}

/// When an operation takes a snapshot of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotTime {
    /// It takes none.
    Never,
    /// Before its first machine.
    First,
    /// Before the first machine of this stage.
    BeforeStage(&'static str),
}

/// The machines that a request names.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// The approved machines of its cluster that match, or all.
    Cluster(Option<&'a MachineTarget>),
    /// One machine.
    Node(&'a NodeOperation),
    /// A control plane, and the one that takes its place.
    Replacement(&'a ReplaceControlPlane),
}

impl<'a> Kind<'a> {
    /// Declares a kind that starts at once. Only a restore passes it.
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

    /// Declares a rollout. It never blocks its own repair.
    pub(super) fn rollout(block: &'static str, verb: Verb) -> Self {
        Self {
            class: Class::Rollout,
            start: Start::Gated,
            passed_by: &[Class::Direct, Class::Restore],
            ..Self::direct(block, verb)
        }
    }

    /// Whether it is of [`Class::Rollout`].
    pub fn is_rollout(self) -> bool {
        self.class == Class::Rollout
    }

    /// Returns the class as which it may start while another operation is paused.
    pub fn passing_class(self) -> Class {
        match (self.class, self.start) {
            (Class::Rollout, Start::AtOnce) => Class::Direct,
            (class, _) => class,
        }
    }

    /// Whether it goes through the cluster in batches. It then skips a machine that leaves, and lets a person repair one that has failed.
    pub fn has_batches(self) -> bool {
        match self.class {
            Class::Rollout | Class::Restore => true,
            Class::Direct => false,
        }
    }

    /// Whether it wipes a machine or the data of etcd, or replaces the keys that allow this.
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

    /// Returns the name of the TalosMachine that it stops, wipes or replaces.
    pub fn machine(self) -> Option<&'a str> {
        match self.scope {
            Scope::Cluster(_) => None,
            Scope::Node(node) => node.machine.as_deref(),
            Scope::Replacement(block) => Some(&block.machine),
        }
    }

    /// Returns the name of the TalosMachine that it deletes.
    pub fn removed_machine(self) -> Option<&'a str> {
        self.machine().filter(|_| self.removes_machine)
    }
}
