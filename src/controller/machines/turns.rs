//! Asks the rollout for the turn of a machine, and tells it what the other machines wait for [order-by-harm].
//!
//! An edit wakes all machines at once, so a control plane may ask before any worker has seen the edit. The epoch shows which machines have
//! decided since. The others are woken, and the control plane asks again.

use super::context::{Context, cluster_of, uid};
use super::memory::Waits;
use crate::kit::Key;
use crate::runtime::clock;
use ichor_core::machines::{Intent, Turn};
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Returns the time since another machine, which must run first, began to change; `None` if the machine may change now. `state` identifies
/// the comparison that has led to the turn.
pub fn wait(
    context: &Context,
    machine: &TalosMachine,
    turn: &Turn,
    state: &str,
) -> Option<Duration> {
    let overdue = context.settings.overdue;
    let waited = context.rollout(machine, |rollout| {
        rollout.wait(turn, clock::monotonic(), overdue)
    });
    let may_yield = waited.is_none() && context.rollout(machine, |rollout| rollout.may_yield(turn));
    let yields_since = context.memory.note(uid(machine), |known| {
        let earlier = known.waits.take().filter(|waits| waits.state == state);
        let since = earlier.and_then(|waits| waits.yields_since);
        let yields_since =
            may_yield.then(|| since.unwrap_or_else(|| context.epoch.load(Ordering::SeqCst)));
        known.waits = Some(Box::new(Waits {
            state: state.to_owned(),
            turn: turn.clone(),
            yields_since,
        }));
        yields_since
    });
    if yields_since.is_some_and(|epoch| wake_earlier(context, machine, turn, epoch)) {
        context.rollout(machine, |rollout| rollout.note_yield(turn));
        return Some(Duration::ZERO);
    }
    waited
}

/// Lets a machine change. The error is the result of [`wait`].
pub fn begin(
    context: &Context,
    machine: &TalosMachine,
    turn: Turn,
    state: &str,
) -> Result<(), Duration> {
    wait(context, machine, &turn, state).map_or(Ok(()), Err)?;
    let overdue = context.settings.overdue;
    context.rollout(machine, |rollout| {
        rollout.begin(turn, clock::monotonic(), overdue)
    })
}

/// Notes that a machine has used its turn. If its record cannot be stored, for example because of a conflict, it keeps its place instead.
pub fn used(context: &Context, machine: &TalosMachine) {
    context
        .memory
        .note(uid(machine), |known| known.waits = None);
}

/// Notes the end of a reconcile that began in this epoch.
pub fn finish(context: &Context, machine: &TalosMachine, epoch: u32, wants_turn: bool) {
    // Thousands of pending machines must not take memory.
    if machine.is_approved() {
        context.memory.note(uid(machine), |known| {
            known.decided = epoch;
            known.waits.take_if(|_| !wants_turn);
        });
    }
}

/// Wakes the machines that go first, or may. Returns whether there are any.
fn wake_earlier(context: &Context, machine: &TalosMachine, turn: &Turn, epoch: u32) -> bool {
    let mut others = context
        .machines
        .find(&Key::Cluster(cluster_of(machine).to_owned()));
    others.retain(|other| other.is_complete() && other.is_approved() && uid(other) != uid(machine));
    others.retain(|other| {
        let known = context.memory.known(uid(other), |known| {
            (known.decided >= epoch, known.waits.clone())
        });
        let intent = match &known {
            None | Some((false, _)) => Intent::Unknown,
            Some((true, Some(waits))) => Intent::Waits(&waits.turn),
            Some((true, None)) => Intent::Nothing,
        };
        context.rollout(machine, |rollout| rollout.yields(turn, other, intent))
    });
    if let Some(wake) = context.wake.get() {
        for other in &others {
            wake(other.name_any());
        }
    }
    !others.is_empty()
}
