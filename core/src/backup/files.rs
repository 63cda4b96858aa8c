//! Names the files of a snapshot, finds snapshots in a folder, and applies the retention.
//!
//! A snapshot has up to three files: the snapshot itself, the objects of its cluster (only if the
//! backup is encrypted), and its record, a JSON file that describes the snapshot. The record is
//! written last, so it shows that the snapshot is complete.

use crate::common::text::listed;
use crate::common::time::{elapsed, parse_duration};
use ichor_crds::{Snapshot, TalosEtcdBackup};
use k8s_openapi::jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use kube::ResourceExt as _;
use std::collections::HashSet;

/// The format of the time in the name of a snapshot. The time is in UTC.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// Maximum number of characters that a file name takes from the name of its backup.
const NAME_MAX: usize = 200;

/// A snapshot in a store.
#[derive(Clone, Debug, PartialEq)]
pub struct File {
    /// The name of the file.
    pub name: String,
    /// The size of the file in bytes.
    pub size: u64,
    /// When the file was stored, by the clock of the store.
    pub stored_at: Timestamp,
    /// The record of the snapshot; `None` if another program has stored it, or if it is unfinished.
    pub record: Option<Snapshot>,
}

/// Returns the name of a new snapshot, such as `nightly-20260131T030000Z.snap.zst.age`.
pub fn name(backup: &TalosEtcdBackup, now: Timestamp) -> String {
    let encrypted = if backup.spec.encryption.is_some() {
        ".age"
    } else {
        ""
    };
    format!(
        "{:.NAME_MAX$}-{}.snap.zst{encrypted}",
        backup.name_any(),
        now.strftime(TIME_FORMAT)
    )
}

/// Whether a file has one of the extensions that Ichor, talos-backup and the documentation of Talos
/// use for snapshots.
pub fn is_snapshot(name: &str) -> bool {
    let name = name.trim_end_matches(".age").trim_end_matches(".zst");
    name.rsplit_once('.')
        .is_some_and(|(_, extension)| ["snap", "snapshot", "db"].contains(&extension))
}

/// Returns the name of a snapshot without `.snap` and the extensions after it.
fn stem(snapshot: &str) -> &str {
    snapshot
        .rsplit_once(".snap")
        .map_or(snapshot, |(stem, _)| stem)
}

/// Extracts the name of the backup and the time of the snapshot from a file name. Returns `None`
/// unless the file name has the form that [`name`] builds.
fn parse_name(name: &str) -> Option<(&str, Timestamp)> {
    let (backup, time) = stem(name).rsplit_once('-')?;
    let time = DateTime::strptime(TIME_FORMAT, time)
        .ok()?
        .to_zoned(TimeZone::UTC)
        .ok()?;
    Some((backup, time.timestamp()))
}

/// Whether the backup with this name has taken a snapshot. Several backups may share a folder.
pub fn is_taken_by(snapshot: &str, backup: &str) -> bool {
    parse_name(snapshot).is_some_and(|(taken_by, _)| taken_by == format!("{backup:.NAME_MAX$}"))
}

/// Whether `given` is the name of this snapshot, with or without its extensions.
pub fn is_named(snapshot: &str, given: &str) -> bool {
    snapshot == given || (is_snapshot(snapshot) && stem(snapshot) == given)
}

/// Returns the file among `names` that `given` refers to. If several match, only the exact name
/// counts.
pub fn find_file<'a>(names: &'a [String], given: &str) -> Option<&'a str> {
    let found: Vec<_> = names.iter().filter(|name| is_named(name, given)).collect();
    match found.as_slice() {
        [only] => Some(only.as_str()),
        several => several
            .iter()
            .find(|name| **name == given)
            .map(|name| name.as_str()),
    }
}

/// Fails if the backup that took `newest` has taken a later snapshot of which only the record is
/// left. A restore must not fall back to older data unnoticed. `names` are all files of the folder.
pub fn check_none_skipped(names: &[String], newest: &str) -> Result<(), String> {
    let Some((backup, time)) = parse_name(newest) else {
        return Ok(());
    };
    let is_later = |stem: &&str| {
        parse_name(stem).is_some_and(|(taken_by, taken_at)| taken_by == backup && taken_at > time)
    };
    let latest_record = names
        .iter()
        .filter_map(|name| name.strip_suffix(".json"))
        .filter(is_later)
        .max();
    match latest_record {
        Some(missing) => Err(format!(
            "the newest snapshot, {missing}, is gone, and only its record is left. To use an older one: --snapshot {newest}"
        )),
        None => Ok(()),
    }
}

impl File {
    /// Returns when the snapshot was taken, according to its record or else its name. The time of
    /// the file is the last resort, because it changes when the store is copied.
    pub fn taken_at(&self) -> Timestamp {
        let recorded = self
            .record
            .as_ref()
            .and_then(|record| record.taken_at.as_ref())
            .map(|time| time.0);
        recorded
            .or_else(|| parse_name(&self.name).map(|(_, time)| time))
            .unwrap_or(self.stored_at)
    }
}

/// Returns the name of the newest snapshot, or an error if a person has to choose one. `files` is
/// sorted with the newest first. If `backup` is given, only its snapshots count.
pub fn choose_newest<'a>(files: &'a [File], backup: Option<&str>) -> Result<&'a str, String> {
    let is_own = |file: &&File| backup.is_none_or(|name| is_taken_by(&file.name, name));
    let mut seen_clusters = HashSet::new();
    let mut newest_of_each_cluster = Vec::new();
    for file in files.iter().filter(is_own) {
        if let Some(record) = &file.record
            && seen_clusters.insert(&record.cluster_id)
        {
            newest_of_each_cluster.push(file.name.clone());
        }
    }
    let Some(newest) = files.iter().find(is_own) else {
        return Err(
            "none of the snapshots is of this backup; choose one with --snapshot".to_owned(),
        );
    };
    // Ichor has named this snapshot, but has not written its record.
    let may_be_unfinished = newest.record.is_none() && parse_name(&newest.name).is_some();
    match newest_of_each_cluster.as_slice() {
        [_, _, ..] => Err(format!(
            "the snapshots are of several clusters; choose one with --snapshot. The newest of each: {}",
            listed(&newest_of_each_cluster)
        )),
        [older] if may_be_unfinished => Err(format!(
            "{} has no record, so it may be unfinished. Choose it with --snapshot, or else {older}",
            newest.name
        )),
        _ => Ok(&newest.name),
    }
}

/// Returns the name of the record of a snapshot.
pub fn record_file_name(snapshot: &str) -> String {
    format!("{}.json", stem(snapshot))
}

/// Returns the name of the file with the objects of a snapshot.
pub fn objects_file_name(snapshot: &str) -> String {
    format!("{}.objects.json.age", stem(snapshot))
}

/// Returns the snapshots that the retention of a backup deletes after it has stored `newest`.
///
/// Only snapshots of the same backup and the same cluster ID can expire. Their age is measured by
/// the clock of the store, because the clock of the controller may have been set back.
pub fn expired<'a>(
    backup: &TalosEtcdBackup,
    files: &'a [File],
    newest: &Snapshot,
) -> Vec<&'a File> {
    let Some(retention) = &backup.spec.retention else {
        return Vec::new();
    };
    let Some(newest_file) = files.iter().find(|file| file.name == newest.name) else {
        return Vec::new();
    };
    let name = backup.name_any();
    let is_own = |file: &&File| {
        let cluster = file.record.as_ref().map(|record| &record.cluster_id);
        is_taken_by(&file.name, &name) && cluster == Some(&newest.cluster_id)
    };
    let mut older: Vec<_> = files
        .iter()
        .filter(is_own)
        .filter(|file| file.name != newest_file.name)
        .collect();
    older.sort_by_key(|file| std::cmp::Reverse((file.stored_at, &file.name)));
    let count = retention
        .count
        .and_then(|count| usize::try_from(count).ok());
    let may_be_deleted = |file: &&File| match &retention.max_age {
        Some(age) => parse_duration(age)
            .is_ok_and(|age| elapsed(file.stored_at, newest_file.stored_at) > age),
        // Without `maxAge`, only `count` limits the snapshots. Without both, nothing expires.
        None => count.is_some(),
    };
    // The new snapshot is one of those that `count` keeps.
    let always_kept = count.unwrap_or(1).saturating_sub(1);
    older
        .into_iter()
        .skip(always_kept)
        .filter(may_be_deleted)
        .collect()
}
