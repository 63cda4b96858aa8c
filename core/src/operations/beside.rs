//! Prevents an operation and a configuration change from working on two control planes at the same
//! time [one-control-plane-at-a-time].
//!
//! Each side first announces its work in a status. The operation marks the control plane as
//! `InProgress` in its `status.machines`, and the configuration change records its trial in the
//! status of the TalosMachine. Only then does each side read the other's status from the API
//! server, so at least one side sees the other. If both do, the configuration change gives way and
//! removes its trial. If the process is killed before that, the trial expires by itself.

use super::conflicts::is_over;
use super::kinds::Request;
use super::preflight::is_held;
use super::status::has_blocked_drain;
use super::steps::verdict::may_still_fail;
use super::steps::{Task, Wait};
use crate::last_change::{LastChange, Unproven};
use crate::machines::Stored;
use crate::machines::change::proofs::Proofs;
use crate::talos::calls::Method;
use crate::talos::membership::is_healthy;
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, TalosMachine, TalosOperation};
use kube::ResourceExt as _;

/// Returns the name of the operation that has one of these control planes in progress.
pub(crate) fn operation_on<'a>(
    control_planes: &[Stored],
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> Option<String> {
    let working = operations.into_iter().filter(|operation| {
        let mut entries = blocking_entries(operation);
        entries.any(|entry| {
            control_planes
                .iter()
                .any(|other| other.metadata.name.as_ref() == Some(&entry.name))
        })
    });
    working.map(TalosOperation::name_any).min()
}

/// Returns the entries in progress for which a change of another machine may have to wait.
///
/// An operation that waits for a person blocks no change. That is safe, because the person's edit
/// is stored before the operation reads the machines again.
///
/// A blocked drain blocks no change either, because the blocking Pod may need that change. That is
/// safe, too: the end of the drain is stored first, and a later reconcile reads the other
/// machines before it makes the call.
fn blocking_entries(operation: &TalosOperation) -> impl Iterator<Item = &MachineOperationStatus> {
    let is_stopped = is_over(operation)
        || is_held(operation)
        || has_blocked_drain(operation)
        || operation.failure_reason().is_some();
    let is_paused = operation.spec.paused == Some(true);
    operation.entries().iter().filter(move |entry| {
        !is_stopped
            && entry.phase == MachineOperationPhase::InProgress
            && (!is_paused || entry.recorded_at.is_some())
    })
}

/// Returns the task that has yet to reboot or upgrade a control plane. A control plane is always
/// alone in its batch.
///
/// The caller passes this task to [`awaited_change`] before it calls Talos. By the time of that
/// call, an earlier reconcile has stored the machine as `InProgress`, so a configuration change can
/// see the operation.
pub fn pending_control_plane_task<'a>(
    operation: &TalosOperation,
    tasks: &'a [Task],
) -> Option<&'a Task> {
    // A blocked drain does not wait for a change. The wait would restart the time limit of the
    // drain, and the operation would block the change of the next control plane for that long.
    if has_blocked_drain(operation) {
        return None;
    }
    let upgrades_kubernetes = matches!(Request::of(&operation.spec), Request::KubernetesUpgrade(_));
    tasks.iter().find(|task| {
        let call = task.entry.recorded_request.as_deref();
        let is_before_call = call.is_none_or(|call| call == Method::Install.name());
        task.machine.is_control_plane() && (task.reboots() || upgrades_kubernetes) && is_before_call
    })
}

/// Returns a wait if another control plane must first stay healthy with its last change.
///
/// `task` comes from [`pending_control_plane_task`]. The caller must read `control_planes` from the
/// API server after it has read the operation.
pub fn awaited_change<'a>(
    task: &Task,
    control_planes: impl IntoIterator<Item = &'a TalosMachine>,
    proofs: &Proofs,
) -> Option<Wait> {
    let changing = control_planes.into_iter().filter(|other| {
        other.metadata.name != task.machine.metadata.name
            && other.is_approved()
            && other.is_control_plane()
            && may_still_fail(other, task)
            && !has_booted_proven_change(other, proofs)
    });
    let name = changing.map(TalosMachine::label).min()?;
    Some(Wait::new(
        CLUSTER_TRANSITIONING,
        format!("control plane {name} must first stay healthy with its last change"),
    ))
}

/// Whether a machine is healthy after its boot into a change that another control plane has proven. A
/// rolling reboot then goes on as it does without a change.
fn has_booted_proven_change(machine: &TalosMachine, proofs: &Proofs) -> bool {
    let last = LastChange::of(machine);
    let is_proven = |change: &Unproven| {
        proofs
            .unproven(&change.content, machine.spec.role)
            .is_empty()
    };
    last.was_staged()
        && !last.has_verdict()
        && is_healthy(machine)
        && last.unproven().is_some_and(is_proven)
}
