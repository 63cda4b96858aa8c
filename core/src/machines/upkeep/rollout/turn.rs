//! The place of one machine in a rollout. A bad change should reach first the machine that the cluster misses least [order-by-harm].

use crate::last_change::ChangeState;
use crate::talos::membership::health;
use ichor_crds::conditions::health::UNHEALTHY;
use ichor_crds::{MachineRole, TalosMachine};

/// A machine that is being changed, or is about to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Turn {
    /// Its name.
    pub machine: String,
    /// Its boot ID before the change.
    pub boot: Option<String>,
    /// Whether it was healthy before the change. Without a pod network, no machine is.
    pub was_ready: bool,
    /// Whether the endpoint of the cluster worked before this change.
    pub endpoint_worked: bool,
    /// The ID of the change.
    pub change: String,
    /// The marks of its first parts.
    pub marks: Box<[u64]>,
    /// Which machines it lets go first.
    pub rank: Rank,
    /// Whether it must be changed on its own, because it is a control plane or the first with its change.
    pub alone: bool,
    /// Whether it may need the change to recover while other machines are waiting for it. If so, it does not wait for them.
    pub repairs: bool,
    /// Whether its change may correct one that has failed on another machine. That machine goes first, so a wrong correction breaks no other.
    pub follows_failure: bool,
}

/// Which machines get a change before this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// None. It is a healthy worker or an unhealthy control plane, or it gets a revert or a correction.
    #[default]
    First,
    /// One healthy worker.
    Later,
    /// One healthy worker, and the other control planes. It holds the address of the endpoint.
    Last,
}

/// What another machine does about the latest edit of the objects.
#[derive(Clone, Copy, Debug)]
pub enum Intent<'a> {
    /// It has not been reconciled since.
    Unknown,
    /// It only waits for this turn.
    Waits(&'a Turn),
    /// It has no change, or cannot take it now.
    Nothing,
}

impl Turn {
    /// Whether it lets another machine go first. `is_new` says whether no machine has passed the trial of a turn's change.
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
        let takes_it = match intent {
            Intent::Unknown => true,
            Intent::Waits(turn) => {
                shares_part(turn) && turn.rank < self.rank && (!is_worker || is_new(turn))
            }
            Intent::Nothing => false,
        };
        precedes && takes_it && health(other).is_some_and(|healthy| healthy.status == "True")
    }
}

/// Whether a machine responds, and is still broken by a failed change.
pub(in crate::machines::upkeep) fn awaits_correction(machine: &TalosMachine) -> bool {
    ChangeState::of(machine).is_judged()
        && health(machine).is_some_and(|healthy| healthy.reason == UNHEALTHY)
}
