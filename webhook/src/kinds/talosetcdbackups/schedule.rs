//! Validates the schedule of snapshots: cron with a time zone.

use crate::cron::{self, START};
use crate::field::FieldError;
use croner::Cron;
use ichor_crds::TalosEtcdBackup;
use jiff::tz::TimeZone;
use std::str::FromStr;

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
    let shortest = shortest_minutes(text).filter(|minutes| *minutes < OFTEN)?;
    Some(format!(
        "spec.schedule {text:?} takes a snapshot every {shortest}m; each one reads all of etcd, and the next one waits for it"
    ))
}

/// The shortest interval between two snapshots in a week. The first 300 snapshots are enough, because a day has fewer
/// if they are not too frequent.
fn shortest_minutes(text: &str) -> Option<i64> {
    let cron = Cron::from_str(text).ok()?;
    let week = START.as_second() + 7 * 24 * 3600;
    let times = cron.iter_after(START.to_zoned(TimeZone::UTC));
    let times: Vec<i64> = times
        .map(|time| time.timestamp().as_second())
        .take_while(|time| *time < week)
        .take(300)
        .collect();
    let pairs = times.iter().zip(times.iter().skip(1));
    pairs.map(|(one, next)| (next - one) / 60).min()
}

pub(super) fn time_zone(facts: &Facts) -> Vec<FieldError> {
    let name = facts.spec().and_then(|spec| spec.time_zone.as_ref());
    cron::zone_error("spec.timeZone".to_owned(), name)
        .into_iter()
        .collect()
}
