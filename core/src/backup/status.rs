//! Builds the status of a TalosEtcdBackup.

use super::schedule::{is_suspended, next_scheduled, stale_at};
use crate::common::text::{LINE_MAX, shorten};
use crate::common::time::elapsed;
use crate::{Next, Notice};
use ichor_crds::conditions::{READY, SNAPSHOT_MISSING, STALE, STORE_IN_CLUSTER, backup as reason};
use ichor_crds::{TalosEtcdBackup, TalosEtcdBackupStatus, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Maximum number of snapshots in a status.
pub const SNAPSHOTS_MAX: usize = 512;
/// Maximum time between two listings of a store.
const LISTING_INTERVAL: Duration = Duration::from_hours(1);

/// Why a backup does not work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The reason for the condition `Ready`.
    pub reason: &'static str,
    /// The cause and the remedy.
    pub message: String,
    /// Whether the failed attempt has read all of etcd. That is costly, so the retry waits longer.
    pub has_read_etcd: bool,
}

impl Problem {
    /// Creates a problem that occurred before etcd was read.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            has_read_etcd: false,
        }
    }
}

/// Sets the times and the conditions in a status whose snapshots are up to date. Returns when the
/// backup is reconciled again.
///
/// `is_inside` says whether the destination is in the cluster that the backup protects. After a
/// problem, the backup is retried after `recheck`, unless it is suspended or its schedule is not
/// valid (record 0060).
pub fn report(
    status: &mut TalosEtcdBackupStatus,
    backup: &TalosEtcdBackup,
    problem: Option<Problem>,
    is_inside: bool,
    recheck: Duration,
    now: Timestamp,
) -> Next {
    let generation = backup.metadata.generation;
    status.observed_generation = generation;
    // The status lists the PVCs that a restore would lose only for the newest snapshot.
    for older in status.snapshots.iter_mut().skip(1) {
        older.lost_in_restore = None;
    }
    // After a snapshot, the controller stores when it ended. Keep that time, which is later than
    // `taken_at`.
    let taken_at = status
        .snapshots
        .first()
        .and_then(|newest| newest.taken_at.clone());
    status.last_successful_time = match (taken_at, status.last_successful_time.take()) {
        (Some(taken_at), Some(ended_at)) => Some(ended_at.max(taken_at)),
        (taken_at, _) => taken_at,
    };
    let next = if is_suspended(backup) {
        None
    } else {
        next_scheduled(backup, now)
    };
    status.next_schedule_time = next.map(Time);
    let last_success = status
        .last_successful_time
        .as_ref()
        .or(backup.metadata.creation_timestamp.as_ref());
    let stale_at = match last_success {
        Some(last_success) if next.is_some() => stale_at(backup, last_success.0),
        Some(_) | None => None,
    };

    let invalid = Problem::new(
        reason::INVALID_SCHEDULE,
        "spec.schedule or spec.timeZone is not valid, so no snapshot is scheduled",
    );
    let problem = problem.or((next.is_none() && !is_suspended(backup)).then_some(invalid));
    let (normal_reason, text) = describe_normal_state(backup, status);
    let conditions = &mut status.conditions;
    conditions.retain(|condition| condition.type_ != STORE_IN_CLUSTER || is_inside);
    let mut set = |kind, is_true, reason, text: &str| {
        condition(
            conditions,
            kind,
            is_true,
            reason,
            &shorten(text, LINE_MAX),
            generation,
            now,
        );
    };
    match &problem {
        Some(problem) => set(READY, false, problem.reason, &problem.message),
        None => set(READY, true, normal_reason, text),
    }
    let is_stale = stale_at.is_some_and(|at| at <= now);
    match (is_stale, &status.last_successful_time) {
        (true, Some(last_success)) => set(
            STALE,
            true,
            STALE,
            &format!("the newest snapshot is from {:.0}", last_success.0),
        ),
        (true, None) => set(STALE, true, STALE, "the destination has no snapshot"),
        (false, _) => set(STALE, false, normal_reason, text),
    }
    if is_inside {
        let text = "the destination is in the cluster that it protects, and may be lost with it. Store the snapshots elsewhere, or copy them";
        set(STORE_IN_CLUSTER, true, STORE_IN_CLUSTER, text);
    }
    let Some(next) = next else {
        return Next::OnEvent;
    };
    let until_next_deadline = stale_at
        .filter(|at| *at > now)
        .into_iter()
        .chain([next])
        .map(|at| elapsed(now, at))
        .min()
        .unwrap_or(LISTING_INTERVAL);
    let longest_wait = match problem {
        // Reading all of etcd is costly, so such an attempt is repeated less often.
        Some(problem) if problem.has_read_etcd => recheck * 10,
        Some(problem) if problem.reason != reason::RETENTION_FAILED => recheck,
        Some(_) | None => LISTING_INTERVAL,
    };
    Next::After(until_next_deadline.min(longest_wait))
}

/// Returns the reason and the message for the conditions of a backup that has no problem.
fn describe_normal_state(
    backup: &TalosEtcdBackup,
    status: &TalosEtcdBackupStatus,
) -> (&'static str, &'static str) {
    if is_suspended(backup) {
        (
            reason::SUSPENDED,
            "the backup is suspended, so snapshots are taken only on request",
        )
    } else if status.snapshots.is_empty() {
        (
            reason::SCHEDULED,
            "the destination already has a snapshot that may be of this cluster, so this backup takes its first one on schedule, or with ichor backup now",
        )
    } else {
        (reason::SCHEDULED, "snapshots are taken on schedule")
    }
}

/// Returns the Events for a change of the status: a new snapshot, and each new problem.
pub fn notices(old: Option<&TalosEtcdBackupStatus>, new: &TalosEtcdBackupStatus) -> Vec<Notice> {
    let taken = finished_snapshot(old, new).map(|name| Notice {
        warning: false,
        reason: "SnapshotTaken".to_owned(),
        note: format!("stored {name}"),
    });
    let problems = new
        .conditions
        .iter()
        .filter(|condition| is_problem(condition) && !was_reported(old, condition))
        .map(|problem| Notice {
            warning: true,
            reason: problem.reason.clone(),
            note: problem.message.clone(),
        });
    taken.into_iter().chain(problems).collect()
}

/// Returns the name of the snapshot that was running in `old`, and is stored in `new`.
fn finished_snapshot<'a>(
    old: Option<&'a TalosEtcdBackupStatus>,
    new: &TalosEtcdBackupStatus,
) -> Option<&'a str> {
    let name = old?.active.as_ref()?.name.as_str();
    let is_stored = new.snapshots.iter().any(|snapshot| snapshot.name == name);
    (new.active.is_none() && is_stored).then_some(name)
}

fn is_problem(condition: &Condition) -> bool {
    match condition.type_.as_str() {
        READY => condition.status != "True",
        SNAPSHOT_MISSING | STALE | STORE_IN_CLUSTER => condition.status == "True",
        _ => false,
    }
}

/// Whether the old status has a problem with the same reason. For `SnapshotMissing` the message
/// must match too, so that each vanished snapshot gets its own Event.
fn was_reported(old: Option<&TalosEtcdBackupStatus>, problem: &Condition) -> bool {
    old.iter()
        .flat_map(|status| &status.conditions)
        .filter(|earlier| is_problem(earlier))
        .filter(|earlier| earlier.type_ != SNAPSHOT_MISSING || earlier.message == problem.message)
        .any(|earlier| earlier.reason == problem.reason)
}
