//! The place of one machine in a rollout. A bad change should reach first the machine that the
//! cluster misses least [order-by-harm].

use crate::last_change::ChangeState;
use crate::talos::membership::{health, is_healthy};
use ichor_crds::HealthState;
use ichor_crds::{MachineRole, TalosMachine};

/// A machine that is being changed, or is about to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Turn {
    /// The name of the machine.
    pub machine: String,
    /// The machine's boot ID before the change.
    pub boot: Option<String>,
    /// Whether the machine was healthy before the change. This is false for all machines of a
    /// cluster without a pod network.
    pub was_ready: bool,
    /// Whether the endpoint of the cluster worked before this change.
    pub endpoint_worked: bool,
    /// The ID of the change.
    pub change: String,
    /// The digests of the first places of the change. They show whether two machines get the same
    /// part, or each its own value for it.
    pub marks: Box<[u64]>,
    /// Which other machines get the change first.
    pub rank: Rank,
    /// Whether the machine must change on its own, because it is a control plane or the first
    /// machine with this change.
    pub alone: bool,
    /// Whether the machine may need the change in order to recover, while other machines wait for
    /// that recovery. It then does not wait for them, which would be a deadlock.
    pub repairs: bool,
    /// Whether the change may correct one that has failed on another machine. That machine goes
    /// first, so that a wrong correction breaks no further machine.
    pub follows_failure: bool,
}

/// A machine's position in the order of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Waits for no other machine. This is a healthy worker, an unhealthy control plane, or any
    /// machine that gets a revert or a correction.
    #[default]
    First,
    /// Lets one healthy worker go first. This is a healthy control plane or an unhealthy worker.
    Later,
    /// Lets one healthy worker and the other control planes go first. This is the control plane
    /// that holds the address of the endpoint.
    Last,
}

/// What another machine does about the latest edit of the objects.
#[derive(Clone, Copy, Debug)]
pub enum Intent<'a> {
    /// The machine has not been reconciled since the edit.
    Unknown,
    /// The machine has a change, and waits only for this turn.
    Waits(&'a Turn),
    /// The machine has no change, or cannot take it now.
    Nothing,
}

impl Turn {
    /// Whether this machine lets `other` go first. `is_new` returns true for a turn whose change
    /// has not yet passed its trial on any machine.
    pub(super) fn yields_to(
        &self,
        other: &TalosMachine,
        intent: Intent<'_>,
        is_new: impl Fn(&Self) -> bool,
    ) -> bool {
        let shares_part = |turn: &Self| turn.marks.iter().any(|mark| self.marks.contains(mark));
        if self.follows_failure && is_new(self) && awaits_correction(other) {
            return match intent {
                Intent::Unknown => true,
                Intent::Waits(turn) => shares_part(turn),
                Intent::Nothing => false,
            };
        }
        let is_worker = other.spec.role == Some(MachineRole::Worker);
        let precedes = if is_worker {
            self.rank > Rank::First && is_new(self)
        } else {
            self.rank == Rank::Last
        };
        let may_take_change = match intent {
            Intent::Unknown => true,
            Intent::Waits(turn) => {
                shares_part(turn) && turn.rank < self.rank && (!is_worker || is_new(turn))
            }
            Intent::Nothing => false,
        };
        precedes && may_take_change && is_healthy(other)
    }
}

/// Whether a machine responds, and is still broken by a failed change.
pub(in crate::machines::upkeep) fn awaits_correction(machine: &TalosMachine) -> bool {
    ChangeState::of(machine).is_judged()
        && health(machine).is_some_and(|health| health.state == HealthState::Unhealthy)
}
