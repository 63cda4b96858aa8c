//! Validates the schedule of snapshots: cron with a time zone.

use crate::review::field::FieldError;
use crate::rules::cron;
use ichor_core::common::time::cron::Schedule;
use ichor_crds::TalosEtcdBackup;

/// Snapshots at shorter intervals, in minutes, cause a warning.
const OFTEN: i64 = 5;

type Facts = crate::request::Facts<TalosEtcdBackup>;
type Snapshot = crate::request::Snapshot<TalosEtcdBackup>;

/// Requires a valid schedule that occurs at least once: the 30th of February never does.
pub(super) fn schedule(facts: &Facts) -> Vec<FieldError> {
    let old = facts.old().map(|old| &old.schedule);
    let text = facts.spec().map(|spec| &spec.schedule);
    let Some(text) = text.filter(|text| old != Some(*text)) else {
        return Vec::new();
    };
    cron::schedule_error("spec.schedule".to_owned(), text)
        .into_iter()
        .collect()
}

/// Warns about frequent snapshots: each reads all of etcd from a control plane.
pub(super) fn often(snapshot: &Snapshot) -> Option<String> {
    let text = &snapshot.facts.spec()?.schedule;
    // With a single minute, snapshots are at least an hour apart.
    if text.split_whitespace().next()?.parse::<u8>().is_ok() {
        return None;
    }
    let shortest = Schedule::parse(text)?.shortest_minutes();
    let shortest = shortest.filter(|minutes| *minutes < OFTEN)?;
    Some(format!(
        "spec.schedule {text:?} takes a snapshot every {shortest}m; each one reads all of etcd, and the next one waits for it"
    ))
}

pub(super) fn time_zone(facts: &Facts) -> Vec<FieldError> {
    let name = facts.spec().and_then(|spec| spec.time_zone.as_ref());
    cron::zone_error("spec.timeZone".to_owned(), name)
        .into_iter()
        .collect()
}
