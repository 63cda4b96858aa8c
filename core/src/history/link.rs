//! Finds the changes of a cluster to which the edits in the status of a machine belong.
//!
//! A machine does not know the numbers of changes, because it must not wait for the status of its
//! cluster. It knows the IDs of edits. An ID repeats if a field of a cluster or a machine returns to
//! an earlier value, so the time decides between several changes with that ID.

use super::{last_change, of_machine};
use ichor_crds::{ChangeOutcome, ClusterChange, Edit, Receipt, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeMap;

/// How far a change has come on one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The machine has yet to get the change.
    Pending,
    /// The machine got the change at this time.
    Received(Timestamp),
    /// The machine got the change at this time, and it has failed there.
    Failed(Timestamp),
}

/// Returns the changes that concern a machine, by their number.
pub fn arrivals(changes: &[ClusterChange], machine: &TalosMachine) -> BTreeMap<i64, Arrival> {
    arrivals_since(changes, machine, Timestamp::MIN)
}

/// Like [`arrivals`], but skips what the machine got before `since`.
pub(super) fn arrivals_since(
    changes: &[ClusterChange],
    machine: &TalosMachine,
    since: Timestamp,
) -> BTreeMap<i64, Arrival> {
    let mut arrivals = BTreeMap::new();
    for receipt in receipts(machine).iter().filter(|got| got.at.0 >= since) {
        let arrival = if receipt.failed {
            Arrival::Failed(receipt.at.0)
        } else {
            Arrival::Received(receipt.at.0)
        };
        for id in &receipt.edits {
            let found = change_with_id(changes, *id, &receipt.at);
            arrivals.extend(found.map(|change| (change.number, arrival)));
        }
    }
    if let Some(open) = last_change(machine).filter(|change| change.received_at.is_none()) {
        for edit in &open.content.edits {
            let found = change_with_edit(changes, edit, &open.seen_at);
            arrivals.extend(found.map(|change| (change.number, Arrival::Pending)));
        }
    }
    arrivals
}

/// Returns the change that a reboot was to deliver. `id` is from the entry of an operation that has
/// begun that machine at `time`.
pub fn change_of_reboot<'a>(
    changes: &'a [ClusterChange],
    id: &str,
    time: Timestamp,
) -> Option<&'a ClusterChange> {
    changes.iter().rfind(|change| {
        change.seen_at.0 <= time && change.reboot_ids.iter().any(|other| other == id)
    })
}

/// Returns the change with an edit that a machine has found at `seen_at`. Returns `None` if the edit
/// is new, even if it restores a state that an older change has.
pub(super) fn change_with_edit<'a>(
    changes: &'a [ClusterChange],
    edit: &Edit,
    seen_at: &Time,
) -> Option<&'a ClusterChange> {
    let edits_object = |change: &&ClusterChange| {
        let edits = &change.content.edits;
        edits.iter().any(|other| other.has_same_object(edit))
    };
    let last_before = changes
        .iter()
        .filter(|change| change.seen_at < *seen_at)
        .rfind(edits_object)
        // Its revert has changed no machine, and so has left no change.
        .filter(|change| change.outcome != ChangeOutcome::Superseded);
    let since = changes.iter().filter(|change| change.seen_at >= *seen_at);
    last_before
        .into_iter()
        .chain(since)
        .find(|change| has_id(change, edit.id))
}

/// Returns the change with an edit that a machine got at `time`. The machine that has begun a change
/// may have found it later than this one got it, if the status of this one was written late.
fn change_with_id<'a>(
    changes: &'a [ClusterChange],
    id: i64,
    time: &Time,
) -> Option<&'a ClusterChange> {
    let mut with_id = changes.iter().filter(|change| has_id(change, id));
    with_id
        .clone()
        .rfind(|change| change.seen_at <= *time)
        .or_else(|| with_id.next())
}

fn has_id(change: &ClusterChange, id: i64) -> bool {
    change.content.edits.iter().any(|edit| edit.id == id)
}

pub(super) fn receipts(machine: &TalosMachine) -> &[Receipt] {
    of_machine(machine).map_or_default(|history| &*history.receipts)
}
