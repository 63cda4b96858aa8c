//! What a step declares about itself. Other code asks this instead of listing steps.

/// The properties of a step.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The text in `status.machines[].step`. An operation continues there after an upgrade of Ichor, so it can never change.
    pub id: &'static str,
    /// Says what the step does, for people.
    pub label: &'static str,
    /// The reason in the conditions while the step is in progress.
    pub reason: &'static str,
    /// What the step means for its machine.
    pub purpose: Purpose,
    /// Whether a worker makes the step, too.
    pub is_for_workers: bool,
}

/// What a step means for its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It only checks or pulls images, so an upgrade that is no longer wanted may end here.
    Prepare,
    /// It evicts Pods or replaces a part of Kubernetes, so its task waits for the API servers [ask-the-api-server].
    Disrupt,
    /// It reboots the machine, which returns with its data. etcd must keep its quorum meanwhile.
    Reboot,
    /// It switches the machine off.
    PowerOff,
    /// It wipes the machine, which leaves etcd.
    Wipe,
    /// It changes something else, or waits for a change.
    Change,
    /// It follows the work on the machine, so its wait needs no new consent [consent-expires].
    CleanUp,
}

/// What a step needs of the disruption lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    /// It runs only under the lock.
    Required,
    /// It watches a machine, and keeps the lock if it can. A shutdown that waits for the machine must not stop it.
    Kept,
    /// It neither reads nor changes the machine.
    Unneeded,
}

impl Declaration {
    /// Declares a step for all machines, whose label is its identifier.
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
