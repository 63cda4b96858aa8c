//! Decides when a snapshot is taken: on schedule, on request, and before an upgrade.

use crate::common::time::cron::Schedule;
use crate::common::time::elapsed;
use crate::operations::steps::Wait;
use crate::operations::{Kind, SnapshotTime};
use ichor_crds::conditions::backup::SNAPSHOT_FAILED;
use ichor_crds::conditions::{READY, operation::AWAITING_SNAPSHOT};
use ichor_crds::{
    BACKUP_NOW, MachineOperationPhase, SnapshotCause, TalosEtcdBackup, TalosOperation,
    TalosOperationSpec, YES,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::{Timestamp, tz::TimeZone};
use kube::ResourceExt as _;
use std::time::Duration;

/// Maximum age of a snapshot that an upgrade relies on.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_mins(10);
/// How far `lastScheduleTime` may be in the future before it counts as wrong.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(10);

/// Returns the first scheduled time after `time`; `None` if the schedule is not valid.
pub(super) fn next_scheduled(backup: &TalosEtcdBackup, time: Timestamp) -> Option<Timestamp> {
    let schedule = Schedule::parse(&backup.spec.schedule)?;
    let zone = TimeZone::get(backup.spec.time_zone.as_deref().unwrap_or("UTC")).ok()?;
    let time = Timestamp::from_second(time.as_second())
        .ok()?
        .to_zoned(zone);
    Some(schedule.after(&time)?.timestamp())
}

/// Returns when a backup becomes stale if its newest snapshot is from `last`. That is after twice
/// the interval of the schedule, but not before two scheduled times have passed.
pub(super) fn stale_at(backup: &TalosEtcdBackup, last: Timestamp) -> Option<Timestamp> {
    let first = next_scheduled(backup, last)?;
    let second = next_scheduled(backup, first)?;
    let after_two_intervals = last.checked_add(second.duration_since(first) * 2).ok()?;
    Some(after_two_intervals.max(second))
}

/// Whether a person or an upgrade has requested a snapshot.
pub fn is_requested(backup: &TalosEtcdBackup) -> bool {
    backup
        .annotations()
        .get(BACKUP_NOW)
        .is_some_and(|value| value == YES)
}

pub(super) fn is_suspended(backup: &TalosEtcdBackup) -> bool {
    backup.spec.suspend == Some(true)
}

/// Returns the condition `Ready` unless it is true.
fn unready_condition(backup: &TalosEtcdBackup) -> Option<&Condition> {
    backup
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .find(|condition| condition.type_ == READY && condition.status != "True")
}

/// Returns why a snapshot is due, if one is. A snapshot that has failed or was interrupted is taken
/// again. Several missed times of the schedule result in a single snapshot.
pub fn due(backup: &TalosEtcdBackup, now: Timestamp) -> Option<SnapshotCause> {
    if is_requested(backup) {
        return Some(SnapshotCause::Request);
    }
    let last = backup
        .status
        .as_ref()
        .and_then(|status| status.last_schedule_time.as_ref())
        .or(backup.metadata.creation_timestamp.as_ref())
        .map_or(now, |time| time.0);
    // A time in the future comes from a wrong clock. Waiting for it would stop all snapshots.
    let is_in_future = elapsed(now, last) > CLOCK_SKEW_MAX;
    let is_scheduled = is_in_future || next_scheduled(backup, last).is_some_and(|next| next <= now);
    let has_failed = unready_condition(backup).is_some_and(|ready| ready.reason == SNAPSHOT_FAILED);
    ((is_scheduled || has_failed) && !is_suspended(backup)).then_some(SnapshotCause::Schedule)
}

/// Whether an operation still needs a snapshot before it can continue.
#[derive(Debug, PartialEq)]
pub enum SnapshotNeed<'a> {
    /// The operation needs no snapshot.
    Nothing,
    /// The backup has a suitable snapshot with this name. An upgrade records it in its status,
    /// after checking that the store still has it.
    Taken(&'a TalosEtcdBackup, &'a str),
    /// The operation requests a snapshot from each of these backups, and waits.
    Request(Vec<&'a TalosEtcdBackup>, Wait),
}

/// Decides whether an operation needs a snapshot before it changes its first machine. A recent
/// snapshot from any backup of its cluster is enough. `absent` names the snapshots that were not
/// found in their stores.
pub fn snapshot_before_start<'a>(
    operation: &TalosOperation,
    backups: &[&'a TalosEtcdBackup],
    absent: &[&str],
    now: Timestamp,
) -> SnapshotNeed<'a> {
    let spec = &operation.spec;
    let Some(status) = &operation.status else {
        return SnapshotNeed::Nothing;
    };
    let needs_snapshot = match Kind::of(spec).snapshot {
        SnapshotTime::Never => false,
        SnapshotTime::First => true,
        SnapshotTime::BeforeStage(stage) => status.stage.as_deref() == Some(stage),
    };
    let is_untouched = |phase| {
        matches!(
            phase,
            MachineOperationPhase::Pending | MachineOperationPhase::Held
        )
    };
    let active = active_backups(&spec.cluster_ref.name, backups);
    let has_snapshot = status.snapshot.is_some();
    let has_begun = status
        .machines
        .iter()
        .any(|entry| !is_untouched(entry.phase));
    if !needs_snapshot || active.is_empty() || has_snapshot || has_begun {
        return SnapshotNeed::Nothing;
    }
    let taken = active.iter().find_map(|backup| {
        let status = backup.status.as_ref()?;
        let is_recent = elapsed(status.last_successful_time.as_ref()?.0, now) < SNAPSHOT_AGE_MAX;
        let name = status.snapshots.first()?.name.as_str();
        (is_recent && !absent.contains(&name)).then_some(SnapshotNeed::Taken(backup, name))
    });
    taken.unwrap_or_else(|| request_snapshot(active))
}

/// Decides whether an operation must wait for a snapshot before it ends. Only a snapshot that was
/// begun at `since` or later counts.
pub fn snapshot_before_end<'a>(
    cluster: &str,
    backups: &[&'a TalosEtcdBackup],
    since: Timestamp,
) -> SnapshotNeed<'a> {
    let active = active_backups(cluster, backups);
    let taken = active.iter().find_map(|backup| {
        let newest = backup.status.as_ref()?.snapshots.first()?;
        (newest.taken_at.as_ref()?.0 >= since).then_some(SnapshotNeed::Taken(backup, &newest.name))
    });
    match taken {
        Some(taken) => taken,
        None if active.is_empty() => SnapshotNeed::Nothing,
        None => request_snapshot(active),
    }
}

/// Warns that an operation will wait for a snapshot, because every backup that could take one fails.
pub fn snapshot_warning(spec: &TalosOperationSpec, backups: &[&TalosEtcdBackup]) -> Option<String> {
    if matches!(Kind::of(spec).snapshot, SnapshotTime::Never) {
        return None;
    }
    let failures: Option<Vec<_>> = active_backups(&spec.cluster_ref.name, backups)
        .into_iter()
        .map(|backup| Some((backup.name_any(), &unready_condition(backup)?.message)))
        .collect();
    let (name, why) = failures?.into_iter().next()?;
    Some(format!(
        "the operation will wait for a snapshot of etcd. Correct, suspend or delete backup {name}, which fails: {why}"
    ))
}

/// Returns the backups of a cluster that are not suspended.
fn active_backups<'a>(cluster: &str, backups: &[&'a TalosEtcdBackup]) -> Vec<&'a TalosEtcdBackup> {
    backups
        .iter()
        .copied()
        .filter(|backup| backup.spec.cluster_ref.name == cluster && !is_suspended(backup))
        .collect()
}

/// Waits for a snapshot, and requests one from each backup that has none requested or running.
fn request_snapshot(active: Vec<&TalosEtcdBackup>) -> SnapshotNeed<'_> {
    let failure = active
        .iter()
        .find_map(|backup| Some((backup.name_any(), &unready_condition(backup)?.message)));
    let message = match failure {
        Some((name, why)) => format!(
            "the operation waits for a snapshot of etcd. To continue without one, set spec.suspend of TalosEtcdBackup {name}, which fails: {why}"
        ),
        None => "the operation waits for a snapshot of etcd".to_owned(),
    };
    let is_idle = |backup: &&TalosEtcdBackup| {
        !is_requested(backup)
            && backup
                .status
                .as_ref()
                .is_none_or(|status| status.active.is_none())
    };
    SnapshotNeed::Request(
        active.into_iter().filter(is_idle).collect(),
        Wait::new(AWAITING_SNAPSHOT, message),
    )
}
