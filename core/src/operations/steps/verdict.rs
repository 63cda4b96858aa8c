//! Decides whether a task must wait for the verdict on a change of the configuration.

use super::task::Task;
use crate::common::time::elapsed;
use crate::last_change::{ChangeState, LastChange, trial_record};
use crate::machines::SETTLES_PER_TRIAL;
use crate::talos::membership::health;
use ichor_crds::TalosMachine;
use k8s_openapi::jiff::Timestamp;

/// Whether the change of the task's own machine would fail its trial if the machine stopped now
/// [trial-before-stop].
///
/// A machine that was out of service before its change does not count. That fault is not blamed on
/// the change, and the task may be its repair.
pub(super) fn would_fail_trial(task: &Task) -> bool {
    let machine = &task.machine;
    let Some(trial) = trial_record(machine) else {
        return false;
    };
    // The record alone is not enough: without a pod network, a healthy machine is not ready.
    let has_older_fault = trial.was_ready != Some(true) && was_unhealthy_before_change(machine);
    let is_repair = has_older_fault || trial.repairs == Some(true);
    let may_run_change = matches!(
        ChangeState::of(machine),
        ChangeState::Settling | ChangeState::Unanswered
    );
    may_run_change && !is_repair && may_still_fail(machine, task)
}

fn was_unhealthy_before_change(machine: &TalosMachine) -> bool {
    let last = LastChange::of(machine);
    health(machine)
        .zip(last.unproven())
        .is_some_and(|(healthy, change)| {
            !healthy.is_healthy() && !change.may_explain_fault_since(healthy.since.0)
        })
}

/// Whether the last change of a machine may still turn out to have failed, so that no control plane
/// should stop meanwhile. Unlike a `PartClaim`, this is about the machine, and not about the parts of
/// its change. So it also covers a revert, and a worker in a batch.
///
/// If the machine was already unhealthy before the change, the change never gets a verdict. The
/// wait then ends after three settle times, the duration of a trial.
pub(in crate::operations) fn may_still_fail(machine: &TalosMachine, task: &Task) -> bool {
    let Some(status) = &machine.status else {
        return false;
    };
    let state = ChangeState::of(machine);
    let trial_duration = SETTLES_PER_TRIAL * task.limits.settle;
    let is_within = |limit, since: Timestamp| elapsed(since, task.now) < limit;
    match state {
        ChangeState::Failed(_) | ChangeState::Released(_) => false,
        ChangeState::Trying => true,
        _ if let Some(trial) = trial_record(machine) => {
            let gets_verdict = trial.was_ready == Some(true) && state != ChangeState::Settled;
            let limit = if gets_verdict {
                task.limits.overdue
            } else {
                trial_duration
            };
            let times = trial.started_at.iter().chain(&status.applied_at);
            let changed_at = times.map(|time| time.0).max();
            changed_at.is_some_and(|since| is_within(limit, since))
        }
        // Without a trial, the machine has booted into a staged change.
        ChangeState::Settling => {
            health(machine).is_some_and(|healthy| is_within(trial_duration, healthy.since.0))
        }
        ChangeState::Settled | ChangeState::Staged | ChangeState::Unanswered => false,
    }
}
