//! Lets the machines of a cluster take turns with a change, in the order of the rollout
//! [order-by-harm].
//!
//! An edit wakes all machines at once, so a control plane may ask for its turn before any worker
//! has seen the edit. To notice this, each edit begins a new epoch, and each machine remembers the
//! epoch of its last decision. The control plane wakes the workers that have not decided yet, and
//! asks again later.

use super::memory::PendingTurn;
use super::process::{Process, cluster_of, uid};
use crate::machines::{Intent, Rollout, Turn};
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;
use std::sync::PoisonError;
use std::time::Duration;

/// Checks whether the machine must wait for its turn. Also notes in memory that the machine wants
/// this turn, and wakes the machines that must get the change first.
///
/// Returns `None` if the machine may change now. Otherwise, returns how long ago the machine that
/// it waits for began its change. The duration is zero if it only lets other machines go first, and
/// those have not begun yet.
///
/// `state` identifies the inputs of the comparison that found the change. A different `state`
/// starts a new wait, for which the other machines must decide again.
pub fn check_wait(
    process: &impl Process,
    machine: &TalosMachine,
    turn: &Turn,
    state: &str,
) -> Option<Duration> {
    let overdue = process.settings().overdue;
    let waited = with_rollout(process, machine, |rollout| {
        rollout.wait(turn, process.instant(), overdue)
    });
    // Even if no change is in progress, the machine may have to let less important ones go first.
    let may_yield =
        waited.is_none() && with_rollout(process, machine, |rollout| rollout.may_yield(turn));
    let yields_since = process
        .memory()
        .machines
        .with_or_default(uid(machine), |known| {
            // `known.waits` is the turn that the machine asked for in an earlier call. Keep its
            // epoch while the inputs are the same, so that the decisions which other machines have
            // made since then still count.
            let since = known
                .waits
                .take()
                .filter(|waits| waits.state == state)
                .and_then(|waits| waits.yields_since);
            let yields_since = may_yield.then(|| since.unwrap_or_else(|| process.memory().epoch()));
            known.waits = Some(Box::new(PendingTurn {
                state: state.to_owned(),
                turn: turn.clone(),
                yields_since,
            }));
            yields_since
        });
    if yields_since.is_some_and(|epoch| wake_predecessors(process, machine, turn, epoch)) {
        with_rollout(process, machine, |rollout| rollout.note_yield(turn));
        return Some(Duration::ZERO);
    }
    waited
}

/// Gives the machine its turn. If it must wait, the error is the duration that [`check_wait`]
/// returns.
pub fn begin(
    process: &impl Process,
    machine: &TalosMachine,
    turn: Turn,
    state: &str,
) -> Result<(), Duration> {
    if let Some(waited) = check_wait(process, machine, &turn, state) {
        return Err(waited);
    }
    let overdue = process.settings().overdue;
    with_rollout(process, machine, |rollout| {
        rollout.begin(turn, process.instant(), overdue)
    })
}

/// Notes that a machine has used its turn. This is not called if the record of its change cannot be
/// stored, for example because of a conflict, so the machine keeps its place in that case.
pub fn mark_used(process: &impl Process, machine: &TalosMachine) {
    process
        .memory()
        .machines
        .with_or_default(uid(machine), |known| known.waits = None);
}

/// Notes the `epoch` in which a reconcile has decided, and forgets a turn that is no longer wanted.
pub fn note_decision(process: &impl Process, machine: &TalosMachine, epoch: u32, wants_turn: bool) {
    // There may be thousands of machines that await approval, so nothing is remembered about them.
    if machine.is_approved() {
        process
            .memory()
            .machines
            .with_or_default(uid(machine), |known| {
                known.decided = epoch;
                if !wants_turn {
                    known.waits = None;
                }
            });
    }
}

/// Calls `action` with the locked rollout of the machine's cluster, and then wakes the machines
/// that no longer have to wait. The first call for a cluster resumes its rollout from the statuses.
pub fn with_rollout<T>(
    process: &impl Process,
    machine: &TalosMachine,
    action: impl FnOnce(&mut Rollout) -> T,
) -> T {
    let cluster = cluster_of(machine);
    // Nothing panics while the map is locked.
    let mut rollouts = process
        .memory()
        .rollouts
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let rollout = rollouts.entry(cluster.to_owned()).or_insert_with(|| {
        let machines = process.machines(cluster);
        Rollout::resumed(
            machines.iter().map(|stored| stored.object()),
            process.now(),
            process.instant(),
        )
    });
    let result = action(rollout);
    let next = rollout.take_next();
    drop(rollouts);
    for name in next {
        process.wake(name);
    }
    result
}

/// Wakes the machines that must get the change before `machine`. A machine that has not decided
/// since `epoch` may still need the change, so it is woken too if it would go first. Returns
/// whether any machine was woken.
fn wake_predecessors(
    process: &impl Process,
    machine: &TalosMachine,
    turn: &Turn,
    epoch: u32,
) -> bool {
    let mut others = process.machines(cluster_of(machine));
    others.retain(|other| other.is_complete() && other.is_approved() && uid(other) != uid(machine));
    others.retain(|other| {
        let known = process
            .memory()
            .machines
            .with_existing(uid(other), |known| (known.decided, known.waits.clone()));
        let intent = match &known {
            Some((decided_in, waits)) if *decided_in >= epoch => match waits {
                Some(waits) => Intent::Waits(&waits.turn),
                None => Intent::Nothing,
            },
            Some(_) | None => Intent::Unknown,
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
