//! The entries that the status of a cluster stores: changes, corrections of drift, and approvals.

use super::entry::{Entry, Kind, OnMachine, edit, first_setting};
use crate::actions::machine::inspection::role_name;
use crate::actions::text::rows::{Row, paragraph, row};
use ichor_core::MachineExt as _;
use ichor_core::common::text::capitalized;
use ichor_core::history::{self, Arrival};
use ichor_core::overview::{Level, minute};
use ichor_crds::{
    ApprovalRecord, ChangeContent, ChangeOutcome, ClusterChange, DriftCorrection, TalosMachine,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use std::num::NonZero;

/// Number of edits that the title of a change names.
const EDITS_IN_TITLE: usize = 2;

/// Returns the entries of the changes, with the times of these machines.
pub(super) fn changes(changes: &[ClusterChange], machines: &[TalosMachine]) -> Vec<Entry> {
    let mut entries: BTreeMap<_, _> = changes
        .iter()
        .map(|stored| (stored.number, change(stored)))
        .collect();
    for machine in machines {
        for (number, arrival) in history::arrivals(changes, machine) {
            let (time, state) = match arrival {
                Arrival::Pending => (None, "pending"),
                Arrival::Received(time) => (Some(time), "applied"),
                Arrival::Failed(time) => (Some(time), "failed"),
            };
            if let Some(entry) = entries.get_mut(&number) {
                entry.machines.push(on_machine(machine, time, state));
            }
        }
    }
    for stored in changes {
        if let Some(entry) = entries.get_mut(&stored.number) {
            sort_by_time(&mut entry.machines);
            let listed = entry.machines.iter().filter_map(|got| got.time).count();
            let total = usize::try_from(stored.changed_machines).unwrap_or_default();
            entry.removed_machines = NonZero::new(total.saturating_sub(listed));
        }
    }
    entries.into_values().collect()
}

fn change(change: &ClusterChange) -> Entry {
    let edits = &change.content.edits;
    let edited_at = edits.iter().filter_map(|edit| edit.at.as_ref()).max();
    let time = edited_at.unwrap_or(&change.seen_at).0;
    let users = edits.iter().filter_map(|edit| edit.by.clone()).collect();
    let (done, total) = (change.changed_machines, change.machines);
    let count = (done < total).then(|| format!("{done} of {total}"));
    let (outcome, level, progress) = match change.outcome {
        ChangeOutcome::Pending => ("Pending", Level::InProgress, count),
        ChangeOutcome::Applied => ("Applied", Level::Working, None),
        ChangeOutcome::Failed => ("Failed", Level::Broken, None),
        ChangeOutcome::Superseded => ("Superseded", Level::Inactive, None),
        ChangeOutcome::Incomplete => ("Incomplete", Level::Inactive, count),
    };
    let title = capitalized(title(&change.content));
    Entry {
        level,
        progress,
        message: change.failure.clone(),
        cause: change.cause.clone(),
        content: change.content.clone(),
        ..Entry::new(Kind::Change, change_id(change), time, title, outcome).by(users)
    }
}

/// `change-12`
pub(super) fn change_id(change: &ClusterChange) -> String {
    format!("change-{}", change.number)
}

/// `patch inotify edited, patch kubelet removed, and more`
fn title(content: &ChangeContent) -> String {
    let mut edits: Vec<_> = content.edits.iter().map(edit).collect();
    edits.dedup();
    if edits.len() > EDITS_IN_TITLE {
        edits.truncate(EDITS_IN_TITLE);
        edits.push("and more".to_owned());
    }
    edits.join(", ")
}

/// `patch inotify edited: machine.sysctls.vm.swappiness: 10`
pub(super) fn describe(content: &ChangeContent) -> String {
    let title = if content.edits.is_empty() {
        "correction of drift".to_owned()
    } else {
        title(content)
    };
    match first_setting(content) {
        Some(setting) => format!("{title}: {setting}"),
        None => title,
    }
}

/// Returns the entry of a correction. It has no author, because Ichor cannot know who has changed
/// the machine.
pub(super) fn correction(correction: DriftCorrection) -> Entry {
    let time = correction.at.0;
    let (outcome, level, state) = if correction.failed {
        ("Failed", Level::Broken, "failed")
    } else {
        ("Applied", Level::Working, "corrected")
    };
    let machine = OnMachine {
        name: correction.machine,
        hostname: correction.hostname,
        time: Some(time),
        state: state.to_owned(),
        from_version: None,
    };
    let id = id_of_machine("drift", &machine, time);
    let title = format!("Correction of drift on {}", machine.label());
    Entry {
        level,
        content: correction.content,
        machines: vec![machine],
        ..Entry::new(Kind::Correction, id, time, title, outcome)
    }
}

/// Returns the entries of the stored approvals, and of those that only their machines still have.
pub(super) fn approvals(stored: Vec<ApprovalRecord>, machines: &[TalosMachine]) -> Vec<Entry> {
    let key = |approval: &ApprovalRecord| (approval.at.0, approval.machine.clone());
    let mut entries: BTreeMap<_, _> = stored
        .into_iter()
        .map(|stored| (key(&stored), approval(stored, None)))
        .collect();
    for machine in machines {
        if let Some(current) = history::approval(machine) {
            entries.insert(key(&current), approval(current, Some(machine)));
        }
    }
    entries.into_values().collect()
}

/// Returns the entry of an approval. `machine` is its machine, if that was read and still exists.
fn approval(approval: ApprovalRecord, machine: Option<&TalosMachine>) -> Entry {
    let time = approval.at.0;
    let (noun, outcome, state) = if approval.adopted {
        ("Adoption", "Adopted", "adopted")
    } else {
        ("Approval", "Approved", "approved")
    };
    let joined_at = machine
        .and_then(|machine| machine.status.as_ref()?.joined_at.as_ref())
        .filter(|joined| !approval.adopted && joined.0 >= time);
    let machine = OnMachine {
        name: approval.machine,
        hostname: approval.hostname,
        time: Some(joined_at.map_or(time, |joined| joined.0)),
        state: if joined_at.is_some() { "joined" } else { state }.to_owned(),
        from_version: None,
    };
    let id = id_of_machine("approval", &machine, time);
    let role = approval
        .role
        .map_or_default(|role| format!(" as {}", role_name(role)));
    let title = format!("{noun} of {}{role}", machine.label());
    Entry {
        machines: vec![machine],
        ..Entry::new(Kind::Approval, id, time, title, outcome).by(Vec::from_iter(approval.by))
    }
}

/// Returns a short ID for something that has happened to one machine.
fn id_of_machine(prefix: &str, machine: &OnMachine, time: Timestamp) -> String {
    let hash = ichor_core::common::text::hash(&format!("{} {time}", machine.name));
    format!("{prefix}-{hash:.6}")
}

pub(super) fn on_machine(
    machine: &TalosMachine,
    time: Option<Timestamp>,
    state: &str,
) -> OnMachine {
    OnMachine {
        name: machine.name_any(),
        hostname: machine.hostname().map(str::to_owned),
        time,
        state: state.to_owned(),
        from_version: None,
    }
}

/// Sorts machines by their time. Those without one come last.
pub(super) fn sort_by_time(machines: &mut [OnMachine]) {
    machines.sort_by_cached_key(|machine| {
        let time = machine.time.unwrap_or(Timestamp::MAX);
        (time, machine.label().to_owned())
    });
}

/// Returns the row that says when the configuration of a machine last changed. It also says how,
/// unless a later change is pending.
pub(in crate::actions::view) fn last_change_row(machine: &TalosMachine) -> Option<Row> {
    if let Some(change) = history::last_change(machine)
        && let Some(time) = &change.received_at
    {
        let text = format!("{}, {}", minute(time.0), describe(&change.content));
        return Some(paragraph("changed", &text));
    }
    // `status.appliedAt` lacks the changes that came with a reboot.
    let received = history::of_machine(machine).and_then(|history| history.receipts.last());
    let time = machine.applied_at().max(received.map(|got| got.at.0))?;
    Some(row("changed", minute(time)))
}
