//! Keeps the entries of the policy's operation in line with its machines. Nobody has asked for it, so it must not wait for a resume where the
//! machines show how to go on.

use super::{due, is_rolling, record, staged_change};
use crate::node::membership::{is_ready, is_running};
use crate::operations::Snapshot;
use crate::operations::kinds::{MACHINES_MAX, one_at_a_time};
use crate::operations::steps::{Input, Step, window};
use ichor_crds::MachineOperationPhase::{Held, InProgress, Pending};
use ichor_crds::{MachineOperationStatus, OperationPhase, TalosCluster, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::collections::HashMap;

/// Returns the new entries; `None` if they stay. Unless a machine is in progress and has not failed, the snapshot has all machines.
pub(in crate::operations) fn revised(snapshot: &Snapshot) -> Option<Vec<MachineOperationStatus>> {
    let cluster = snapshot.cluster.as_ref()?;
    let stored = snapshot.status().machines;
    let mut entries = stored.clone();
    match entries.iter_mut().find(|it| it.phase == InProgress) {
        Some(entry) => revise(entry, cluster, snapshot),
        None => replan(&mut entries, cluster, snapshot),
    }
    (entries != stored).then_some(entries)
}

/// Returns the data of a machine's steps, and notes in its entry for which change it reboots.
pub(in crate::operations) fn input(
    entry: &mut MachineOperationStatus,
    machine: &TalosMachine,
) -> Input {
    if entry.boot_id.is_none() {
        entry.change = staged_change(machine).cloned();
    }
    let boot = record(machine).and_then(|it| it.boot_id.clone());
    Input::Staged { boot }
}

/// Revises the entry of the machine in progress.
fn revise(entry: &mut MachineOperationStatus, cluster: &TalosCluster, snapshot: &Snapshot) {
    let has_failed = entry.failed == Some(true);
    let mut machines = snapshot.machines.iter();
    let Some(machine) = machines.find(|it| it.name_any() == entry.name) else {
        return give_up(entry, "it has left the cluster", snapshot);
    };
    if entry.step.as_deref() == Some(Step::Uncordon.id()) {
        return;
    }
    let due = due(cluster, machine);
    if entry.recorded_request.is_none() {
        let is_waiting = snapshot.status().phase == OperationPhase::Paused;
        let is_closed = window::closed(&cluster.spec.maintenance_windows, snapshot.now).is_some();
        if due.is_none() {
            skip(entry, "it needs no reboot any more, or is left alone");
        } else if is_waiting && is_closed {
            // A drain that is blocked may go on days later.
            skip(entry, "the maintenance window has closed");
        }
        return;
    }
    if due.is_some_and(|it| it.boot_id != entry.boot_id) {
        // The change was reverted or corrected while it rebooted. It gets that first, because it may be broken.
        *entry = MachineOperationStatus {
            phase: InProgress,
            step: Some(Step::Drain.id().to_owned()),
            cordoned: entry.cordoned,
            ..pending(machine, entry.batch)
        };
        return;
    }
    if !has_failed {
        return;
    }
    let boot = machine.status.as_ref().and_then(|it| it.boot_id.as_ref());
    let has_rebooted = boot != entry.boot_id.as_ref();
    if has_rebooted && is_ready(machine) {
        entry.failed = None;
        entry.step = Some(Step::Uncordon.id().to_owned());
        entry.message = None;
    } else if !has_rebooted && is_running(machine) {
        skip(
            entry,
            "it kept running after the request, which is sent only once. Reboot it",
        );
    } else if !is_rolling(cluster) || is_superseded(entry, cluster, snapshot) {
        give_up(entry, "it has not come back healthy", snapshot);
    }
}

/// Whether a failed machine gates the others no longer, because their change was reverted, or replaced by another one
/// [dead-machines-do-not-block].
fn is_superseded(
    entry: &MachineOperationStatus,
    cluster: &TalosCluster,
    snapshot: &Snapshot,
) -> bool {
    let others = || {
        snapshot
            .machines
            .iter()
            .filter(|it| it.name_any() != entry.name)
    };
    let is_still_staged =
        others().any(|it| staged_change(it) == entry.change.as_ref() && entry.change.is_some());
    let had_followers = snapshot
        .status()
        .machines
        .iter()
        .any(|it| it.phase == Pending);
    !is_still_staged && (had_followers || others().any(|it| due(cluster, it).is_some()))
}

/// Leaves only the uncordon of a machine. The entry keeps the boot of a request.
fn skip(entry: &mut MachineOperationStatus, why: &str) {
    entry.step = Some(Step::Uncordon.id().to_owned());
    entry.message = Some(why.to_owned());
    entry.failed = None;
    entry.recorded_request = None;
    entry.recorded_at = None;
}

/// Ends an entry. The reconciler of the machine uncordons its Node when it runs again.
fn give_up(entry: &mut MachineOperationStatus, why: &str, snapshot: &Snapshot) {
    skip(entry, why);
    entry.phase = Held;
    entry.step = None;
    entry.completed_at = Some(Time(snapshot.now));
}

/// Replaces the pending entries with the machines that are due now.
fn replan(entries: &mut Vec<MachineOperationStatus>, cluster: &TalosCluster, snapshot: &Snapshot) {
    entries.retain(|it| it.phase != Pending);
    let requested: HashMap<_, _> = entries
        .iter()
        .map(|it| (it.name.clone(), it.boot_id.clone()))
        .collect();
    let is_owed = |machine: &&TalosMachine| {
        due(cluster, machine)
            .is_some_and(|it| requested.get(&machine.name_any()) != Some(&it.boot_id))
    };
    let owed = snapshot.machines.iter().filter(is_owed).collect();
    let own_node = snapshot
        .own_node
        .as_deref()
        .filter(|_| snapshot.is_own_cluster);
    let mut owed = one_at_a_time(cluster, owed, own_node);
    // The next operation gets the rest.
    owed.truncate(MACHINES_MAX.saturating_sub(entries.len()));
    entries.retain(|entry| {
        owed.iter()
            .all(|it| it.metadata.name.as_ref() != Some(&entry.name))
    });
    let last = entries
        .iter()
        .filter_map(|it| it.batch)
        .max()
        .unwrap_or_default();
    let numbered = owed.into_iter().zip(last + 1..);
    entries.extend(numbered.map(|(machine, batch)| pending(machine, Some(batch))));
}

fn pending(machine: &TalosMachine, batch: Option<i32>) -> MachineOperationStatus {
    MachineOperationStatus {
        name: machine.name_any(),
        hostname: machine.spec.hostname.clone(),
        batch,
        ..MachineOperationStatus::default()
    }
}
