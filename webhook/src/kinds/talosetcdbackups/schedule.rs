//! Validates the schedule of snapshots: cron with a time zone.

use crate::field::FieldError;
use croner::Cron;
use ichor_crds::TalosEtcdBackup;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::str::FromStr;

/// Snapshots at shorter intervals, in minutes, cause a warning.
const OFTEN: i64 = 5;
/// Start of the year 4900. Schedules contain no year, and croner stops searching in the year 5000, so a schedule that
/// never occurs is detected in milliseconds.
const START: Timestamp = Timestamp::constant(92_461_910_400, 0);

type Facts = crate::request::Facts<TalosEtcdBackup>;
type Snapshot = crate::request::Snapshot<TalosEtcdBackup>;

/// Requires a valid schedule that occurs at least once: the 30th of February never does.
pub(super) fn schedule(facts: &Facts) -> Vec<FieldError> {
    let old = facts.old().map(|old| &old.schedule);
    let text = facts.spec().map(|spec| &spec.schedule);
    let Some(text) = text.filter(|text| old != Some(*text)) else {
        return Vec::new();
    };
    let why = match Cron::from_str(text) {
        _ if text.split_whitespace().count() != 5 => {
            "must have the five fields of cron (minute, hour, day of month, month, day of week), such as \"0 3 * * *\" for every day at 3:00"
        }
        Err(_) => {
            "is not a valid cron schedule (minute, hour, day of month, month, day of week), such as \"0 3 * * *\" for every day at 3:00"
        }
        Ok(cron) => match cron.find_next_occurrence(&START.to_zoned(TimeZone::UTC), false) {
            Ok(_) => return Vec::new(),
            Err(_) => "never occurs: no month has this day",
        },
    };
    vec![FieldError::invalid("spec.schedule", text, why)]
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
    let unknown = name.filter(|name| TimeZone::get(name).is_err());
    let error = unknown.map(|name| {
        let why = "must be an IANA time zone such as Europe/Berlin or Etc/UTC";
        FieldError::invalid("spec.timeZone", name, why)
    });
    error.into_iter().collect()
}
