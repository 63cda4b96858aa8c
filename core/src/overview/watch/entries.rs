//! Words what each object of one reading is doing, and finds its pace.

use super::changes::Changes;
use super::pending::{Change, Pending, QUEUE_REASONS};
use super::time_in_words;
use super::tone::Tone;
use crate::common::text::listed;
use crate::common::time::elapsed;
use crate::overview::inventory::{CLUSTER, MACHINE, OPERATION, PATCH};
use crate::overview::machine::UNREPORTED;
use crate::overview::operation::NOT_STARTED;
use crate::overview::standing::NOT_KNOWN;
use crate::overview::{Assessment, Inventory, Item, Level, SCHEDULED, SpecMatch};
use ichor_crds::conditions::machine::{CHANGE_PENDING, JOINING, REBOOTING};
use ichor_crds::conditions::{CHANGE_FAILED, MACHINE_OFF, READY};
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The kind in the [`Subject`] of a cluster's edited objects.
const EDITS: &str = "Edits";
/// The kind in the [`Subject`] of a change in the history of a cluster.
const CHANGE: &str = "Change";

/// Identifies an object from one reading to the next.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    kind: &'static str,
    name: String,
}

/// The progress of one object. Its text is not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What the entry means for the reader.
    pub tone: Tone,
    /// The object and its state, such as `worker-1: healthy, up to date`.
    pub(super) state: String,
    /// The rest of the sentence, such as the time that is left. A change of it is no news.
    pub(super) detail: String,
    /// Whether the entry gets no line, because that of its change or its operation says the same.
    pub(super) is_silent: bool,
    pub(super) pace: Pace,
    pub(super) cluster: String,
}

/// Whether an object has work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// The object has no work, or waits for a person, a maintenance window or power.
    Idle,
    /// The object waits for a machine or an operation.
    Queued,
    /// The object is a broken machine with a change that is about to be sent, or that Talos refuses.
    Unsent,
    /// Ichor works on the object.
    Active,
}

impl Subject {
    pub(super) fn new(kind: &'static str, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
        }
    }

    pub(super) fn is_machine(&self) -> bool {
        self.kind == MACHINE
    }
}

impl Entry {
    fn new(state: String, level: Level, pace: Pace, cluster: &str) -> Self {
        let tone = match level {
            _ if pace != Pace::Idle => Tone::Working,
            Level::Broken | Level::NotKnown => Tone::Fault,
            Level::Waiting => Tone::NeedsUser,
            Level::PoweredOff | Level::InProgress => Tone::Later,
            Level::Working | Level::Inactive => Tone::Done,
        };
        Self {
            tone,
            state,
            detail: String::new(),
            is_silent: false,
            pace,
            cluster: cluster.to_owned(),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.state, self.detail)
    }
}

/// Returns the entries of all approved machines, of other objects, of the edits and of the changes.
pub(super) fn entries(
    inventory: &Inventory,
    pending: &Pending,
    now: Timestamp,
) -> BTreeMap<Subject, Entry> {
    let mut entries = BTreeMap::new();
    let mut unready_clusters = BTreeSet::new();
    for (name, machine) in &inventory.machines {
        if machine.is_approved {
            let entry = machine_entry(inventory, pending, name, &machine.cluster, now);
            if inventory.machine(name, now).level != Level::Working && !machine.is_left_off {
                unready_clusters.insert(&machine.cluster);
            }
            entries.insert(Subject::new(MACHINE, name), entry);
        }
    }
    for ((kind, name), item) in &inventory.others {
        let state = &item.assessment;
        let is_waiting = state.level == Level::InProgress;
        let mut entry = match *kind {
            // An edited patch waits for as long as one of its machines is not ready, even if that
            // machine needs a person. So the machines decide.
            PATCH if is_waiting && unready_clusters.contains(&item.cluster) => continue,
            PATCH => patch_entry(item),
            OPERATION if is_waiting && awaits_blocked_join(inventory, pending, name, now) => {
                let text = format!("{}: waits for a blocked join", item.subject);
                Entry::new(text, state.level, Pace::Idle, &item.cluster)
            }
            OPERATION if is_waiting => running_operation_entry(item, name, pending),
            _ => plain_entry(item, pace(state)),
        };
        entry.is_silent |= *kind == OPERATION
            && pending.policy_reboots.contains_key(name)
            && matches!(state.level, Level::InProgress | Level::Working);
        entries.insert(Subject::new(kind, name), entry);
    }
    let clusters: BTreeSet<&String> = pending
        .clusters
        .keys()
        .chain(pending.edited.keys())
        .collect();
    for cluster in clusters {
        let changes = pending.clusters.get(cluster);
        if let Some(entry) = edits_entry(inventory, pending, cluster, changes) {
            entries.insert(Subject::new(EDITS, cluster), entry);
        }
        for report in changes.map_or_default(|changes| changes.reports(inventory, now)) {
            let is_rebooting = report.needs_reboot && report.tone == Tone::Working;
            let detail = match policy_time_left(pending, cluster) {
                Some(left) if is_rebooting => format!(", {left}"),
                Some(_) | None => report.detail,
            };
            let entry = Entry {
                tone: report.tone,
                detail,
                ..Entry::new(report.state, Level::Working, Pace::Idle, cluster)
            };
            let name = format!("{cluster}/{}", report.number);
            entries.insert(Subject::new(CHANGE, &name), entry);
        }
    }
    entries
}

/// Says how long the reboot policy still needs in a cluster.
fn policy_time_left<'a>(pending: &'a Pending, cluster: &str) -> Option<&'a String> {
    pending
        .policy_reboots
        .iter()
        .filter(|(_, its_cluster)| *its_cluster == cluster)
        .find_map(|(operation, _)| pending.time_left.get(operation))
}

/// Returns the entry that names the edits of a cluster until they have become a change.
fn edits_entry(
    inventory: &Inventory,
    pending: &Pending,
    cluster: &str,
    changes: Option<&Changes>,
) -> Option<Entry> {
    let describe = |kind: &str, name: &str| match kind {
        CLUSTER => format!("the edit of cluster {name}"),
        MACHINE => format!("machine {}", inventory.label(name)),
        PATCH => format!("patch {name}"),
        other => format!("{}/{name}", other.to_lowercase()),
    };
    let edited = pending.edited.get(cluster);
    let mut objects: BTreeSet<String> = edited
        .into_iter()
        .flatten()
        .map(|(kind, name)| describe(kind, name))
        .collect();
    if let Some(changes) = changes {
        let patches = changes.committed_patches().into_iter();
        objects.extend(patches.map(|name| describe(PATCH, name)));
        let deleted = changes.deleted_patches(inventory).into_iter();
        objects.extend(deleted.map(|name| format!("the deletion of patch {name}")));
    }
    let state = if !objects.is_empty() {
        format!(
            "Ichor is about to act on {}",
            listed(&Vec::from_iter(objects))
        )
    } else if changes.is_some_and(|changes| changes.awaits_commit) {
        "Ichor has seen an edit, and waits briefly for further ones".to_owned()
    } else {
        return None;
    };
    let pace = if edited.is_some() {
        Pace::Active
    } else {
        Pace::Idle
    };
    Some(Entry {
        tone: Tone::Working,
        ..Entry::new(state, Level::InProgress, pace, cluster)
    })
}

pub(super) fn pace(state: &Assessment) -> Pace {
    if state.level != Level::InProgress || state.word == SCHEDULED {
        Pace::Idle
    } else if QUEUE_REASONS.contains(&state.reason.as_str()) {
        Pace::Queued
    } else {
        Pace::Active
    }
}

fn plain_entry(item: &Item, pace: Pace) -> Entry {
    let state = &item.assessment;
    let text = format!("{}: {}", item.subject, state.in_words());
    Entry::new(text, state.level, pace, &item.cluster)
}

/// Returns the entry of a patch. It has a line only for what the entry of its change does not say.
fn patch_entry(item: &Item) -> Entry {
    let state = &item.assessment;
    let mut entry = plain_entry(item, pace(state));
    if state.reason == MACHINE_OFF {
        entry.state = format!("{}: not applied on the machines that are off", item.subject);
        entry.tone = Tone::Later;
    } else {
        entry.is_silent = matches!(state.level, Level::Working | Level::InProgress)
            || state.reason == CHANGE_FAILED;
    }
    entry
}

/// Whether an operation waits for a machine that cannot join etcd until a person acts.
fn awaits_blocked_join(
    inventory: &Inventory,
    pending: &Pending,
    operation: &str,
    now: Timestamp,
) -> bool {
    pending.steps.iter().any(|(machine, step)| {
        step.operation == operation && inventory.machine(machine, now).is_blocked_join()
    })
}

fn running_operation_entry(item: &Item, name: &str, pending: &Pending) -> Entry {
    let state = &item.assessment;
    let mut entry = if pending.queued_operations.contains(name) {
        plain_entry(item, Pace::Queued)
    } else {
        plain_entry(item, pace(state))
    };
    if state.word == NOT_STARTED {
        entry.state = format!("{}: not started yet", item.subject);
    }
    if !state.message.is_empty() {
        entry.state = format!("{} ({})", entry.state, state.message);
    }
    if let Some(left) = pending.time_left.get(name) {
        entry.detail = format!(", {left}");
    }
    entry
}

fn machine_entry(
    inventory: &Inventory,
    pending: &Pending,
    name: &str,
    cluster: &str,
    now: Timestamp,
) -> Entry {
    let label = inventory.label(name);
    let state = inventory.machine(name, now);
    let standing = inventory.machine_standing(name, now);
    // Nobody expects a machine to be healthy while it is being installed.
    let is_joining = state.level == Level::InProgress && inventory.node(name).is_none();
    let says = |pace, progress: &str| {
        let text = if is_joining || [NOT_KNOWN, progress].contains(&standing.health.as_str()) {
            format!("{label}: {progress}")
        } else {
            format!("{label}: {}, {progress}", standing.health)
        };
        Entry::new(text, standing.level, pace, cluster)
    };
    let stands = |pace| says(pace, &standing.progress);
    let is_being_checked = standing.level == Level::InProgress
        && inventory.spec_match(name) == SpecMatch::BeingChecked;
    // If the user has to start that upgrade, the status says so once, for the whole cluster.
    let is_degraded = inventory
        .machines
        .get(name)
        .is_some_and(|machine| inventory.degradation(machine).is_some());
    let only_awaits_upgrade = state.reason == READY
        && !is_degraded
        && matches!(standing.level, Level::Waiting | Level::Inactive);

    let mut entry = match (state.level, pending.changes.get(name).copied()) {
        (Level::Working | Level::InProgress, Some(Change::OnTrial { until })) => Entry {
            detail: format!(" {}, to show that it is safe", time_left(until, now)),
            ..says(Pace::Active, "has the change, and must stay healthy")
        },
        (Level::InProgress, Some(Change::Restarting { until })) => Entry {
            detail: format!(
                ". Unless it recovers, Ichor waits {}",
                time_left(until, now)
            ),
            ..says(pace(&state), "has the change, and may only be restarting")
        },
        (Level::Working, _) if only_awaits_upgrade => Entry {
            tone: Tone::Later,
            is_silent: pending.upgrading.contains(cluster),
            ..stands(Pace::Idle)
        },
        (Level::Working, _) if is_being_checked => stands(Pace::Active),
        (Level::Broken, Some(Change::Queued)) => says(Pace::Queued, "waits for its turn"),
        (Level::Broken, Some(Change::Due)) => says(Pace::Active, "gets a change next"),
        (Level::Broken, Some(Change::Unsent)) => {
            says(Pace::Unsent, "has yet to get a change that may repair it")
        }
        (Level::Broken, Some(Change::Healing { until })) => Entry {
            detail: format!(
                ". Unless it recovers, the watch waits {}",
                time_left(until, now)
            ),
            ..says(Pace::Active, "has a change that may repair it")
        },
        // Its status still has the fault from before the change.
        (Level::InProgress, Some(Change::Healing { .. })) => {
            says(pace(&state), "has a change that may repair it")
        }
        (Level::InProgress, _) if state.reason == UNREPORTED => says(
            pace(&state),
            "approved, and Ichor is about to connect to it",
        ),
        (Level::InProgress, _)
            if state.reason == CHANGE_PENDING && pending.unconfigured.contains(name) =>
        {
            says(pace(&state), "new, and about to get its configuration")
        }
        (Level::InProgress, _) if state.reason == CHANGE_PENDING => Entry {
            is_silent: true,
            ..stands(pace(&state))
        },
        // The operation is done with the machine, whose status says so with its next reading.
        (Level::InProgress, _)
            if state.reason == REBOOTING && !pending.steps.contains_key(name) =>
        {
            Entry {
                is_silent: true,
                ..stands(pace(&state))
            }
        }
        // A join takes minutes, and only its message says that a dead member is in its way.
        (_, _) if state.reason == JOINING => {
            says(pace(&state), &format!("joining ({})", state.cause()))
        }
        (Level::InProgress, _) if !state.cause().is_empty() => Entry {
            detail: format!(" ({})", state.cause()),
            ..stands(pace(&state))
        },
        (_, _) => stands(pace(&state)),
    };

    // A step must not hide that its machine has died or cannot join, or that the status is stale.
    if let Some(step) = pending.steps.get(name)
        && !state.is_blocked_join()
        && matches!(
            state.level,
            Level::Working | Level::InProgress | Level::Waiting
        )
    {
        entry.state = format!("{label}: {}", step.text);
        entry.detail.clear();
        entry.is_silent = false;
        entry.tone = Tone::Working;
    }
    entry
}

/// Says how long a wait goes on. The controller may have longer times than the defaults, so the
/// expected end may have passed.
fn time_left(until: Timestamp, now: Timestamp) -> String {
    let left = elapsed(now, until);
    if left.as_secs() == 0 {
        "a little longer".to_owned()
    } else {
        format!("for about {}", time_in_words(left))
    }
}
