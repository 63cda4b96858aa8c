//! Decides when a snapshot is taken: on schedule, on request, and before an upgrade.

use crate::common::time::cron::Schedule;
use crate::common::time::elapsed;
use crate::operations::steps::Wait;
use crate::operations::{Kind, SnapshotTime};
use ichor_crds::conditions::backup::SNAPSHOT_FAILED;
use ichor_crds::conditions::{READY, operation::AWAITING_SNAPSHOT};
use ichor_crds::{
    BACKUP_NOW, MachineOperationPhase, SnapshotCause, TalosEtcdBackup, TalosOperation, YES,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::{Timestamp, tz::TimeZone};
use kube::ResourceExt as _;
use std::time::Duration;

/// Maximum age of the snapshot before an upgrade.
const RECENT: Duration = Duration::from_mins(10);

/// Returns the first scheduled time after `time`; `None` if the schedule is not valid.
pub(super) fn after(backup: &TalosEtcdBackup, time: Timestamp) -> Option<Timestamp> {
    let schedule = Schedule::parse(&backup.spec.schedule)?;
    let zone = TimeZone::get(backup.spec.time_zone.as_deref().unwrap_or("UTC")).ok()?;
    let time = Timestamp::from_second(time.as_second())
        .ok()?
        .to_zoned(zone);
    Some(schedule.after(&time)?.timestamp())
}

/// Returns the time at which a backup is stale if its last snapshot is from `last`: after twice the interval, and not before two scheduled times.
pub(super) fn stale_at(backup: &TalosEtcdBackup, last: Timestamp) -> Option<Timestamp> {
    let first = after(backup, last)?;
    let second = after(backup, first)?;
    let twice = last.checked_add(second.duration_since(first) * 2).ok()?;
    Some(twice.max(second))
}

/// Whether a person or an upgrade has requested a snapshot.
pub fn is_requested(backup: &TalosEtcdBackup) -> bool {
    backup
        .annotations()
        .get(BACKUP_NOW)
        .is_some_and(|it| it == YES)
}

pub(super) fn is_suspended(backup: &TalosEtcdBackup) -> bool {
    backup.spec.suspend == Some(true)
}

fn unready(backup: &TalosEtcdBackup) -> Option<&Condition> {
    let mut conditions = backup.status.iter().flat_map(|it| &it.conditions);
    conditions.find(|it| it.type_ == READY && it.status != "True")
}

/// Returns why a snapshot is due. One that has failed or was interrupted is taken again, and any number of missed times give one snapshot.
pub fn due(backup: &TalosEtcdBackup, now: Timestamp) -> Option<SnapshotCause> {
    if is_requested(backup) {
        return Some(SnapshotCause::Request);
    }
    let status = backup.status.as_ref();
    let last = status.and_then(|it| it.last_schedule_time.as_ref());
    // A time in the future is from a clock that was wrong, and would stop all snapshots.
    let last = last
        .or(backup.metadata.creation_timestamp.as_ref())
        .map_or(now, |it| it.0);
    let is_time =
        elapsed(now, last) > RECENT || after(backup, last).is_some_and(|next| next <= now);
    let has_failed = unready(backup).is_some_and(|it| it.reason == SNAPSHOT_FAILED);
    ((is_time || has_failed) && !is_suspended(backup)).then_some(SnapshotCause::Schedule)
}

/// What an upgrade does before it changes its first machine.
#[derive(Debug, PartialEq)]
pub enum Before<'a> {
    /// It needs no snapshot.
    Nothing,
    /// It notes this snapshot in its status, if the store of the backup has it.
    Taken(&'a TalosEtcdBackup, &'a str),
    /// It requests a snapshot of these backups, and waits.
    Request(Vec<&'a TalosEtcdBackup>, Wait),
}

/// Decides whether an operation that is about to start machines needs a snapshot. One backup of its cluster that works is enough. `absent` are the
/// snapshots that were not found in their stores.
pub fn before<'a>(
    operation: &TalosOperation,
    backups: &[&'a TalosEtcdBackup],
    absent: &[&str],
    now: Timestamp,
) -> Before<'a> {
    let (spec, Some(status)) = (&operation.spec, &operation.status) else {
        return Before::Nothing;
    };
    let changes = match Kind::of(spec).snapshot {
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
    let own = active(&spec.cluster_ref.name, backups);
    if !changes
        || own.is_empty()
        || status.snapshot.is_some()
        || !status.machines.iter().all(|it| is_untouched(it.phase))
    {
        return Before::Nothing;
    }
    let taken = own.iter().find_map(|backup| {
        let status = backup.status.as_ref()?;
        let is_recent = elapsed(status.last_successful_time.as_ref()?.0, now) < RECENT;
        let name = status.snapshots.first()?.name.as_str();
        (is_recent && !absent.contains(&name)).then_some(Before::Taken(backup, name))
    });
    taken.unwrap_or_else(|| requested(own))
}

/// Decides whether the end of an operation on a cluster needs a snapshot: one that was begun `since` then.
pub fn afterwards<'a>(
    cluster: &str,
    backups: &[&'a TalosEtcdBackup],
    since: Timestamp,
) -> Before<'a> {
    let own = active(cluster, backups);
    let taken = own.iter().find_map(|backup| {
        let newest = backup.status.as_ref()?.snapshots.first()?;
        (newest.taken_at.as_ref()?.0 >= since).then_some(Before::Taken(backup, &newest.name))
    });
    match taken {
        Some(taken) => taken,
        None if own.is_empty() => Before::Nothing,
        None => requested(own),
    }
}

/// Returns the backups of a cluster that are not suspended.
fn active<'a>(cluster: &str, backups: &[&'a TalosEtcdBackup]) -> Vec<&'a TalosEtcdBackup> {
    let all = backups.iter().copied();
    all.filter(|it| it.spec.cluster_ref.name == cluster && !is_suspended(it))
        .collect()
}

/// Requests a snapshot of the backups that are not taking one.
fn requested(own: Vec<&TalosEtcdBackup>) -> Before<'_> {
    let failure = own
        .iter()
        .find_map(|it| Some((it.name_any(), &unready(it)?.message)));
    let message = match failure {
        Some((name, why)) => format!(
            "the operation waits for a snapshot of etcd. To continue without one, set spec.suspend of TalosEtcdBackup {name}, which fails: {why}"
        ),
        None => "the operation waits for a snapshot of etcd".to_owned(),
    };
    let is_idle = |it: &&TalosEtcdBackup| {
        !is_requested(it) && it.status.as_ref().is_none_or(|it| it.active.is_none())
    };
    Before::Request(
        own.into_iter().filter(is_idle).collect(),
        Wait::new(AWAITING_SNAPSHOT, message),
    )
}
