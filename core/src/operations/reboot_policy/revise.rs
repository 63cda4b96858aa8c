//! Keeps the entries of the policy's operation in line with its machines. Nobody has asked for it, so it must not wait for a resume where the
//! machines show how to go on.

use super::{due, is_rolling, staged_change};
use crate::common::time::elapsed;
use crate::last_change::{ChangeState, Release, reboot_record};
use crate::machines::change::gate;
use crate::operations::kinds::{MACHINES_MAX, canary, is_control_plane, one_at_a_time};
use crate::operations::steps::{StagedConfiguration, Step, window};
use crate::operations::{CONSENT, OperationFacts, worker_first};
use crate::talos::membership::{health, is_ready, is_running, is_silent};
use ichor_crds::MachineOperationPhase::{Held, InProgress, Pending};
use ichor_crds::conditions::{WAITING, machine::CLUSTER_TRANSITIONING};
use ichor_crds::{MachineOperationStatus, OperationPhase, TalosCluster, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::collections::HashMap;

/// Returns the new entries; `None` if they stay. Unless a machine is in progress and has not failed, the snapshot has all machines.
pub(in crate::operations) fn revised(
    snapshot: &OperationFacts,
) -> Option<Vec<MachineOperationStatus>> {
    let cluster = snapshot.cluster.as_ref()?;
    let stored = snapshot.status().machines;
    let mut entries = stored.clone();
    match entries.iter_mut().find(|it| it.phase == InProgress) {
        Some(entry) => revise(entry, cluster, snapshot),
        None => replan(&mut entries, cluster, snapshot),
    }
    (entries != stored).then_some(entries)
}

/// Returns the configuration into which a machine reboots, and notes in its entry for which change it reboots.
pub(in crate::operations) fn staged(
    entry: &mut MachineOperationStatus,
    machine: &TalosMachine,
) -> StagedConfiguration {
    if entry.boot_id.is_none() {
        entry.change = staged_change(machine).cloned();
    }
    let boot_id = reboot_record(machine).and_then(|it| it.boot_id.clone());
    StagedConfiguration { boot_id }
}

/// Revises the entry of the machine in progress.
fn revise(entry: &mut MachineOperationStatus, cluster: &TalosCluster, snapshot: &OperationFacts) {
    let status = snapshot.status();
    let has_failed = entry.failed == Some(true) || status.failure_reason.is_some();
    let mut machines = snapshot.machines.iter();
    let Some(machine) = machines.find(|it| it.name_any() == entry.name) else {
        return give_up(entry, "it has left the cluster", snapshot);
    };
    if entry.step.as_deref() == Some(Step::Uncordon.id()) {
        return;
    }
    let due = due(cluster, machine);
    if entry.recorded_request.is_none() {
        // A drain that is blocked may go on days later, and so may one whose controller has stopped.
        let started = entry.started_at.as_ref();
        let is_under_way = status.phase != OperationPhase::Paused
            && started.is_some_and(|it| elapsed(it.0, snapshot.now) < CONSENT);
        let windows = window::binding(cluster, &snapshot.operation.spec);
        let is_closed = window::closed(windows, snapshot.now).is_some();
        if due.is_none() {
            skip(entry, "it needs no reboot any more, or is left alone");
        } else if is_closed && !is_under_way {
            skip(entry, "the maintenance window has closed");
        } else if is_needed_by_etcd(entry, machine, snapshot) {
            skip(entry, "etcd cannot spare it at the moment");
        }
        return;
    }
    if due.is_some_and(|it| it.boot_id != entry.boot_id) {
        // The change was reverted or corrected while it rebooted. It gets that first, because it may be broken.
        *entry = MachineOperationStatus {
            phase: InProgress,
            step: Some(Step::Drain.id().to_owned()),
            cordoned: entry.cordoned,
            was_healthy: entry.was_healthy,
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
    } else if !is_rolling(cluster) || is_superseded(entry, machine, cluster, snapshot) {
        give_up(entry, "it has not come back healthy", snapshot);
    }
}

/// Whether the entry has just waited for etcd, which may last. No other machine has to wait with it.
fn is_needed_by_etcd(
    entry: &MachineOperationStatus,
    machine: &TalosMachine,
    snapshot: &OperationFacts,
) -> bool {
    // One machine works at a time, so a wait of the operation is that of its first open entry. A wait of a step leaves a message there.
    let mut entries = snapshot
        .operation
        .status
        .iter()
        .flat_map(|status| &status.machines);
    let first = entries.find(|open| matches!(open.phase, Pending | InProgress));
    let is_own = first.is_some_and(|first| first.name == entry.name) && entry.message.is_some();
    let mut conditions = snapshot
        .operation
        .status
        .iter()
        .flat_map(|it| &it.conditions);
    let waits = conditions.any(|it| it.type_ == WAITING && it.reason == CLUSTER_TRANSITIONING);
    is_own && waits && is_control_plane(machine)
}

/// Whether the operation goes on without a machine that has not come back [dead-machines-do-not-block] [one-gate].
fn is_superseded(
    entry: &MachineOperationStatus,
    machine: &TalosMachine,
    cluster: &TalosCluster,
    snapshot: &OperationFacts,
) -> bool {
    let mut others = snapshot
        .machines
        .iter()
        .filter(|other| other.name_any() != entry.name);
    match ChangeState::of(machine) {
        // A machine that answers is about to stage its correction, and then gets it first.
        ChangeState::Released(Release::Corrected) => {
            is_silent(machine) || others.any(|other| due(cluster, other).is_some())
        }
        ChangeState::Released(Release::Accepted) => true,
        ChangeState::Failed(_) => others.any(|other| {
            due(cluster, other).is_some() && gate::of_boot(other, [machine]).is_none()
        }),
        // Its reconciler has yet to judge the change, so the gate would let every machine pass.
        ChangeState::Unanswered
        | ChangeState::Trying
        | ChangeState::Staged
        | ChangeState::Settling => false,
        // Release 0.4.0 has ended the record at the first healthy reading. The machine may have failed after that.
        ChangeState::Settled => {
            let is_healthy = health(machine).is_some_and(|healthy| healthy.status == "True");
            is_healthy || have_other_changes(entry, cluster, snapshot)
        }
    }
}

/// Whether the machines that were to follow a failed one no longer have the changes for which they were planned.
fn have_other_changes(
    entry: &MachineOperationStatus,
    cluster: &TalosCluster,
    snapshot: &OperationFacts,
) -> bool {
    let entries = snapshot.status().machines;
    let followers: HashMap<_, _> = entries
        .iter()
        .filter(|follower| follower.phase == Pending)
        .map(|follower| (&follower.name, follower.change.as_ref()))
        .collect();
    let is_unchanged = |machine: &&TalosMachine| {
        let before = followers.get(&machine.name_any()).copied().flatten();
        staged_change(machine)
            .is_some_and(|staged| [entry.change.as_ref(), before].contains(&Some(staged)))
    };
    let others = snapshot
        .machines
        .iter()
        .filter(|other| other.name_any() != entry.name);
    // A machine that is not due may be unable to stage the correction.
    let (ready, waiting): (Vec<_>, Vec<_>) =
        others.partition(|other| due(cluster, other).is_some());
    if ready.is_empty() {
        return !followers.is_empty() && !waiting.iter().any(is_unchanged);
    }
    !ready.iter().any(is_unchanged)
}

/// Whether only the uncordon of a skipped machine is left. A pause does not keep that back.
pub(in crate::operations) fn is_uncordoning(entry: &MachineOperationStatus) -> bool {
    entry.step.as_deref() == Some(Step::Uncordon.id()) && entry.recorded_request.is_none()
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
fn give_up(entry: &mut MachineOperationStatus, why: &str, snapshot: &OperationFacts) {
    skip(entry, why);
    entry.phase = Held;
    entry.step = None;
    entry.completed_at = Some(Time(snapshot.now));
}

/// Replaces the pending entries with the machines that are due now.
fn replan(
    entries: &mut Vec<MachineOperationStatus>,
    cluster: &TalosCluster,
    snapshot: &OperationFacts,
) {
    let planned = entries.extract_if(.., |it| it.phase == Pending);
    let planned: HashMap<_, _> = planned.map(|it| (it.name.clone(), it)).collect();
    let requested: HashMap<_, _> = entries
        .iter()
        .map(|it| (it.name.clone(), it.boot_id.clone()))
        .collect();
    let is_owed = |machine: &&TalosMachine| {
        due(cluster, machine)
            .is_some_and(|it| requested.get(&machine.name_any()) != Some(&it.boot_id))
    };
    let owed = snapshot.machines.iter().filter(is_owed).collect();
    let own_node = worker_first::own_node(snapshot);
    let mut owed = one_at_a_time(cluster, owed, own_node);
    if worker_first::guarded_control_plane(snapshot).is_some()
        && let Some(worker) = canary::select(&owed, own_node)
    {
        owed.sort_by_key(|machine| machine.metadata.name != worker.metadata.name);
    }
    // Workers go before a control plane that waits for etcd. It stays behind them while they wait themselves.
    let old = |machine: &TalosMachine| planned.get(&machine.name_any());
    let has_waited = |machine: &TalosMachine| {
        old(machine)
            .is_some_and(|it| it.warned == Some(true) || is_needed_by_etcd(it, machine, snapshot))
    };
    owed.sort_by_key(|it| has_waited(it));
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
    entries.extend(numbered.map(|(machine, batch)| MachineOperationStatus {
        message: old(machine).and_then(|it| it.message.clone()),
        warned: has_waited(machine).then_some(true),
        ..pending(machine, Some(batch))
    }));
}

fn pending(machine: &TalosMachine, batch: Option<i32>) -> MachineOperationStatus {
    MachineOperationStatus {
        name: machine.name_any(),
        hostname: machine.hostname().map(str::to_owned),
        batch,
        change: staged_change(machine).cloned(),
        ..MachineOperationStatus::default()
    }
}
