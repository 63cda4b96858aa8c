//! Reduces one reading of all objects to the work in progress and the faults.

use super::pending::{Change, Pending, QUEUE_REASONS};
use crate::common::text::listed;
use crate::overview::cluster::NO_CONTROL_PLANE;
use crate::overview::inventory::{CLUSTER, MACHINE, OPERATION, PATCH};
use crate::overview::{Assessment, Inventory, Item, Level, SCHEDULED};
use ichor_crds::conditions::CHANGE_FAILED;
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The kind in the [`Subject`] of a cluster's edited objects.
const EDITS: &str = "Edits";

/// What one reading says about the work and the faults.
#[derive(Clone, Debug)]
pub struct Progress {
    /// The progress of each approved machine, and of other objects.
    pub entries: BTreeMap<Subject, Entry>,
    pub(super) work: Work,
    pub(super) faults: BTreeSet<Fault>,
    pub(super) controller: Controller,
    /// Whether the API server has let the user read the clusters, machines and operations.
    pub(super) is_complete: bool,
}

/// Identifies an object from one reading to the next.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    kind: &'static str,
    name: String,
}

/// The progress of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The object and its state, such as `worker-1: healthy, up to date`. It is not escaped.
    pub text: String,
    /// The urgency of the state.
    pub level: Level,
    /// Whether the object has work.
    pub pace: Pace,
    cluster: String,
}

/// Whether an object has work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The object has no work, or waits for a person, a maintenance window or power.
    Idle,
    /// The object waits for a machine or an operation.
    Queued,
    /// The object is a broken machine with a change that is about to be sent, or that Talos refuses.
    Unsent,
    /// Ichor works on the object.
    Active,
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

impl Subject {
    fn new(kind: &'static str, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
        }
    }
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
        let faults = items
            .iter()
            .flat_map(|item| faults_of(item, pending))
            .chain(failed_changes)
            .collect();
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
        Self {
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

fn entries(inventory: &Inventory, pending: &Pending, now: Timestamp) -> BTreeMap<Subject, Entry> {
    let mut entries = BTreeMap::new();
    let mut unready_clusters = BTreeSet::new();
    for (name, machine) in &inventory.machines {
        if machine.is_approved {
            let change = pending.changes.get(name).copied();
            let entry = machine_entry(inventory, name, &machine.cluster, change, now);
            if inventory.machine(name, now).level != Level::Working && !machine.is_left_off {
                unready_clusters.insert(&machine.cluster);
            }
            entries.insert(Subject::new(MACHINE, name), entry);
        }
    }
    for ((kind, name), item) in &inventory.others {
        let state = &item.assessment;
        let is_waiting = state.level == Level::InProgress;
        // A patch waits for as long as one of its machines is not ready, even if that machine needs
        // a person. So the machines decide.
        if *kind == PATCH && is_waiting && unready_clusters.contains(&item.cluster) {
            continue;
        }
        let is_queued =
            *kind == OPERATION && is_waiting && pending.queued_operations.contains(name);
        let mut text = format!("{}: {}", item.subject_in_words(), state.in_words());
        if *kind == OPERATION && is_waiting && !state.message.is_empty() {
            text = format!("{text} ({})", state.message);
        }
        let entry = Entry {
            text,
            level: state.level,
            pace: if is_queued { Pace::Queued } else { pace(state) },
            cluster: item.cluster.clone(),
        };
        entries.insert(Subject::new(kind, name), entry);
    }
    for (cluster, objects) in &pending.edited {
        let entry = Entry {
            text: format!("Ichor has yet to act on {}", listed(objects)),
            level: Level::InProgress,
            pace: Pace::Active,
            cluster: cluster.clone(),
        };
        entries.insert(Subject::new(EDITS, cluster), entry);
    }
    entries
}

fn machine_entry(
    inventory: &Inventory,
    name: &str,
    cluster: &str,
    change: Option<Change>,
    now: Timestamp,
) -> Entry {
    let state = inventory.machine(name, now);
    let standing = inventory.machine_standing(name, now);
    let with_health = |progress: &str| format!("{}, {progress}", standing.health);
    let (pace, words) = match (state.level, change) {
        (Level::Working, Some(Change::OnTrial)) => (
            Pace::Active,
            with_health("has the change, and must stay healthy"),
        ),
        (Level::Working, _) if standing.level == Level::InProgress => {
            (Pace::Active, standing.to_string())
        }
        (Level::Broken, Some(Change::Queued)) => (Pace::Queued, with_health("waits for its turn")),
        (Level::Broken, Some(Change::Due)) => (Pace::Active, with_health("gets a change next")),
        (Level::Broken, Some(Change::Unsent)) => (Pace::Unsent, with_health("waits for a change")),
        (Level::Broken, Some(Change::Healing)) => {
            (Pace::Active, with_health("has a change that may repair it"))
        }
        (_, _) => (pace(&state), standing.to_string()),
    };
    Entry {
        text: format!("{}: {words}", inventory.label(name)),
        level: standing.level,
        pace,
        cluster: cluster.to_owned(),
    }
}

fn pace(state: &Assessment) -> Pace {
    if state.level != Level::InProgress || state.word == SCHEDULED {
        Pace::Idle
    } else if QUEUE_REASONS.contains(&state.reason.as_str()) {
        Pace::Queued
    } else {
        Pace::Active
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
            .filter(|name| pending.changes.get(*name) != Some(&Change::Healing))
            .map(|name| Fault::Other(Subject::new(MACHINE, name)))
            .collect();
    }
    let name = format!("{}/{}", item.names.concat(), state.reason);
    let subject = Subject::new(item.kind, &name);
    if item.kind == OPERATION && state.level == Level::Broken {
        vec![Fault::Failure(subject)]
    } else {
        vec![Fault::Other(subject)]
    }
}
