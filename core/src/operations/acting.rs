//! Tells the reconciler of a machine which operations and reclaims affect that machine.

use super::conflicts::{awaits_endpoint, holds_configurations, is_over, is_restoring, may_act_on};
use super::kinds::{Kind, NodeAction, Request};
use super::reboot_policy::is_policy_reboot;
use super::returns::is_back;
use crate::common::accessors::waiting_reason;
use crate::last_change::trial_record;
use crate::machines::change::claims::affects_claim;
use crate::machines::{Actor, PlannedBoot, RebootRequest};
use crate::operations::steps::Step;
use crate::reclaim::CompetingReclaim;
use crate::talos::calls::Method;
use crate::talos::membership::is_powered_off;
use crate::{MachineExt as _, OperationExt as _, Parsed};
use ichor_crds::conditions::machine::CHANGE_PENDING;
use ichor_crds::conditions::reclaim::UNREACHABLE;
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, MachineReclaim, TalosMachine, TalosOperation,
    is_copied,
};
use kube::ResourceExt;
use std::collections::BTreeSet;

/// Whether the machine is the new control plane in an unfinished replacement, and joins etcd before
/// the old control plane leaves.
pub(crate) fn joins_as_replacement<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let name = machine.name_any();
    operations.into_iter().any(|operation| {
        let replacement = Kind::of(&operation.spec).replacement();
        let joins_first = replacement
            .is_some_and(|block| block.replacement == name && block.unreachable != Some(true));
        joins_first && !is_over(operation)
    })
}

/// Returns the reclaim or the operation that acts on a machine [one-actor-per-machine]. An active
/// reclaim takes precedence.
///
/// `reclaims` must contain only the reclaims for the UUID and the addresses of the machine.
pub fn actor<'a>(
    machine: &TalosMachine,
    reclaims: impl IntoIterator<Item = &'a Parsed<MachineReclaim>>,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> Option<Actor> {
    let name = machine.name_any();
    let active_reclaim = reclaims
        .into_iter()
        .find(|reclaim| CompetingReclaim::of(reclaim).active);
    if let Some(reclaim) = active_reclaim {
        return Some(Actor::Reclaim(reclaim.name_any()));
    }
    let cluster = machine.spec.cluster_ref.as_ref();
    let acting = operations.into_iter().filter(|operation| {
        cluster == Some(&operation.spec.cluster_ref)
            && !awaits_trial(operation, machine)
            && match awaits_endpoint(operation) {
                // A restore that waits for the endpoint releases only the restored machine, so that
                // a configuration change can repair its VIP.
                Some(restored) => restored != name,
                None => may_act_on(operation, &name) || holds_configurations(operation),
            }
    });
    // Every other operation takes precedence over a reboot by the reboot policy.
    let first = acting.min_by_key(|operation| is_policy_reboot(operation))?;
    Some(Actor::Operation(first.name_any()))
}

/// Whether an operation waits for the trial of a machine, and has not begun to work on it. Such an
/// operation leaves the machine open for a revert, so that it does not boot a change that the user
/// has taken back [trial-before-stop].
fn awaits_trial(operation: &TalosOperation, machine: &TalosMachine) -> bool {
    let has_begun = operation.entries().iter().any(|entry| {
        entry.name == machine.name_any() && entry.phase != MachineOperationPhase::Pending
    });
    waiting_reason(operation) == Some(CHANGE_PENDING)
        && !has_begun
        && trial_record(machine).is_some()
}

/// Whether `actor` reboots its machines, which must come back. A shutdown and a restore do not count.
pub(crate) fn is_reboot<'a>(
    actor: &Actor,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let Actor::Operation(name) = actor else {
        return false;
    };
    operations.into_iter().any(|operation| {
        operation.metadata.name.as_ref() == Some(name) && reboots_machines(operation)
    })
}

fn reboots_machines(operation: &TalosOperation) -> bool {
    matches!(
        Request::of(&operation.spec),
        Request::Node(NodeAction::Reboot, _) | Request::RollingReboot(_) | Request::TalosUpgrade(_)
    )
}

/// Whether `actor` has several machines in progress.
pub(crate) fn has_batch<'a>(
    actor: &Actor,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let Actor::Operation(name) = actor else {
        return false;
    };
    operations
        .into_iter()
        .filter(|operation| operation.metadata.name.as_ref() == Some(name))
        .flat_map(|operation| operation.entries())
        .filter(|entry| entry.phase == MachineOperationPhase::InProgress)
        .nth(1)
        .is_some()
}

/// Returns what an operation has stored just before the reboot of a machine [send-with-reboot].
pub(crate) fn reboot_request<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> RebootRequest {
    let mut request = RebootRequest::default();
    let active = operations.into_iter().filter(|operation| {
        machine.spec.cluster_ref.as_ref() == Some(&operation.spec.cluster_ref)
            && !is_over(operation)
            && !is_copied(*operation)
            && operation.failure_reason().is_none()
    });
    for operation in active {
        let Some(entry) = operation.entries().iter().find(|entry| {
            entry.phase == MachineOperationPhase::InProgress
                && entry.failed.is_none()
                && machine.metadata.name.as_ref() == Some(&entry.name)
        }) else {
            continue;
        };
        if entry.recorded_at.is_some() && Step::Reboot.was_requested(entry) {
            request.recorded_on.clone_from(&entry.boot_id);
        }
        // A finalizer of another program may keep a deleted operation, which no longer writes its status.
        if entry.delivery_request.is_some() && operation.metadata.deletion_timestamp.is_none() {
            request.delivery.clone_from(&entry.delivery_request);
        }
    }
    request
}

/// Returns the names of the machines whose pending change an operation may ask for, or may just have.
pub fn awaited_deliveries(operation: &TalosOperation) -> Vec<String> {
    let entries = operation.entries().iter();
    entries
        .filter(|entry| {
            entry.phase == MachineOperationPhase::InProgress && entry.recorded_at.is_none()
        })
        .map(|entry| entry.name.clone())
        .collect()
}

/// Whether an update of a TalosOperation, from `before` to `now`, makes such a request, or ends the last one.
pub fn affects_deliveries(before: &TalosOperation, now: &TalosOperation) -> bool {
    fn requests(operation: &TalosOperation) -> BTreeSet<&String> {
        let entries = operation.entries().iter();
        entries
            .filter_map(|entry| Some(&entry.delivery_request.as_ref()?.id))
            .collect()
    }
    let (before, now) = (requests(before), requests(now));
    !now.is_subset(&before) || (now.is_empty() && !before.is_empty())
}

/// Whether an update of a TalosMachine, from `before` to `now`, may let a reboot go on.
pub fn affects_reboots(before: &TalosMachine, now: &TalosMachine) -> bool {
    let response = |machine: &TalosMachine| machine.status.as_ref()?.delivery.clone();
    response(before) != response(now) || affects_claim(before, now)
}

/// Returns the entry of a machine in the status of `actor`, if `actor` has recorded a call that stops
/// this machine.
pub(crate) fn entry_with_stop<'a>(
    machine: &TalosMachine,
    actor: &Actor,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> Option<&'a MachineOperationStatus> {
    let Actor::Operation(name) = actor else {
        return None;
    };
    let operation = operations
        .into_iter()
        .find(|operation| operation.name_any() == *name)?;
    let entry = operation
        .entries()
        .iter()
        .find(|entry| entry.name == machine.name_any())?;
    let stops = [
        Method::Reboot,
        Method::Upgrade,
        Method::Shutdown,
        Method::Reset,
    ]
    .map(Method::name);
    stops
        .contains(&entry.recorded_request.as_deref()?)
        .then_some(entry)
}

/// Whether `actor` still expects a machine to return. Until the operation has failed, or has seen the
/// machine again, a machine that does not respond may just be rebooting.
pub(crate) fn expects_return<'a>(
    machine: &TalosMachine,
    actor: &Actor,
    operations: impl IntoIterator<Item = &'a Parsed<TalosOperation>>,
) -> bool {
    let Actor::Operation(name) = actor else {
        return true;
    };
    let operation = operations
        .into_iter()
        .find(|operation| operation.metadata.name.as_ref() == Some(name));
    operation.is_none_or(|operation| {
        let has_returned = |entry: &MachineOperationStatus| {
            machine.metadata.name.as_ref() == Some(&entry.name) && is_back(entry)
        };
        let needs_no_time =
            operation.entries().iter().any(has_returned) || awaits_contact(operation, machine);
        operation.failure_reason().is_none() && !(reboots_machines(operation) && needs_no_time)
    })
}

/// Whether an operation waits for a silent machine, and has sent nothing to `machine`. That wait has no
/// time limit, so it must not delay the verdict on a change that has stopped the machine.
fn awaits_contact(operation: &TalosOperation, machine: &TalosMachine) -> bool {
    let has_sent = operation.entries().iter().any(|entry| {
        machine.metadata.name.as_ref() == Some(&entry.name) && entry.recorded_request.is_some()
    });
    waiting_reason(operation) == Some(UNREACHABLE) && !has_sent
}

/// Returns the entry of the completed power-off that has ended the last known boot of a machine
/// [off-on-purpose].
pub(crate) fn last_power_off<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> Option<&'a MachineOperationStatus> {
    let boot = machine.boot_id()?;
    let power_offs = operations.into_iter().filter(|operation| {
        matches!(
            Request::of(&operation.spec),
            Request::Node(NodeAction::PowerOff, _)
        )
    });
    let mut entries = power_offs.flat_map(TalosOperation::entries);
    entries.find(|entry| {
        entry.phase == MachineOperationPhase::Stopped
            && entry.off_on_purpose
            && entry.boot_id.as_deref() == Some(boot)
            && entry.name == machine.name_any()
    })
}

/// Returns how an operation has ended the last known boot of a machine, if one has. The operation
/// may be over, because the machine may return before or after its end.
pub(crate) fn planned_boot<'a>(
    machine: &TalosMachine,
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> Option<PlannedBoot> {
    let boot = machine.boot_id()?;
    // The operation of a power-off may be deleted long before the machine returns.
    let mut planned = is_powered_off(machine).then_some(PlannedBoot::Restart);
    for operation in operations {
        if machine.spec.cluster_ref.as_ref() != Some(&operation.spec.cluster_ref) {
            continue;
        }
        let stop = operation.entries().iter().find(|entry| {
            entry.boot_id.as_deref() == Some(boot)
                && machine.metadata.name.as_ref() == Some(&entry.name)
        });
        if stop.is_some() && matches!(Request::of(&operation.spec), Request::TalosUpgrade(_)) {
            return Some(PlannedBoot::Upgrade);
        }
        // Each stage of a restore begins with new entries, which lack the boot ID.
        if stop.is_some() || (is_restoring(operation) && machine.is_control_plane()) {
            planned = Some(PlannedBoot::Restart);
        }
    }
    planned
}
