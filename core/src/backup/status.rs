//! Builds the status of a TalosEtcdBackup.

use super::schedule::{after, is_suspended, stale_at};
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
const LISTING: Duration = Duration::from_hours(1);

/// Why a backup does not work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Reason of the condition.
    pub reason: &'static str,
    /// The cause and the remedy.
    pub message: String,
    /// Whether the attempt has read all of etcd, so that the next one must wait longer.
    pub has_read_etcd: bool,
}

impl Problem {
    /// Creates a problem.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            has_read_etcd: false,
        }
    }
}

/// Completes a status whose snapshots are up to date, and returns when the backup is reconciled again. `is_inside` says whether the destination is
/// in the cluster. A problem is tried again after `recheck`, unless the backup is suspended or its schedule is not valid (record 0060).
pub fn report(
    status: &mut TalosEtcdBackupStatus,
    backup: &TalosEtcdBackup,
    (problem, is_inside): (Option<Problem>, bool),
    recheck: Duration,
    now: Timestamp,
) -> Next {
    let generation = backup.metadata.generation;
    status.observed_generation = generation;
    for older in status.snapshots.iter_mut().skip(1) {
        older.lost_in_restore = None;
    }
    let newest = status.snapshots.first().and_then(|it| it.taken_at.clone());
    // The time in the status is that of the end of the snapshot.
    status.last_successful_time = newest.map(|it| {
        status
            .last_successful_time
            .clone()
            .map_or(it.clone(), |last| last.max(it))
    });
    let next = after(backup, now).filter(|_| !is_suspended(backup));
    status.next_schedule_time = next.map(Time);
    let last = status
        .last_successful_time
        .as_ref()
        .or(backup.metadata.creation_timestamp.as_ref());
    let stale_at = last
        .and_then(|it| stale_at(backup, it.0))
        .filter(|_| next.is_some());

    let invalid = Problem::new(
        reason::INVALID_SCHEDULE,
        "spec.schedule or spec.timeZone is not valid, so no snapshot is scheduled",
    );
    let problem = problem.or((next.is_none() && !is_suspended(backup)).then_some(invalid));
    let (works, text) = if is_suspended(backup) {
        (
            reason::SUSPENDED,
            "the backup is suspended, so snapshots are taken only on request",
        )
    } else if status.snapshots.is_empty() {
        (
            reason::SCHEDULED,
            "there is no snapshot yet; the schedule takes one, or ichor backup now",
        )
    } else {
        (reason::SCHEDULED, "snapshots are taken on schedule")
    };
    let conditions = &mut status.conditions;
    conditions.retain(|it| it.type_ != STORE_IN_CLUSTER || is_inside);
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
        Some(it) => set(READY, false, it.reason, &it.message),
        None => set(READY, true, works, text),
    }
    match (
        stale_at.is_some_and(|at| at <= now),
        &status.last_successful_time,
    ) {
        (true, Some(last)) => set(
            STALE,
            true,
            STALE,
            &format!("the newest snapshot is from {:.0}", last.0),
        ),
        (true, None) => set(STALE, true, STALE, "the destination has no snapshot"),
        (false, _) => set(STALE, false, works, text),
    }
    if is_inside {
        let text = "the destination is in the cluster that it protects, and may be lost with it. Store the snapshots elsewhere, or copy them";
        set(STORE_IN_CLUSTER, true, STORE_IN_CLUSTER, text);
    }
    let Some(next) = next else {
        return Next::OnEvent;
    };
    let times = stale_at.filter(|at| *at > now).into_iter().chain([next]);
    let soonest = times.map(|at| elapsed(now, at)).min().unwrap_or(LISTING);
    Next::After(soonest.min(match problem {
        Some(problem) if problem.has_read_etcd => recheck * 10,
        Some(problem) if problem.reason != reason::RETENTION_FAILED => recheck,
        Some(_) | None => LISTING,
    }))
}

/// Returns the Events for a change of the status: a new snapshot, and each new problem.
pub fn notices(old: Option<&TalosEtcdBackupStatus>, new: &TalosEtcdBackupStatus) -> Vec<Notice> {
    let active = old
        .and_then(|it| it.active.as_ref())
        .filter(|_| new.active.is_none());
    let taken = active.filter(|active| new.snapshots.iter().any(|it| it.name == active.name));
    let taken = taken.map(|it| Notice {
        warning: false,
        reason: "SnapshotTaken".to_owned(),
        note: format!("stored {}", it.name),
    });
    let is_bad = |it: &&Condition| match it.type_.as_str() {
        READY => it.status != "True",
        SNAPSHOT_MISSING | STALE | STORE_IN_CLUSTER => it.status == "True",
        _ => false,
    };
    let is_new = |new: &&Condition| {
        !old.iter()
            .flat_map(|it| &it.conditions)
            .filter(is_bad)
            .filter(|it| it.type_ != SNAPSHOT_MISSING || it.message == new.message)
            .any(|it| it.reason == new.reason)
    };
    let problems = new.conditions.iter().filter(is_bad).filter(is_new);
    let problems = problems.map(|it| Notice {
        warning: true,
        reason: it.reason.clone(),
        note: it.message.clone(),
    });
    taken.into_iter().chain(problems).collect()
}
