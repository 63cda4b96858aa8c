//! Updates the entries of the reboot policy's operation when its machines change.
//!
//! The policy has started this operation, so nobody is watching it. If the state of the machines
//! shows how to continue, the operation does so instead of waiting for a resume.

use super::{due_reboot, is_rolling, may_reboot};
use crate::common::accessors::waiting_reason;
use crate::common::time::elapsed;
use crate::earlier::change::may_have_inherited_change;
use crate::last_change::{
    ChangeState, LastChange, Release, deliverable_change, pending_change_id, reboot_record,
};
use crate::machines::change::claims::is_failing_after_boot;
use crate::operations::kinds::{MACHINES_MAX, canary, one_at_a_time};
use crate::operations::steps::delivery::NO_LONGER_NEEDED;
use crate::operations::steps::{Step, window};
use crate::operations::tally::HAS_LEFT;
use crate::operations::{CONSENT, OperationFacts, worker_first};
use crate::talos::membership::{is_healthy, is_powered_off, is_ready, is_running, is_silent};
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::MachineOperationPhase::{Held, InProgress, Pending};
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use ichor_crds::{MachineOperationStatus, OperationPhase, TalosCluster, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::collections::HashMap;

/// Returns the new entries of the operation; `None` if they do not change. `facts` has all machines
/// of the cluster, except while a machine is in progress and has not failed.
pub(in crate::operations) fn revised_entries(
    facts: &OperationFacts,
) -> Option<Vec<MachineOperationStatus>> {
    let cluster = facts.cluster.as_ref()?;
    let stored = facts.status().machines;
    let mut entries = stored.clone();
    match entries.iter_mut().find(|entry| entry.phase == InProgress) {
        Some(entry) => revise(entry, cluster, facts),
        None => replan(&mut entries, cluster, facts),
    }
    (entries != stored).then_some(entries)
}

/// Revises the entry of the machine in progress.
fn revise(entry: &mut MachineOperationStatus, cluster: &TalosCluster, facts: &OperationFacts) {
    let status = facts.status();
    let has_failed = entry.failed == Some(true) || status.failure_reason.is_some();
    let Some(machine) = facts
        .machines
        .iter()
        .find(|machine| machine.name_any() == entry.name)
    else {
        give_up(entry, HAS_LEFT, facts);
        return;
    };
    if entry.step.as_deref() == Some(Step::Uncordon.id()) {
        return;
    }
    let due = due_reboot(cluster, machine);
    if entry.recorded_request.is_none() {
        // A machine whose steps have just begun may finish after the window has closed. That does
        // not hold for a drain that goes on days later, because it was blocked or the controller
        // was down.
        let started = entry.started_at.as_ref();
        let is_under_way = status.phase != OperationPhase::Paused
            && started.is_some_and(|time| elapsed(time.0, facts.now) < CONSENT);
        let windows = window::applicable(cluster, &facts.operation.spec);
        let is_closed = window::wait_if_closed(windows, facts.now).is_some();
        // The machine may be due again with its verdict, and should then reboot before all others.
        if due.is_none() && may_reboot(cluster, machine) && is_failing_after_boot(machine) {
            return;
        }
        if due.is_none() && pending_change_id(machine).is_some() {
            skip(entry, "it may not reboot now, and its change stays pending");
        } else if due.is_none() {
            skip(entry, NO_LONGER_NEEDED);
        } else if is_closed && !is_under_way {
            skip(entry, "the maintenance window has closed");
        } else if is_needed_by_etcd(entry, machine, facts) {
            skip(entry, "etcd cannot spare it at the moment");
        }
        return;
    }
    if due.is_some_and(|reboot| reboot.boot_id != entry.boot_id) {
        // The machine has rebooted, and is due again: the change was reverted or corrected in the
        // meantime. It reboots again before any other machine, because the change may have broken
        // it.
        *entry = MachineOperationStatus {
            phase: InProgress,
            step: Some(Step::Drain.id().to_owned()),
            cordoned: entry.cordoned,
            was_healthy: entry.was_healthy,
            ..pending_entry(machine, entry.batch)
        };
        return;
    }
    if !has_failed {
        return;
    }
    let has_rebooted = machine.boot_id() != entry.boot_id.as_deref();
    if has_rebooted && is_ready(machine) {
        entry.failed = None;
        entry.step = Some(Step::Uncordon.id().to_owned());
        entry.message = None;
    } else if !has_rebooted && is_running(machine) {
        skip(
            entry,
            "it kept running after the request, which is sent only once. Reboot it",
        );
    } else if !is_rolling(cluster) || may_go_on_without(entry, machine, cluster, facts) {
        give_up(entry, "it has not come back healthy", facts);
    }
}

/// Whether the entry is a control plane that waits because etcd cannot spare it. Such a wait may
/// last long, so the other machines go first.
fn is_needed_by_etcd(
    entry: &MachineOperationStatus,
    machine: &TalosMachine,
    facts: &OperationFacts,
) -> bool {
    // `status.wait` does not name a machine. Only one machine is rebooted at a time, so
    // the wait belongs to the first open entry, if a step has left its message there.
    let first = facts
        .operation
        .entries()
        .iter()
        .find(|open| matches!(open.phase, Pending | InProgress));
    let is_own = first.is_some_and(|first| first.name == entry.name) && entry.message.is_some();
    let waits = waiting_reason(&facts.operation) == Some(CLUSTER_TRANSITIONING);
    is_own && waits && machine.is_control_plane()
}

/// Whether the operation may go on without a machine that has not come back healthy
/// [dead-machines-do-not-block]. It stays with that machine while no other one can reboot, because
/// the correction should reach it first.
fn may_go_on_without(
    entry: &MachineOperationStatus,
    machine: &TalosMachine,
    cluster: &TalosCluster,
    facts: &OperationFacts,
) -> bool {
    let mut others = facts
        .machines
        .iter()
        .filter(|other| other.name_any() != entry.name);
    match ChangeState::of(machine) {
        // If the machine responds, it is about to stage its correction, and should reboot first.
        ChangeState::Released(Release::Corrected) => {
            is_silent(machine) || others.any(|other| due_reboot(cluster, other).is_some())
        }
        ChangeState::Released(Release::Accepted) => true,
        // The status of another machine may not show yet that the gate holds its change.
        ChangeState::Failed(_) => {
            others.any(|other| due_reboot(cluster, other).is_some() && !may_be_held(other, machine))
        }
        // The machine has returned and staged another change, but is not due. That lasts if it is
        // powered off, or if it waits for a stopped control plane that needs a reboot to recover.
        ChangeState::Staged
            if machine.boot_id() != entry.boot_id.as_deref()
                && !may_have_inherited_change(machine) =>
        {
            is_powered_off(machine)
                || others.any(|other| {
                    other.is_control_plane()
                        && !is_running(other)
                        && due_reboot(cluster, other).is_some()
                })
        }
        // A machine that was powered off before its verdict gets none. The gate holds its change, so a
        // machine that is due has another one, or an acceptance.
        ChangeState::Settling if is_powered_off(machine) && !may_have_inherited_change(machine) => {
            others.any(|other| due_reboot(cluster, other).is_some())
        }
        // The verdict is about to come.
        ChangeState::Unanswered
        | ChangeState::Trying
        | ChangeState::Staged
        | ChangeState::Settling => false,
        // The machine may have failed after its change has settled, so check its health here.
        ChangeState::Settled => {
            is_healthy(machine) || have_followers_changed(entry, cluster, facts)
        }
    }
}

/// Whether the machines that are planned after the failed `entry` have other pending changes than
/// at that time, such as a revert.
fn have_followers_changed(
    entry: &MachineOperationStatus,
    cluster: &TalosCluster,
    facts: &OperationFacts,
) -> bool {
    let entries = facts.status().machines;
    let followers: HashMap<_, _> = entries
        .iter()
        .filter(|follower| follower.phase == Pending)
        .map(|follower| (&follower.name, follower.change.as_ref()))
        .collect();
    let is_unchanged = |machine: &&TalosMachine| {
        let before = followers.get(&machine.name_any()).copied().flatten();
        pending_change_id(machine)
            .is_some_and(|pending| [entry.change.as_ref(), before].contains(&Some(pending)))
    };
    let others = facts
        .machines
        .iter()
        .filter(|other| other.name_any() != entry.name);
    // If any machines are due, only they count. A machine that is not due may be unable to get
    // the correction.
    let (due_now, not_due): (Vec<_>, Vec<_>) =
        others.partition(|other| due_reboot(cluster, other).is_some());
    if due_now.is_empty() {
        return !followers.is_empty() && !not_due.iter().any(is_unchanged);
    }
    !due_now.iter().any(is_unchanged)
}

/// Whether only the uncordon of a skipped machine is left. That step runs even while the operation
/// is paused.
pub(in crate::operations) fn is_uncordoning(entry: &MachineOperationStatus) -> bool {
    entry.step.as_deref() == Some(Step::Uncordon.id()) && entry.recorded_request.is_none()
}

/// Skips the remaining steps of a machine, except the uncordon. The entry keeps its boot ID, so
/// that a reboot is not requested twice in the same boot.
fn skip(entry: &mut MachineOperationStatus, why: &str) {
    entry.step = Some(Step::Uncordon.id().to_owned());
    entry.message = Some(why.to_owned());
    entry.failed = None;
    entry.recorded_request = None;
    entry.recorded_at = None;
}

/// Ends an entry without the uncordon. The reconciler of the machine uncordons the Node when the
/// machine runs again.
fn give_up(entry: &mut MachineOperationStatus, why: &str, facts: &OperationFacts) {
    skip(entry, why);
    entry.phase = Held;
    entry.step = None;
    entry.completed_at = Some(Time(facts.now));
}

/// Replaces the pending entries with the machines that are due now.
fn replan(
    entries: &mut Vec<MachineOperationStatus>,
    cluster: &TalosCluster,
    facts: &OperationFacts,
) {
    let planned: HashMap<_, _> = entries
        .extract_if(.., |entry| entry.phase == Pending)
        .map(|entry| (entry.name.clone(), entry))
        .collect();
    let requested: HashMap<_, _> = entries
        .iter()
        .map(|entry| (entry.name.clone(), entry.boot_id.clone()))
        .collect();
    let needs_reboot = |machine: &&TalosMachine| {
        due_reboot(cluster, machine)
            .is_some_and(|reboot| requested.get(&machine.name_any()) != Some(&reboot.boot_id))
    };
    let to_reboot = facts.machines.iter().filter(needs_reboot).collect();
    let own_node = worker_first::own_node(facts);
    let mut to_reboot = one_at_a_time(cluster, to_reboot, own_node);
    if worker_first::may_lead(&facts.operation)
        && let Some(first) = canary::select(&to_reboot, own_node)
    {
        to_reboot.sort_by_key(|machine| machine.metadata.name != first.metadata.name);
    }
    // A control plane that has waited for etcd moves to the end. Its entry remembers this, so that
    // the control plane stays there while the workers wait for something else.
    let old_entry = |machine: &TalosMachine| planned.get(&machine.name_any());
    let has_waited = |machine: &TalosMachine| {
        old_entry(machine)
            .is_some_and(|entry| entry.waited_for_etcd || is_needed_by_etcd(entry, machine, facts))
    };
    to_reboot.sort_by_key(|machine| has_waited(machine));
    // The status has room for a limited number of entries. The next operation reboots the rest.
    to_reboot.truncate(MACHINES_MAX.saturating_sub(entries.len()));
    // A machine that is due again gets a new entry in place of its finished entry.
    entries.retain(|entry| {
        to_reboot
            .iter()
            .all(|machine| machine.metadata.name.as_ref() != Some(&entry.name))
    });
    let last_batch = entries
        .iter()
        .filter_map(|entry| entry.batch)
        .max()
        .unwrap_or_default();
    let numbered = to_reboot.into_iter().zip(last_batch + 1..);
    for (machine, batch) in numbered {
        let mut entry = pending_entry(machine, Some(batch));
        entry.message = old_entry(machine).and_then(|old| old.message.clone());
        entry.waited_for_etcd = has_waited(machine);
        entries.push(entry);
    }
}

fn pending_entry(machine: &TalosMachine, batch: Option<i32>) -> MachineOperationStatus {
    MachineOperationStatus {
        name: machine.name_any(),
        hostname: machine.hostname().map(str::to_owned),
        batch,
        change: pending_change_id(machine).cloned(),
        ..MachineOperationStatus::default()
    }
}

/// Whether the gate may hold the pending change of a machine because of a failed one. A value at the same
/// place counts only if it was pending before that change was sent, because a later one may be a correction.
fn may_be_held(machine: &TalosMachine, failed: &TalosMachine) -> bool {
    let Some(pending) = deliverable_change(machine) else {
        return true;
    };
    let Some(change) = LastChange::of(failed).record.change else {
        return false;
    };
    let pending_since = reboot_record(machine).and_then(|record| record.pending_since.as_ref());
    let is_older = pending_since.map(|time| time.0) <= change.recorded_at;
    change.content.overlaps(&pending) || (is_older && change.content.is_like(&pending))
}
