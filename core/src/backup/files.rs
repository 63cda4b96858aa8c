//! The files of a snapshot: the snapshot itself, the objects of its cluster if it is encrypted, and its record, which is written last.

use crate::common::text::listed;
use crate::common::time::{elapsed, parse_duration};
use ichor_crds::{Snapshot, TalosEtcdBackup};
use k8s_openapi::jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use kube::ResourceExt as _;
use std::collections::HashSet;

/// The time in the name of a snapshot, in UTC.
const TIME: &str = "%Y%m%dT%H%M%SZ";
/// Maximum length of the name of a backup in those of its files.
const NAME_MAX: usize = 200;

/// A snapshot in a store.
#[derive(Clone, Debug, PartialEq)]
pub struct File {
    /// Its name.
    pub name: String,
    /// Its size in the store, in bytes.
    pub size: u64,
    /// The time at which the store got it, by the clock of the store.
    pub stored_at: Timestamp,
    /// Its record; `None` if another program has stored it.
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
        now.strftime(TIME)
    )
}

/// Whether a file may be a snapshot, by the names that Ichor, talos-backup and the documentation of Talos use.
pub fn is_snapshot(name: &str) -> bool {
    let name = name.trim_end_matches(".age").trim_end_matches(".zst");
    name.rsplit_once('.')
        .is_some_and(|it| ["snap", "snapshot", "db"].contains(&it.1))
}

fn stem(snapshot: &str) -> &str {
    snapshot.rsplit_once(".snap").map_or(snapshot, |it| it.0)
}

/// Returns the backup and the time in the name of a snapshot of Ichor.
fn origin(name: &str) -> Option<(&str, Timestamp)> {
    let (backup, time) = stem(name).rsplit_once('-')?;
    let time = DateTime::strptime(TIME, time)
        .ok()?
        .to_zoned(TimeZone::UTC)
        .ok()?;
    Some((backup, time.timestamp()))
}

/// Whether the backup with this name has taken a snapshot. Several backups may share a folder.
pub fn is_taken_by(snapshot: &str, backup: &str) -> bool {
    origin(snapshot).is_some_and(|it| it.0 == format!("{backup:.NAME_MAX$}"))
}

/// Whether `given` names this snapshot, with or without its extension.
pub fn is_named(snapshot: &str, given: &str) -> bool {
    snapshot == given || (is_snapshot(snapshot) && stem(snapshot) == given)
}

/// Returns the file that `given` names among those of a folder; `None` if there is none, or more than one.
pub fn find_file<'a>(names: &'a [String], given: &str) -> Option<&'a str> {
    let found: Vec<_> = names.iter().filter(|it| is_named(it, given)).collect();
    match found.as_slice() {
        [one] => Some(one.as_str()),
        several => several
            .iter()
            .find(|it| **it == given)
            .map(|it| it.as_str()),
    }
}

/// Fails if the backup of `newest` has taken a later snapshot, of which only the record is left. `names` are all files of the folder.
pub fn check_none_skipped(names: &[String], newest: &str) -> Result<(), String> {
    let Some((backup, time)) = origin(newest) else {
        return Ok(());
    };
    let records = names.iter().filter_map(|it| it.strip_suffix(".json"));
    let later = records.filter(|it| origin(it).is_some_and(|it| it.0 == backup && it.1 > time));
    match later.max() {
        Some(missing) => Err(format!(
            "the newest snapshot, {missing}, is gone, and only its record is left. To use an older one: --snapshot {newest}"
        )),
        None => Ok(()),
    }
}

impl File {
    /// Returns when it was taken. A copy of a store has other times, so they count last.
    pub fn taken_at(&self) -> Timestamp {
        let recorded = self
            .record
            .as_ref()
            .and_then(|it| Some(it.taken_at.as_ref()?.0));
        recorded
            .or_else(|| Some(origin(&self.name)?.1))
            .unwrap_or(self.stored_at)
    }
}

/// Returns the name of the newest snapshot, if there is no doubt that it is the one to use. `files` has the newest first, and `backup` is the one
/// that was named.
pub fn newest<'a>(files: &'a [File], backup: Option<&str>) -> Result<&'a str, String> {
    let is_own = |file: &&File| backup.is_none_or(|name| is_taken_by(&file.name, name));
    let own = files.iter().filter(is_own);
    let mut clusters = HashSet::new();
    let recorded = own.clone().filter(|it| {
        it.record
            .as_ref()
            .is_some_and(|it| clusters.insert(&it.cluster_id))
    });
    let recorded: Vec<_> = recorded.map(|it| it.name.clone()).collect();
    match (own.clone().next(), recorded.as_slice()) {
        (None, _) => {
            Err("none of the snapshots is of this backup; choose one with --snapshot".to_owned())
        }
        (_, [_, _, ..]) => Err(format!(
            "the snapshots are of several clusters; choose one with --snapshot. The newest of each: {}",
            listed(&recorded)
        )),
        (Some(first), [older]) if first.record.is_none() && origin(&first.name).is_some() => {
            Err(format!(
                "{} has no record, so it may be unfinished. Choose it with --snapshot, or else {older}",
                first.name
            ))
        }
        (Some(first), _) => Ok(&first.name),
    }
}

/// Returns the name of the record of a snapshot.
pub fn record_of(snapshot: &str) -> String {
    format!("{}.json", stem(snapshot))
}

/// Returns the name of the file with the objects of a snapshot.
pub fn objects_of(snapshot: &str) -> String {
    format!("{}.objects.json.age", stem(snapshot))
}

/// Returns the snapshots that the retention of a backup deletes after it has stored `newest`. They have its name and the ID of its cluster. Only
/// the clock of the store counts, because that of the controller may have been set back.
pub fn expired<'a>(
    backup: &TalosEtcdBackup,
    files: &'a [File],
    newest: &Snapshot,
) -> Vec<&'a File> {
    let new = files.iter().find(|it| it.name == newest.name);
    let Some((retention, new)) = backup.spec.retention.as_ref().zip(new) else {
        return Vec::new();
    };
    let name = backup.name_any();
    let is_own = |file: &&File| {
        let cluster = file.record.as_ref().map(|it| &it.cluster_id);
        is_taken_by(&file.name, &name) && cluster == Some(&newest.cluster_id)
    };
    let mut older: Vec<_> = files
        .iter()
        .filter(is_own)
        .filter(|it| it.name != new.name)
        .collect();
    older.sort_by_key(|it| std::cmp::Reverse((it.stored_at, &it.name)));
    let count = retention.count.and_then(|it| usize::try_from(it).ok());
    let is_old = |file: &&File| match &retention.max_age {
        Some(age) => {
            parse_duration(age).is_ok_and(|age| elapsed(file.stored_at, new.stored_at) > age)
        }
        None => count.is_some(),
    };
    older
        .into_iter()
        .skip(count.unwrap_or(1).saturating_sub(1))
        .filter(is_old)
        .collect()
}
