//! Reduces one reading of all objects to the work in progress and the faults.

use super::entries::{Entry, Pace, Subject, entries, pace};
use super::pending::{Change, Pending};
use crate::overview::cluster::NO_CONTROL_PLANE;
use crate::overview::inventory::{CLUSTER, MACHINE, OPERATION, PATCH};
use crate::overview::{Inventory, Item, Level};
use ichor_crds::conditions::{CHANGE_FAILED, FAILED};
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// What one reading says about the work and the faults.
#[derive(Clone, Debug)]
pub struct Progress {
    /// A sentence about each operation that has failed, and that a person has paused. It is not
    /// escaped.
    pub paused_failures: Vec<String>,
    /// The progress of each approved machine, and of other objects.
    pub(super) entries: BTreeMap<Subject, Entry>,
    pub(super) work: Work,
    pub(super) faults: BTreeSet<Fault>,
    pub(super) controller: Controller,
    /// Whether the API server has let the user read the clusters, machines and operations.
    pub(super) is_complete: bool,
    /// The name of a tool that applies some of the objects from Git.
    pub(super) git_tool: Option<&'static str>,
    /// The generation of each object from Git, by `kind/name`.
    pub(super) git_generations: BTreeMap<String, Option<i64>>,
    /// Whether an edit is about to take effect.
    pub(super) has_edit: bool,
    /// Whether a patch is gone, and a machine has yet to report that.
    pub(super) has_deletion: bool,
}

/// The work of all watched objects together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    None,
    /// All work is queued, and its cluster has an obstacle, such as a powered-off machine or a
    /// failed operation. A status does not say for which object it waits.
    MayBeHeld,
    /// The only work has the pace [`Pace::Unsent`].
    MayBeRefused,
    InProgress,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// An operation has failed, or a change has failed on a machine.
    Failure(Subject),
    /// An object is broken, or its state is not known.
    Other(Subject),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Controller {
    /// The controller runs, or its Lease cannot be read, which is a fault of its own.
    MayRun,
    JustStopped,
    LongStopped,
}

impl Progress {
    /// Returns the progress of one cluster, or of all clusters if `cluster` is `None`.
    pub fn of(
        inventory: &Inventory,
        pending: &Pending,
        cluster: Option<&str>,
        now: Timestamp,
    ) -> Self {
        let is_watched = |name: &str| cluster.is_none_or(|wanted| wanted == name);
        let mut entries = entries(inventory, pending, now);
        entries.retain(|_, entry| is_watched(&entry.cluster));
        let mut items = inventory.items(now);
        items.retain(|item| item.names.is_empty() || is_watched(&item.cluster));
        let failed_changes = inventory
            .machines
            .iter()
            .filter(|(_, machine)| machine.has_failed_change && is_watched(&machine.cluster))
            .map(|(name, _)| Fault::Failure(Subject::new(MACHINE, name)));
        let mut faults: BTreeSet<Fault> = items
            .iter()
            .flat_map(|item| faults_of(item, pending))
            .chain(failed_changes)
            .collect();
        let mut paused_failures = Vec::new();
        for (name, failure) in &pending.paused_failures {
            if is_watched(&failure.cluster) {
                // This is the fault of the operation without its pause, so pausing it is no new fault.
                faults.insert(Fault::Failure(fault_subject(OPERATION, name, FAILED)));
                paused_failures.push(format!(
                    "operation {name} has failed, and is paused: {}",
                    failure.reason
                ));
            }
        }
        let controller = if inventory.leader.is_recent {
            Controller::JustStopped
        } else if inventory.leader.level == Level::Broken {
            Controller::LongStopped
        } else {
            Controller::MayRun
        };
        let obstructed = items
            .iter()
            .filter(|item| is_obstacle(item, inventory, pending))
            .map(|item| &item.cluster)
            .collect();
        let from_git = pending
            .from_git
            .iter()
            .filter(|object| is_watched(&object.cluster));
        let awaits_change = inventory.machines.iter().any(|(name, machine)| {
            is_watched(&machine.cluster) && pending.changes.get(name) == Some(&Change::Due)
        });
        Self {
            paused_failures,
            git_tool: from_git.clone().next().map(|object| object.tool),
            git_generations: from_git
                .map(|object| (object.name.clone(), object.generation))
                .collect(),
            has_edit: awaits_change || pending.edited.keys().any(|name| is_watched(name)),
            has_deletion: pending.clusters.iter().any(|(name, changes)| {
                is_watched(name) && !changes.deleted_patches(inventory).is_empty()
            }),
            work: work(&entries, &obstructed),
            entries,
            faults,
            controller,
            is_complete: [CLUSTER, MACHINE, OPERATION]
                .iter()
                .all(|kind| !inventory.forbidden.contains(kind)),
        }
    }
}

fn work(entries: &BTreeMap<Subject, Entry>, obstructed: &BTreeSet<&String>) -> Work {
    entries
        .values()
        .map(|entry| match entry.pace {
            Pace::Idle => Work::None,
            Pace::Unsent => Work::MayBeRefused,
            Pace::Queued if obstructed.contains(&entry.cluster) => Work::MayBeHeld,
            Pace::Queued | Pace::Active => Work::InProgress,
        })
        .max()
        .unwrap_or(Work::None)
}

/// Whether other work may wait for this item, which does not go on by itself now.
fn is_obstacle(item: &Item, inventory: &Inventory, pending: &Pending) -> bool {
    let state = &item.assessment;
    if item.kind == CLUSTER {
        return state.level == Level::Broken || state.reason == NO_CONTROL_PLANE;
    }
    // Rollouts skip a worker that is off on purpose. Only an operation on that worker waits for it.
    let may_be_awaited = |name: &String| {
        inventory.machines.get(name).is_some_and(|machine| {
            machine.is_approved
                && (!machine.is_left_off || pending.awaiting_unreachable.contains(&item.cluster))
        })
    };
    pace(state) == Pace::Idle
        && (item.kind == OPERATION
            || (item.kind == MACHINE && item.names.iter().any(may_be_awaited)))
}

fn faults_of(item: &Item, pending: &Pending) -> Vec<Fault> {
    let state = &item.assessment;
    // A patch only repeats the failure of a machine, and does so anew after each edit.
    let is_repeated = item.kind == PATCH && state.reason == CHANGE_FAILED;
    if is_repeated || !matches!(state.level, Level::Broken | Level::NotKnown) {
        return Vec::new();
    }
    // An item without names says that the machines cannot be read.
    if item.kind == MACHINE && !item.names.is_empty() {
        // A machine often passes through several faults on its way to health, so the reason is not
        // a part of its subject.
        return item
            .names
            .iter()
            .filter(|name| !matches!(pending.changes.get(*name), Some(Change::Healing { .. })))
            .map(|name| Fault::Other(Subject::new(MACHINE, name)))
            .collect();
    }
    let subject = fault_subject(item.kind, &item.names.concat(), &state.reason);
    if item.kind == OPERATION && state.level == Level::Broken {
        vec![Fault::Failure(subject)]
    } else {
        vec![Fault::Other(subject)]
    }
}

fn fault_subject(kind: &'static str, name: &str, reason: &str) -> Subject {
    Subject::new(kind, &format!("{name}/{reason}"))
}
