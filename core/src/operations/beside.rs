//! Keeps an operation and a change of the configuration off two control planes at the same time [one-control-plane-at-a-time].
//!
//! Each side stores its record, and then reads that of the other side from the API server. So at least one of them sees the other. If both
//! do, the change takes its record back. If its process is killed before that, its trial ends by itself.

use super::conflicts::is_over;
use super::kinds::Request;
use super::preflight::is_held;
use super::status::has_blocked_drain;
use super::steps::{Task, Wait};
use crate::common::time::elapsed;
use crate::last_change::ChangeState;
use crate::last_change::trial_record;
use crate::machines::Stored;
use crate::talos::calls::Method;
use crate::talos::membership::health;
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, MachineRole, TalosMachine, TalosOperation,
};
use kube::ResourceExt as _;

/// Returns the name of the operation that has one of these control planes in progress.
pub fn operation_on<'a>(
    control_planes: &[Stored],
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> Option<String> {
    let working = operations.into_iter().filter(|operation| {
        let mut entries = in_progress(operation);
        entries.any(|entry| {
            control_planes
                .iter()
                .any(|other| other.metadata.name.as_ref() == Some(&entry.name))
        })
    });
    working.map(TalosOperation::name_any).min()
}

/// An operation that waits for a person holds nothing. The person's write precedes its next reading of the machines.
///
/// Nor does a blocked drain, whose Pod may need the change. The end of the drain is stored before the reconcile that makes the call reads
/// the other control planes.
fn in_progress(operation: &TalosOperation) -> impl Iterator<Item = &MachineOperationStatus> {
    let is_stopped = is_over(operation) || is_held(operation) || has_blocked_drain(operation);
    let is_paused = operation.spec.paused == Some(true);
    let statuses = operation.status.iter();
    let working = statuses.filter(move |status| !is_stopped && status.failure_reason.is_none());
    working
        .flat_map(|status| &status.machines)
        .filter(move |entry| {
            entry.phase == MachineOperationPhase::InProgress
                && (!is_paused || entry.recorded_at.is_some())
        })
}

/// Returns the task that has yet to reboot or upgrade a control plane. It is alone in its batch.
///
/// Its first step stores the result of the health check, so the entry is in progress before the reconcile that makes the call reads the
/// other control planes.
pub fn contender<'a>(operation: &TalosOperation, tasks: &'a [Task]) -> Option<&'a Task> {
    // A wait for a change would give the drain its time again, and it would hold the next control plane for that long.
    if has_blocked_drain(operation) {
        return None;
    }
    let upgrades_kubernetes = matches!(Request::of(&operation.spec), Request::KubernetesUpgrade(_));
    tasks.iter().find(|task| {
        let call = task.entry.recorded_request.as_deref();
        let is_before_call = call.is_none_or(|call| call == Method::Install.name());
        task.machine.spec.role == Some(MachineRole::ControlPlane)
            && (task.reboots() || upgrades_kubernetes)
            && is_before_call
    })
}

/// Returns what that task waits for. `control_planes` were read from the API server after the operation.
pub fn awaited_change<'a>(
    task: &Task,
    control_planes: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<Wait> {
    let changing = control_planes.into_iter().filter(|other| {
        other.metadata.name != task.machine.metadata.name
            && other.is_approved()
            && other.spec.role == Some(MachineRole::ControlPlane)
            && awaits_verdict(other, task)
    });
    let name = changing.map(TalosMachine::label).min()?;
    Some(Wait::new(
        CLUSTER_TRANSITIONING,
        format!("control plane {name} must first stay healthy with its last change"),
    ))
}

/// A change of a machine that was sick before it never gets a verdict, so the wait for it ends with the time of a trial.
fn awaits_verdict(machine: &TalosMachine, task: &Task) -> bool {
    let Some(status) = &machine.status else {
        return false;
    };
    let state = ChangeState::of(machine);
    let (since, gets_verdict) = match (state, trial_record(machine)) {
        (ChangeState::Failed(_) | ChangeState::Released(_), _) => return false,
        (ChangeState::Trying, _) => return true,
        (_, Some(trial)) => {
            let times = trial.started_at.iter().chain(&status.applied_at);
            let is_judged_later = trial.was_ready == Some(true) && state != ChangeState::Settled;
            (times.map(|time| time.0).max(), is_judged_later)
        }
        // The machine has booted into a staged change.
        (ChangeState::Settling, None) => (
            health(machine).map(|healthy| healthy.last_transition_time.0),
            false,
        ),
        (ChangeState::Settled | ChangeState::Staged | ChangeState::Unanswered, None) => {
            return false;
        }
    };
    let limit = if gets_verdict {
        task.limits.overdue
    } else {
        3 * task.limits.settle
    };
    since.is_some_and(|since| elapsed(since, task.now) < limit)
}
