//! Compares the listing of a store with the status of its backup, and notices a newest snapshot that has vanished [the-store-is-the-truth].
//!
//! Older snapshots may vanish without a warning, because a lifecycle rule of the bucket deletes those.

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

/// Minimum time for which a vanished snapshot is reported. Its replacement takes seconds, and nobody would see the warning.
const WARNING: Duration = Duration::from_hours(24);

/// The content of a store.
#[derive(Clone, Copy, Debug)]
pub struct Listing<'a> {
    /// Its URL or path.
    pub location: &'a str,
    /// Its snapshots, the newest first.
    pub files: &'a [File],
    /// The ID of the backup's cluster, if that is known.
    pub cluster_id: Option<&'a str>,
}

/// Puts the snapshots of a backup into its status: those with a record, its name, and the ID of its cluster.
pub fn note_listing(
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
    let records = listing.files.iter().filter_map(|it| it.record.as_ref());
    let listed = records.filter(is_own).take(SNAPSHOTS_MAX).cloned();
    let before = std::mem::replace(&mut status.snapshots, listed.collect());
    if before.first() != status.snapshots.first() {
        status.last_successful_time = None;
    }

    let last_location = status.location.replace(listing.location.to_owned());
    let has_moved = last_location.is_some_and(|it| it != listing.location);
    let newest = before.iter().find(is_own).filter(|_| !has_moved);
    let vanished = newest.filter(|old| status.snapshots.iter().all(|it| it.name != old.name));
    let is_old =
        missing(status).is_some_and(|it| elapsed(it.last_transition_time.0, now) > WARNING);
    if has_moved || vanished.is_some() || (is_old && !lacks_newest(status)) {
        status.conditions.retain(|it| it.type_ != SNAPSHOT_MISSING);
    }
    if let Some(snapshot) = vanished {
        let text = format!(
            "snapshot {} has vanished from the destination. Check who may delete its files, and its lifecycle rules",
            snapshot.name
        );
        let (conditions, generation) = (&mut status.conditions, backup.metadata.generation);
        condition(
            conditions,
            SNAPSHOT_MISSING,
            true,
            SNAPSHOT_MISSING,
            &text,
            generation,
            now,
        );
    }
}

/// Whether a snapshot is due because the newest one has vanished.
pub fn needs_replacement(backup: &TalosEtcdBackup, status: &TalosEtcdBackupStatus) -> bool {
    lacks_newest(status) && !is_suspended(backup)
}

/// Returns the listed snapshot that a restore uses: the one that is `named`, or else the newest. Fails instead of skipping a newest one that has
/// vanished.
pub fn select_snapshot<'a>(
    backup: &'a TalosEtcdBackup,
    named: Option<&str>,
) -> Result<Option<&'a Snapshot>, String> {
    let Some(status) = &backup.status else {
        return Ok(None);
    };
    if let Some(given) = named {
        return Ok(status.snapshots.iter().find(|it| is_named(&it.name, given)));
    }
    match (missing(status), status.snapshots.first()) {
        (Some(missing), older) if lacks_newest(status) => {
            let choice = older.map(|it| format!(". To use an older one: --snapshot {}", it.name));
            Err(format!("{}{}", missing.message, choice.unwrap_or_default()))
        }
        (_, newest) => Ok(newest),
    }
}

fn missing(status: &TalosEtcdBackupStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|it| it.type_ == SNAPSHOT_MISSING)
}

/// Whether the newest snapshot has vanished, and none was taken since.
fn lacks_newest(status: &TalosEtcdBackupStatus) -> bool {
    let newest = status.snapshots.first().and_then(|it| it.taken_at.as_ref());
    missing(status).is_some_and(|missing| {
        let noticed = missing.last_transition_time.0;
        // A stored time has whole seconds.
        newest.is_none_or(|taken| taken.0.as_second() < noticed.as_second())
    })
}
