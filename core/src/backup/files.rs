//! The files of a snapshot: the snapshot itself, the objects of its cluster if it is encrypted, and its record, which is written last.

use ichor_crds::{Snapshot, TalosEtcdBackup};
use k8s_openapi::jiff::{SignedDuration, Timestamp, civil::DateTime};
use kube::ResourceExt as _;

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
    let prefix = format!("{:.NAME_MAX$}-", backup.name_any());
    let is_own = |file: &&File| {
        let time = stem(&file.name).strip_prefix(&prefix);
        let cluster = file.record.as_ref().map(|it| &it.cluster_id);
        time.is_some_and(|it| DateTime::strptime(TIME, it).is_ok())
            && cluster == Some(&newest.cluster_id)
    };
    let mut older: Vec<_> = files
        .iter()
        .filter(is_own)
        .filter(|it| it.name != new.name)
        .collect();
    older.sort_by_key(|it| std::cmp::Reverse((it.stored_at, &it.name)));
    let count = retention.count.and_then(|it| usize::try_from(it).ok());
    let is_old = |file: &&File| match &retention.max_age {
        Some(age) => age
            .parse()
            .is_ok_and(|age: SignedDuration| new.stored_at.duration_since(file.stored_at) > age),
        None => count.is_some(),
    };
    older
        .into_iter()
        .skip(count.unwrap_or(1).saturating_sub(1))
        .filter(is_old)
        .collect()
}
