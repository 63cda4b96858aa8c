//! Asks the rollout for the turn of a machine, and tells it what the other machines wait for [order-by-harm].
//!
//! An edit wakes all machines at once, so a control plane may ask before any worker has seen the edit. The epoch shows which machines have
//! decided since. The others are woken, and the control plane asks again.

use super::memory::Waits;
use super::process::{Process, cluster_of, uid};
use crate::machines::{Intent, Rollout, Turn};
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;
use std::sync::PoisonError;
use std::time::Duration;

/// Returns the time since another machine, which must run first, began to change; `None` if the machine may change now. `state` identifies
/// the comparison that has led to the turn.
pub fn wait(
    process: &impl Process,
    machine: &TalosMachine,
    turn: &Turn,
    state: &str,
) -> Option<Duration> {
    let overdue = process.settings().overdue;
    let waited = with_rollout(process, machine, |rollout| {
        rollout.wait(turn, process.instant(), overdue)
    });
    let may_yield =
        waited.is_none() && with_rollout(process, machine, |rollout| rollout.may_yield(turn));
    let yields_since = process.memory().machines.note(uid(machine), |known| {
        let earlier = known.waits.take().filter(|waits| waits.state == state);
        let since = earlier.and_then(|waits| waits.yields_since);
        let yields_since = may_yield.then(|| since.unwrap_or_else(|| process.memory().epoch()));
        known.waits = Some(Box::new(Waits {
            state: state.to_owned(),
            turn: turn.clone(),
            yields_since,
        }));
        yields_since
    });
    if yields_since.is_some_and(|epoch| wake_earlier(process, machine, turn, epoch)) {
        with_rollout(process, machine, |rollout| rollout.note_yield(turn));
        return Some(Duration::ZERO);
    }
    waited
}

/// Lets a machine change. The error is the result of [`wait`].
pub fn begin(
    process: &impl Process,
    machine: &TalosMachine,
    turn: Turn,
    state: &str,
) -> Result<(), Duration> {
    wait(process, machine, &turn, state).map_or(Ok(()), Err)?;
    let overdue = process.settings().overdue;
    with_rollout(process, machine, |rollout| {
        rollout.begin(turn, process.instant(), overdue)
    })
}

/// Notes that a machine has used its turn. If its record cannot be stored, for example because of a conflict, it keeps its place instead.
pub fn used(process: &impl Process, machine: &TalosMachine) {
    process
        .memory()
        .machines
        .note(uid(machine), |known| known.waits = None);
}

/// Notes the end of a reconcile that began in this epoch.
pub fn finish(process: &impl Process, machine: &TalosMachine, epoch: u32, wants_turn: bool) {
    // Thousands of pending machines must not take memory.
    if machine.is_approved() {
        process.memory().machines.note(uid(machine), |known| {
            known.decided = epoch;
            known.waits.take_if(|_| !wants_turn);
        });
    }
}

/// Uses the changes of all machines in the cluster of a machine. Wakes those that no longer have to wait.
pub fn with_rollout<T>(
    process: &impl Process,
    machine: &TalosMachine,
    with: impl FnOnce(&mut Rollout) -> T,
) -> T {
    let cluster = cluster_of(machine);
    let rollouts = &process.memory().rollouts;
    // Nothing panics while the map is locked.
    let mut all = rollouts.lock().unwrap_or_else(PoisonError::into_inner);
    let rollout = all.entry(cluster.to_owned()).or_insert_with(|| {
        let machines = process.machines(cluster);
        let machines = machines.iter().map(|machine| &***machine);
        Rollout::resumed(machines, process.now(), process.instant())
    });
    let result = with(rollout);
    let next = rollout.take_next();
    drop(all);
    for name in next {
        process.wake(name);
    }
    result
}

/// Wakes the machines that go first, or may. Returns whether there are any.
fn wake_earlier(process: &impl Process, machine: &TalosMachine, turn: &Turn, epoch: u32) -> bool {
    let mut others = process.machines(cluster_of(machine));
    others.retain(|other| other.is_complete() && other.is_approved() && uid(other) != uid(machine));
    others.retain(|other| {
        let known = process.memory().machines.known(uid(other), |known| {
            (known.decided >= epoch, known.waits.clone())
        });
        let intent = match &known {
            None | Some((false, _)) => Intent::Unknown,
            Some((true, Some(waits))) => Intent::Waits(&waits.turn),
            Some((true, None)) => Intent::Nothing,
        };
        with_rollout(process, machine, |rollout| {
            rollout.yields(turn, other, intent)
        })
    });
    for other in &others {
        process.wake(other.name_any());
    }
    !others.is_empty()
}
