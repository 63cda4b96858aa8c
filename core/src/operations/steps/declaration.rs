//! The properties that each step declares about itself.
//!
//! Other code reads these properties instead of keeping its own lists of steps.

/// The properties of a step.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The value of `status.machines[].step`. It must never change, because a running operation
    /// finds its step by this value after an upgrade of Ichor.
    pub id: &'static str,
    /// A description of the step for users.
    pub label: &'static str,
    /// The reason that the operation's conditions show while the step is in progress.
    pub reason: &'static str,
    /// The effect that the step has on its machine.
    pub purpose: Purpose,
    /// Whether the step also applies to workers. Every step applies to control planes.
    pub is_for_workers: bool,
}

/// The effect that a step has on its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The step only runs checks or pulls images. An upgrade that is no longer wanted may still end
    /// at this step.
    Prepare,
    /// The step evicts Pods or replaces a Kubernetes component, so its task waits until the API
    /// servers work [ask-the-api-server].
    Disrupt,
    /// The step reboots the machine, which keeps its data. etcd must keep its quorum meanwhile.
    Reboot,
    /// The step powers the machine off.
    PowerOff,
    /// The step wipes the machine. A control plane also loses its etcd membership.
    Wipe,
    /// The step makes any other change, or waits for a change to take effect.
    Change,
    /// The step cleans up after the work on the machine. The user's consent does not expire while
    /// such a step waits [consent-expires].
    CleanUp,
}

/// Whether a step needs the disruption lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    /// The step runs only while its operation holds the lock.
    Required,
    /// The step only watches a machine. It keeps the lock if possible, but also runs without the
    /// lock, so that a shutdown that waits for this machine cannot block the step.
    Kept,
    /// The step runs without the lock, because it does not disrupt the machine.
    Unneeded,
}

impl Declaration {
    /// Declares a step that applies to all machines and uses its identifier as its label.
    pub(super) const fn new(id: &'static str, reason: &'static str, purpose: Purpose) -> Self {
        Self {
            id,
            label: id,
            reason,
            purpose,
            is_for_workers: true,
        }
    }
}
