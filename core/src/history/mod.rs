//! Collects the history of a cluster from the statuses and annotations of its machines.
//!
//! Each machine notes the edits that change its configuration (`machines/history.rs`). [`collect`]
//! turns these notes into the changes of the cluster, and [`arrivals`] finds a machine's times for
//! them. Operations and reclaims are their own history. No decision reads any of this
//! [history-decides-nothing].

mod authors;
mod changes;
mod link;
mod note;
#[cfg(test)]
mod tests;
mod unseen;

pub use authors::Declarations;
pub use link::{Arrival, arrivals, change_of_reboot};
pub use note::public_note;

use crate::common::requester::Stamp;
use changes::reboot_id;
use ichor_crds::text::bounded;
use ichor_crds::{
    ApprovalRecord, ClusterHistory, DriftCorrection, HISTORY_MAX, MachineChange, MachineHistory,
    Source, TalosCluster, TalosMachine, USER_MAX, VersionChange,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the history of a cluster, with all that its machines have to add.
pub fn collect(declared: &Declarations<'_>) -> Option<Arc<ClusterHistory>> {
    let stored = of_cluster(declared.cluster).cloned().unwrap_or_default();
    let machines = declared.machines.iter().copied();
    let history = ClusterHistory {
        changes: changes::collect(stored.changes, declared),
        corrections: newest(
            stored.corrections,
            machines.clone().filter_map(correction),
            |correction| (correction.at.clone(), correction.machine.clone()),
        ),
        approvals: newest(
            stored.approvals,
            machines.filter_map(approval),
            |approval| (approval.at.clone(), approval.machine.clone()),
        ),
    };
    (history != ClusterHistory::default()).then(|| Arc::new(history))
}

/// Whether an update of a machine may add to the history of its cluster.
pub fn is_affected_by(before: &TalosMachine, now: &TalosMachine) -> bool {
    last_change(before) != last_change(now)
        || link::receipts(before) != link::receipts(now)
        || rendered_from(before) != rendered_from(now)
        || reboot_id(before) != reboot_id(now)
        || Stamp::of_decision(&before.metadata) != Stamp::of_decision(&now.metadata)
}

/// Returns what the configuration of a machine was last rendered from.
pub(crate) fn rendered_from(machine: &TalosMachine) -> &[Source] {
    of_machine(machine).map_or_default(|history| &*history.sources)
}

/// Returns the history in the status of a cluster.
pub fn of_cluster(cluster: &TalosCluster) -> Option<&ClusterHistory> {
    cluster.status.as_ref()?.history.as_deref()
}

/// Returns the history in the status of a machine.
pub fn of_machine(machine: &TalosMachine) -> Option<&MachineHistory> {
    machine.status.as_ref()?.history.as_deref()
}

/// Returns the change that a machine has yet to get, or has got last.
pub fn last_change(machine: &TalosMachine) -> Option<&MachineChange> {
    of_machine(machine)?.last_change.as_deref()
}

/// Returns the last changes of a machine's versions, oldest first.
pub fn version_changes(machine: &TalosMachine) -> &[VersionChange] {
    of_machine(machine).map_or_default(|history| &*history.versions)
}

/// Returns the approval of a machine, if admission has recorded it.
pub fn approval(machine: &TalosMachine) -> Option<ApprovalRecord> {
    let stamp = Stamp::of_decision(&machine.metadata)?;
    machine.is_approved().then(|| ApprovalRecord {
        at: Time(stamp.at),
        machine: machine.name_any(),
        hostname: machine.hostname().map(str::to_owned),
        role: machine.spec.role,
        adopted: machine.spec.adopted,
        by: Some(bounded(stamp.by, USER_MAX)),
    })
}

fn correction(machine: &TalosMachine) -> Option<DriftCorrection> {
    let drift = last_change(machine).filter(|change| change.is_drift())?;
    Some(DriftCorrection {
        at: drift.received_at.clone()?,
        machine: machine.name_any(),
        hostname: machine.hostname().map(str::to_owned),
        content: drift.content.clone(),
        failed: drift.correction_failed,
    })
}

/// Merges the stored entries with the current ones, and keeps the newest. A current entry replaces
/// the stored one with the same key, because the host name may be known only later.
fn newest<T>(
    stored: Vec<T>,
    current: impl Iterator<Item = T>,
    key: impl Fn(&T) -> (Time, String),
) -> Vec<T> {
    let sorted: BTreeMap<_, _> = stored
        .into_iter()
        .chain(current)
        .map(|entry| (key(&entry), entry))
        .collect();
    let dropped = sorted.len().saturating_sub(HISTORY_MAX);
    sorted.into_values().skip(dropped).collect()
}
