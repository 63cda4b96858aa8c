//! What another machine claims [one-test-at-a-time]. `change::claims` finds the claims.

use crate::last_change::Content;
use ichor_crds::{MachineRole, RiskyChange};

/// The parts that one machine has staged or tests, and that have no verdict yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartClaim {
    /// The name of the TalosMachine.
    pub machine: String,
    /// The name of the machine for messages.
    pub label: String,
    /// The role of the machine.
    pub role: Option<MachineRole>,
    /// The recorded parts of the change.
    pub content: Content,
    /// The parts at whose places no other machine gets a value of its own.
    pub places: Content,
    /// What ends the claim.
    pub end: ClaimEnd,
    /// The entry for `spec.accept` that ends the claim at once.
    pub consent: Option<RiskyChange>,
}

/// What ends a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimEnd {
    /// The trial of a change that has taken effect at once. The rollout orders such changes by itself.
    Trial,
    /// Any other verdict that is about to come.
    Verdict,
    /// The verdict after a reboot that nobody has requested yet. A change has broken the machine, and its
    /// correction is staged.
    Reboot,
    /// A person, because the verdict is overdue, or the machine is powered off.
    Person,
}
