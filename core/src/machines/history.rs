//! Notes in the status of a machine which edits change its configuration, and when it gets them.
//! [`crate::history`] collects these notes for the cluster. No decision reads them
//! [history-decides-nothing].

use crate::common::requester::Stamp;
use crate::common::time::truncate_to_seconds;
use crate::config::configuration::Update;
use crate::config::{rotation, sources};
use crate::last_change::{ChangeState, LastChange, Release};
use crate::machines::change::acceptance::is_drift;
use crate::machines::change::tries::running_hash;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::{Facts, Reading};
use crate::talos::membership::MAINTENANCE;
use ichor_crds::VersionedComponent::{Kubelet, Talos};
use ichor_crds::text::bounded;
use ichor_crds::{
    ChangeContent, ChangedSetting, Edit, HISTORY_MAX, MachineChange, MachineHistory, Receipt,
    SourceKind, TalosMachine, TalosMachineStatus, USER_MAX, VersionChange,
};
use ichor_machineconfig::{Concealed, Difference};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// Brings the history up to date with a reading. `status` has the verdict on that reading already.
pub(super) fn note_reading(status: &mut TalosMachineStatus, facts: &Facts) {
    let mut history = status.history.take().unwrap_or_default();
    // A try fails in a report without a reading, and this reading may already have its revert.
    if let Some(stored) = &facts.machine.status {
        note_failure(&mut history, stored);
    }
    if facts
        .identity()
        .is_some_and(|seen| is_same(&facts.machine, seen))
    {
        if let Reading::Maintenance(_) = facts.reading {
            // The next configuration is a first one, and no change.
            *history = MachineHistory {
                receipts: history.receipts,
                versions: history.versions,
                ..MachineHistory::default()
            };
        } else if let Some(before) = &facts.machine.status {
            note_versions(&mut history, before, status, facts.now);
        }
        if running_hash(facts).is_some_and(|hash| Some(hash) == history.config_hash.as_deref()) {
            note_match(&mut history, facts);
        }
        if let Some(update) = facts.update() {
            note_render(&mut history, facts, update, &LastChange::in_status(status));
        }
    }
    note_failure(&mut history, status);
    note_proof(&mut history, status, facts);
    status.history = (*history != MachineHistory::default()).then_some(history);
}

/// Notes that Talos has accepted the rendered configuration, which takes effect at once.
pub(super) fn note_accepted(status: &mut TalosMachineStatus, now: Timestamp) {
    let Some(history) = &mut status.history else {
        return;
    };
    if history.config_hash != status.applied_hash {
        return;
    }
    // A change that was undone is sent again, so the machine gets it only now.
    if last_receipt(history).is_some_and(|receipt| receipt.failed)
        && let Some(change) = &mut history.last_change
        && let Some((_undone, earlier)) = history.receipts.split_last()
    {
        change.received_at = None;
        history.receipts = earlier.into();
    }
    receive(history, now);
}

/// Notes the versions that differ between two statuses. The version of a boot medium does not count.
fn note_versions(
    history: &mut MachineHistory,
    before: &TalosMachineStatus,
    after: &TalosMachineStatus,
    now: Timestamp,
) {
    if before.stage.as_deref() == Some(MAINTENANCE) {
        return;
    }
    for (component, from, to) in [
        (Talos, &before.talos_version, &after.talos_version),
        (
            Kubelet,
            &before.kubernetes_version,
            &after.kubernetes_version,
        ),
    ] {
        if let (Some(from), Some(to)) = (from, to)
            && from != to
        {
            let change = VersionChange {
                at: Time(truncate_to_seconds(now)),
                component,
                from: from.clone(),
                to: to.clone(),
            };
            append(&mut history.versions, change, MachineHistory::VERSIONS_MAX);
        }
    }
}

/// Adds an entry to a list, and drops the oldest ones beyond `max`. A list has no spare capacity,
/// because the controller keeps those of all machines in memory.
fn append<T: Clone>(list: &mut Box<[T]>, entry: T, max: usize) {
    let dropped = (list.len() + 1).saturating_sub(max);
    *list = list.iter().skip(dropped).cloned().chain([entry]).collect();
}

/// Notes that the machine runs what was last rendered for it.
fn note_match(history: &mut MachineHistory, facts: &Facts) {
    let is_unsent = ChangeState::of(&facts.machine) == ChangeState::Settled;
    if is_unsent && open_change(history).is_some_and(MachineChange::is_drift) {
        // A person has taken the drift back, so Ichor has corrected nothing.
        history.last_change = None;
    } else {
        receive(history, facts.now);
    }
}

/// Compares the sources of a render with those of the last one, and begins or ends a change.
fn note_render(history: &mut MachineHistory, facts: &Facts, update: &Update, last: &LastChange) {
    let has_differences = !update.differences.is_empty();
    // The edits of a commit arrive one by one, and are one change.
    if has_differences && facts.objects.edits_end_in.is_some() {
        return;
    }
    let hash = update.rendered.hash();
    let is_new_render = history.config_hash.as_deref() != Some(hash);
    let mut edits = if is_new_render && !history.sources.is_empty() {
        sources::edits(&history.sources, &update.sources)
    } else {
        Vec::new()
    };
    sign_own_edit(&mut edits, history.generation, &facts.machine);
    history.generation = facts.machine.metadata.generation;
    history.sources.clone_from(&update.sources);
    history.config_hash = Some(hash.to_owned());

    match (has_differences, edits.is_empty()) {
        (true, false) => begin_change(history, edits, &update.differences, facts.now),
        // A machine that has lost an unproven change has not drifted: the change has failed.
        (true, true) if !is_new_render && history.last_change.is_some() && may_have_lost(last) => {}
        (true, true) => note_unexplained(history, facts, update),
        (false, true) => note_match(history, facts),
        // The machine has the new text, so the status that recorded the call was lost, or Talos had
        // undone a change that these edits revert.
        (false, false) if open_change(history).is_none() && running_hash(facts) == Some(hash) => {
            begin_change(history, edits, &[], facts.now);
            receive(history, facts.now);
        }
        // The edits change nothing, or revert a change that the machine has not got.
        (false, false) => history.last_change = None,
    }
}

/// Adds the author to an edit of the machine's own spec, if that is its only edit since the generation
/// `rendered`. While the machine was unreachable, somebody else may have edited another field.
fn sign_own_edit(edits: &mut [Edit], rendered: Option<i64>, machine: &TalosMachine) {
    if rendered.map(|generation| generation + 1) == machine.metadata.generation
        && let Some(stamp) = Stamp::of_edit(&machine.metadata)
        && let Some(edit) = edits.iter_mut().find(|it| it.kind == SourceKind::Machine)
    {
        edit.by = Some(bounded(stamp.by, USER_MAX));
        edit.at = Some(Time(stamp.at));
    }
}

/// Whether the machine may lack its last change because that has failed, or is being sent again.
fn may_have_lost(last: &LastChange) -> bool {
    match last.state() {
        ChangeState::Failed(_)
        | ChangeState::Released(Release::Accepted)
        | ChangeState::Trying
        | ChangeState::Unanswered
        | ChangeState::Staged => true,
        ChangeState::Settled
        | ChangeState::Settling
        | ChangeState::Released(Release::Corrected) => false,
    }
}

/// Notes a difference that no new edit explains: drift, or a change with another cause.
fn note_unexplained(history: &mut MachineHistory, facts: &Facts, update: &Update) {
    // A rotation changes the configuration, and is in the history as an operation.
    let is_rotating = facts.cluster.as_ref().is_ok_and(rotation::is_unfinished);
    let has_open_edits = open_change(history).is_some_and(|change| !change.is_drift());
    if is_rotating || has_open_edits {
        return;
    }
    if !is_drift(facts, update) {
        let edits = vec![sources::unknown_edit(update.id())];
        begin_change(history, edits, &update.differences, facts.now);
        return;
    }
    let content = content(Vec::new(), &update.differences);
    if open_change(history).is_none_or(|drift| drift.content != content) {
        begin_change(history, Vec::new(), &update.differences, facts.now);
    }
}

/// Replaces the last change. If the machine has not got it, its edits become part of the new one.
fn begin_change(
    history: &mut MachineHistory,
    mut edits: Vec<Edit>,
    differences: &[Difference],
    now: Timestamp,
) {
    let open = open_change(history).map(|change| &change.content);
    let is_edited_again = |old: &Edit| edits.iter().any(|new| new.has_same_object(old));
    let still_open: Vec<_> = open
        .iter()
        .flat_map(|content| &content.edits)
        .filter(|old| !is_edited_again(old))
        .cloned()
        .collect();
    edits.extend(still_open);
    let mut content = content(edits, differences);
    content.has_more_edits |= open.is_some_and(|open| open.has_more_edits);
    history.last_change = Some(Box::new(MachineChange {
        seen_at: Time(truncate_to_seconds(now)),
        content,
        received_at: None,
        correction_failed: false,
    }));
}

fn content(mut edits: Vec<Edit>, differences: &[Difference]) -> ChangeContent {
    let has_more_edits = edits.len() > ChangeContent::EDITS_MAX;
    edits.truncate(ChangeContent::EDITS_MAX);
    ChangeContent {
        edits,
        has_more_edits,
        settings: differences
            .iter()
            .take(ChangeContent::SETTINGS_MAX)
            .map(setting)
            .collect(),
        has_more_settings: differences.len() > ChangeContent::SETTINGS_MAX,
    }
}

/// Returns a difference without its old value. That value may come from the Secret of a patch that
/// is gone, so that nothing conceals it any more [never-show-secrets].
fn setting(difference: &Difference) -> ChangedSetting {
    ChangedSetting {
        path: bounded(&difference.path, ChangedSetting::PATH_MAX),
        value: difference
            .rendered
            .as_deref()
            .filter(|value| !Concealed::is_placeholder(value))
            .map(|value| bounded(value, ChangedSetting::VALUE_MAX)),
        removed: difference.rendered.is_none(),
    }
}

/// Returns the change that the machine has yet to get.
fn open_change(history: &MachineHistory) -> Option<&MachineChange> {
    history
        .last_change
        .as_deref()
        .filter(|change| change.received_at.is_none())
}

/// Notes that the machine has got its open change, if it has one.
fn receive(history: &mut MachineHistory, now: Timestamp) {
    let Some(change) = &mut history.last_change else {
        return;
    };
    if change.received_at.is_some() {
        return;
    }
    let at = Time(truncate_to_seconds(now));
    change.received_at = Some(at.clone());
    // Frequent drift must not displace the receipts of changes. The cluster lists corrections.
    if change.is_drift() {
        return;
    }
    let receipt = Receipt {
        at,
        edits: change.content.edits.iter().map(|edit| edit.id).collect(),
        failed: false,
    };
    append(&mut history.receipts, receipt, HISTORY_MAX);
}

/// Marks a change that has failed according to `status`.
fn note_failure(history: &mut MachineHistory, status: &TalosMachineStatus) {
    let last = LastChange::in_status(status);
    let sent_at = last.unproven().and_then(|change| change.recorded_at);
    let (Some(_), Some(sent_at)) = (last.state().failure(), sent_at) else {
        return;
    };
    // The machine may have died, or Talos may have undone the change, before any reading. An edit in
    // the same second as the call is a later one if the call has its receipt.
    let has_receipt = history.receipts.iter().any(|got| got.at.0 >= sent_at);
    if !has_receipt && open_change(history).is_some_and(|open| open.seen_at.0 <= sent_at) {
        receive(history, sent_at);
    }
    if let Some(receipt) = history.receipts.iter_mut().find(|got| got.at.0 >= sent_at) {
        receipt.failed = true;
    } else if let Some(drift) = &mut history.last_change
        && drift.is_drift()
        && drift.received_at.as_ref().is_some_and(|at| at.0 >= sent_at)
    {
        drift.correction_failed = true;
    }
}

/// Removes the mark of a failure if the machine has stayed healthy with that change after all.
fn note_proof(history: &mut MachineHistory, status: &TalosMachineStatus, facts: &Facts) {
    let runs_declared = facts
        .update()
        .is_some_and(|update| update.differences.is_empty());
    if !runs_declared || status.has_open_change() {
        return;
    }
    if let Some(receipt) = last_receipt(history) {
        receipt.failed = false;
    } else if let Some(drift) = &mut history.last_change {
        drift.correction_failed = false;
    }
}

/// Returns the receipt of the last change, if the machine has got that, and it is no correction.
fn last_receipt(history: &mut MachineHistory) -> Option<&mut Receipt> {
    let change = history.last_change.as_ref()?;
    if change.received_at.is_none() || change.is_drift() {
        return None;
    }
    history.receipts.last_mut()
}
