//! Turns the last change of each machine into the changes of its cluster, and finds their outcomes.

use super::authors::Declarations;
use super::last_change;
use super::link::{Arrival, arrivals_since, change_with_edit};
use super::note::public_note;
use super::unseen::is_unseen;
use crate::last_change::{ChangeState, reboot_record};
use ichor_crds::text::bounded;
use ichor_crds::{
    ChangeContent, ChangeOutcome, ChangedSetting, ClusterChange, Edit, HISTORY_MAX, MachineChange,
    SourceKind, TalosMachine,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use std::collections::{BTreeMap, BTreeSet};

/// Time within which the edits of one author count as one commit, if they concern different
/// machines. Flux and Argo CD apply the objects of a commit one after the other.
const COMMIT_TIME: SignedDuration = SignedDuration::from_secs(2);

/// Adds the new edits of the machines to the stored changes, and updates those that may still
/// advance. All others keep their outcome, even if their machines are removed.
pub(super) fn collect(
    mut changes: Vec<ClusterChange>,
    declared: &Declarations<'_>,
) -> Vec<ClusterChange> {
    // An earlier release may have stored a note with a command line.
    for change in &mut changes {
        change.cause = change.cause.as_deref().and_then(public_note);
    }
    let mut notes: Vec<_> = declared
        .machines
        .iter()
        .filter(|machine| machine.is_approved())
        .filter_map(|machine| Some((*machine, last_change(machine)?)))
        .collect();
    notes.sort_by_key(|(machine, note)| (&note.seen_at, &machine.metadata.name));

    let mut open: BTreeSet<i64> = changes
        .iter()
        .filter(|change| change.outcome == ChangeOutcome::Pending)
        .map(|change| change.number)
        .collect();
    for (_, note) in &notes {
        add_new_edits(&mut changes, note, declared);
    }
    for (machine, note) in &notes {
        let numbers = numbers_of(&changes, note);
        for change in &mut changes {
            if numbers.contains(&change.number) {
                add_details(change, machine, note, numbers.len());
            }
        }
        open.extend(numbers);
    }
    update_outcomes(&mut changes, &open, declared);
    changes
}

/// Returns the numbers of the changes that have the edits of a machine's note.
fn numbers_of(changes: &[ClusterChange], note: &MachineChange) -> BTreeSet<i64> {
    let edits = note.content.edits.iter();
    edits
        .filter_map(|edit| change_with_edit(changes, edit, &note.seen_at))
        .map(|change| change.number)
        .collect()
}

/// Adds the edits of a note that no change has, to the change of the same commit or as a new one.
fn add_new_edits(
    changes: &mut Vec<ClusterChange>,
    note: &MachineChange,
    declared: &Declarations<'_>,
) {
    // A machine keeps its last change for ever, so the cluster may have dropped it.
    let is_dropped =
        changes.len() >= HISTORY_MAX && changes.iter().all(|change| change.seen_at >= note.seen_at);
    if is_dropped {
        return;
    }
    let edits: Vec<_> = note
        .content
        .edits
        .iter()
        // A difference that nobody has asked for is a change only when a machine gets it.
        .filter(|edit| edit.kind != SourceKind::Other || note.received_at.is_some())
        .filter(|edit| change_with_edit(changes, edit, &note.seen_at).is_none())
        .map(|edit| declared.signed(edit))
        .collect();
    if edits.is_empty() {
        return;
    }
    if let Some(last) = changes.last_mut()
        && is_same_commit(last, &edits, &note.seen_at)
    {
        last.content.edits.extend(edits);
        return;
    }

    // The note also has the settings of earlier changes that the machine has yet to get.
    let earlier = numbers_of(changes, note);
    let is_earlier = |setting: &&ChangedSetting| {
        changes.iter().any(|change| {
            earlier.contains(&change.number) && change.content.settings.contains(setting)
        })
    };
    let settings = note.content.settings.iter();
    let change = ClusterChange {
        number: changes.last().map_or(1, |last| last.number + 1),
        seen_at: note.seen_at.clone(),
        cause: edits.iter().find_map(|edit| declared.cause(edit)),
        content: ChangeContent {
            edits,
            settings: settings.filter(|it| !is_earlier(it)).cloned().collect(),
            ..note.content.clone()
        },
        outcome: ChangeOutcome::Pending,
        machines: 0,
        changed_machines: 0,
        failure: None,
        reboot_ids: Vec::new(),
    };
    changes.push(change);
    changes.drain(..changes.len().saturating_sub(HISTORY_MAX));
}

/// Whether the `new` edits were made together with those of a change, and fit into it. For edits
/// without an author, such as deletions, the times at which machines have found them decide.
fn is_same_commit(change: &ClusterChange, new: &[Edit], seen_at: &Time) -> bool {
    let known = &change.content.edits;
    let is_close = |one: &Time, other: &Time| one.0.duration_since(other.0).abs() <= COMMIT_TIME;
    let is_made_with = |edit: &Edit, other: &Edit| match (&edit.at, &other.at) {
        (Some(time), Some(other_time)) => edit.by == other.by && is_close(time, other_time),
        (None, None) => edit.action == other.action && is_close(seen_at, &change.seen_at),
        (None, Some(_)) | (Some(_), None) => false,
    };
    // Machines may have seen different last states of a deleted object.
    let is_edited_again =
        |edit: &Edit| edit.at.is_some() && known.iter().any(|other| other.has_same_object(edit));
    known.len() + new.len() <= ChangeContent::EDITS_MAX
        && new.iter().all(|edit| {
            known.iter().any(|other| is_made_with(edit, other)) && !is_edited_again(edit)
        })
}

/// Adds what one machine knows about a change. Its note belongs to `change_count` changes.
fn add_details(
    change: &mut ClusterChange,
    machine: &TalosMachine,
    note: &MachineChange,
    change_count: usize,
) {
    // With several changes, it is not known which of them has which setting.
    if change_count == 1 {
        add_settings(&mut change.content, &note.content);
    }
    if let Some(id) = reboot_id(machine)
        && note.received_at.is_none()
        && !change.reboot_ids.contains(id)
        && change.reboot_ids.len() < ClusterChange::REBOOT_IDS_MAX
    {
        change.reboot_ids.push(id.clone());
    }
}

/// Returns the ID of the change for which a machine needs a reboot.
pub(super) fn reboot_id(machine: &TalosMachine) -> Option<&String> {
    reboot_record(machine)?.change.as_ref()
}

fn add_settings(content: &mut ChangeContent, of_machine: &ChangeContent) {
    content.has_more_settings |= of_machine.has_more_settings;
    for setting in &of_machine.settings {
        let has_room = content.settings.len() < ChangeContent::SETTINGS_MAX;
        let mut known = content.settings.iter_mut();
        match known.find(|known| known.path == setting.path) {
            Some(known) if known == setting => {}
            // The machines get different values, such as their own host names.
            Some(known) => (known.value, known.removed) = (None, false),
            None if has_room => content.settings.push(setting.clone()),
            None => content.has_more_settings = true,
        }
    }
}

/// How far one change has come on the machines that exist now.
#[derive(Default)]
struct Tally<'a> {
    pending: i32,
    received: i32,
    /// Whether a machine has yet to find the change, which may or may not concern it.
    is_unseen: bool,
    /// The first machine on which the change has failed.
    failed: Option<&'a TalosMachine>,
}

/// Updates the counts and the outcome of the changes with the `open` numbers.
fn update_outcomes(
    changes: &mut [ClusterChange],
    open: &BTreeSet<i64>,
    declared: &Declarations<'_>,
) {
    let open_changes = changes.iter().filter(|it| open.contains(&it.number));
    let Some(oldest) = open_changes.map(|change| change.seen_at.0).min() else {
        return;
    };
    // A receipt may be a little older than its change: see `change_with_id`.
    let since = oldest
        .checked_sub(SignedDuration::from_hours(1))
        .unwrap_or(oldest);
    let mut machine_count = 0;
    let mut tallies: BTreeMap<i64, Tally<'_>> = BTreeMap::new();
    for machine in declared
        .machines
        .iter()
        .filter(|machine| machine.is_approved())
    {
        machine_count += 1;
        for (number, arrival) in arrivals_since(changes, machine, since) {
            let tally = tallies.entry(number).or_default();
            match arrival {
                Arrival::Pending => tally.pending += 1,
                Arrival::Received(_) => tally.received += 1,
                Arrival::Failed(_) => {
                    tally.received += 1;
                    tally.failed.get_or_insert(machine);
                }
            }
        }
    }
    for change in changes.iter_mut().filter(|it| open.contains(&it.number)) {
        let mut edits = change.content.edits.iter();
        let tally = Tally {
            is_unseen: edits.any(|edit| is_unseen(edit, declared)),
            ..tallies.remove(&change.number).unwrap_or_default()
        };
        update_outcome(change, &tally, machine_count);
    }
}

fn update_outcome(change: &mut ClusterChange, tally: &Tally<'_>, machine_count: i32) {
    // A machine that is removed has still got the change. One that drops it after a revert was still
    // concerned. So the counts only grow, unless the cluster has become too small for the total.
    change.changed_machines = change.changed_machines.max(tally.received);
    change.machines = change
        .machines
        .min(machine_count)
        .max(change.changed_machines)
        .max(tally.received + tally.pending);

    let has_failed_before = change.outcome == ChangeOutcome::Failed;
    change.outcome = if tally.failed.is_some() {
        ChangeOutcome::Failed
    } else if tally.pending > 0 || tally.is_unseen {
        ChangeOutcome::Pending
    } else if change.changed_machines == 0 {
        ChangeOutcome::Superseded
    } else if has_failed_before && tally.received < change.machines {
        ChangeOutcome::Failed
    } else if change.changed_machines < change.machines {
        ChangeOutcome::Incomplete
    } else {
        ChangeOutcome::Applied
    };
    if change.outcome != ChangeOutcome::Failed {
        change.failure = None;
    } else if change.failure.is_none() {
        change.failure = tally.failed.map(describe_failure);
    }
}

fn describe_failure(machine: &TalosMachine) -> String {
    let message = machine
        .status
        .iter()
        .flat_map(|status| &status.failed_change)
        .find_map(|failed| failed.message.as_ref());
    let text = match message {
        Some(message) if ChangeState::of(machine).failure().is_some() => {
            format!("on {}, {message}", machine.label())
        }
        Some(_) | None => format!("it has failed on {}", machine.label()),
    };
    bounded(&text, ClusterChange::TEXT_MAX)
}
