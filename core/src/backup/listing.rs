//! Copies the listing of a store into the status of its backup, and notices when the newest
//! snapshot has vanished [the-store-is-the-truth].
//!
//! The store is the bucket or volume with the snapshots. Only the loss of the newest snapshot is
//! reported, because a lifecycle rule of the bucket may delete older snapshots on purpose.

use super::files::{File, is_named, is_taken_by};
use super::schedule::is_suspended;
use super::status::SNAPSHOTS_MAX;
use crate::common::time::elapsed;
use ichor_crds::conditions::SNAPSHOT_MISSING;
use ichor_crds::{Snapshot, TalosEtcdBackup, TalosEtcdBackupStatus, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::Duration;

/// Minimum time for which a vanished snapshot is reported. The snapshot is replaced within seconds,
/// so nobody would see a warning that ended with the replacement.
const MIN_WARNING_TIME: Duration = Duration::from_hours(24);

/// The content of a store.
#[derive(Clone, Copy, Debug)]
pub struct Listing<'a> {
    /// The URL or the path of the store.
    pub location: &'a str,
    /// The snapshots in the store, with the newest first.
    pub files: &'a [File],
    /// The ID of the backup's cluster, if that is known.
    pub cluster_id: Option<&'a str>,
}

/// Writes the snapshots of a backup into its status, and updates the condition `SnapshotMissing`. A
/// snapshot belongs to the backup if its [`File::record`] has the backup's name and the ID of the
/// backup's cluster.
pub fn apply_listing(
    status: &mut TalosEtcdBackupStatus,
    backup: &TalosEtcdBackup,
    listing: Listing<'_>,
    now: Timestamp,
) {
    let name = backup.name_any();
    let is_own = |record: &&Snapshot| {
        let cluster_id = record.cluster_id.as_deref();
        is_taken_by(&record.name, &name)
            && listing.cluster_id.is_none_or(|id| cluster_id == Some(id))
    };
    let listed = listing
        .files
        .iter()
        .filter_map(|file| file.record.as_ref())
        .filter(is_own)
        .take(SNAPSHOTS_MAX)
        .cloned()
        .collect();
    let previous = std::mem::replace(&mut status.snapshots, listed);
    // `lastSuccessfulTime` belongs to the newest snapshot. `status::report` sets the time again.
    if previous.first() != status.snapshots.first() {
        status.last_successful_time = None;
    }

    let last_location = status.location.replace(listing.location.to_owned());
    let has_new_destination = last_location.is_some_and(|location| location != listing.location);
    let vanished = if has_new_destination {
        // A new destination is not expected to have the snapshots of the old destination.
        None
    } else {
        let previous_newest = previous.iter().find(is_own);
        previous_newest.filter(|old| {
            status
                .snapshots
                .iter()
                .all(|snapshot| snapshot.name != old.name)
        })
    };
    let is_warning_old = snapshot_missing_condition(status)
        .is_some_and(|missing| elapsed(missing.last_transition_time.0, now) > MIN_WARNING_TIME);
    let has_warning_expired = is_warning_old && !is_loss_unreplaced(status);
    // After a new loss, the condition is removed here and set again below. Its
    // `lastTransitionTime` is then the time at which the new loss was noticed.
    if has_new_destination || vanished.is_some() || has_warning_expired {
        status
            .conditions
            .retain(|condition| condition.type_ != SNAPSHOT_MISSING);
    }
    if let Some(snapshot) = vanished {
        let text = format!(
            "snapshot {} has vanished from the destination. Check who may delete its files, and its lifecycle rules",
            snapshot.name
        );
        condition(
            &mut status.conditions,
            SNAPSHOT_MISSING,
            true,
            SNAPSHOT_MISSING,
            &text,
            backup.metadata.generation,
            now,
        );
    }
}

/// Whether a snapshot is due because the newest snapshot has vanished.
pub fn needs_replacement(backup: &TalosEtcdBackup, status: &TalosEtcdBackupStatus) -> bool {
    is_loss_unreplaced(status) && !is_suspended(backup)
}

/// Whether a backup has no snapshot in its store, and is not suspended. It then takes one at once,
/// unless the store has another snapshot of its cluster ([`may_have_snapshot_of`]).
pub fn lacks_first_snapshot(backup: &TalosEtcdBackup, status: &TalosEtcdBackupStatus) -> bool {
    status.snapshots.is_empty() && !is_suspended(backup)
}

/// Whether one of the snapshots in a store may be of this cluster. After a full loss, the cluster's
/// etcd may be empty, and a snapshot of it would become the one that a restore chooses. A file
/// without a record, as from talos-backup, may be of any cluster.
pub fn may_have_snapshot_of(cluster_id: &str, files: &[File]) -> bool {
    files.iter().any(|file| {
        let record = file.record.as_ref();
        let recorded_id = record.and_then(|record| record.cluster_id.as_deref());
        recorded_id.is_none_or(|id| id == cluster_id)
    })
}

/// Returns the snapshot in the status that a restore uses: the `named` snapshot, or else the
/// newest. Fails if the newest snapshot has vanished, instead of choosing an older snapshot.
pub fn select_snapshot<'a>(
    backup: &'a TalosEtcdBackup,
    named: Option<&str>,
) -> Result<Option<&'a Snapshot>, String> {
    let Some(status) = &backup.status else {
        return Ok(None);
    };
    if let Some(given) = named {
        return Ok(status
            .snapshots
            .iter()
            .find(|snapshot| is_named(&snapshot.name, given)));
    }
    match (snapshot_missing_condition(status), status.snapshots.first()) {
        (Some(missing), older) if is_loss_unreplaced(status) => {
            let choice = older
                .map(|snapshot| format!(". To use an older one: --snapshot {}", snapshot.name));
            Err(format!("{}{}", missing.message, choice.unwrap_or_default()))
        }
        (_, newest) => Ok(newest),
    }
}

fn snapshot_missing_condition(status: &TalosEtcdBackupStatus) -> Option<&Condition> {
    status
        .conditions
        .iter()
        .find(|condition| condition.type_ == SNAPSHOT_MISSING)
}

/// Whether the newest snapshot has vanished, and none was taken since.
fn is_loss_unreplaced(status: &TalosEtcdBackupStatus) -> bool {
    let newest = status
        .snapshots
        .first()
        .and_then(|snapshot| snapshot.taken_at.as_ref());
    snapshot_missing_condition(status).is_some_and(|missing| {
        let noticed = missing.last_transition_time.0;
        // The API server stores times in whole seconds, so compare them at that precision.
        newest.is_none_or(|taken| taken.0.as_second() < noticed.as_second())
    })
}
