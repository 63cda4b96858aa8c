//! Evaluates maintenance windows, which decide when a rollout may disrupt its next machines.

use crate::common::time::cron::Schedule;
use crate::common::time::parse_duration;
use crate::talos::halt::Wait;
use ichor_crds::conditions::machine::OUTSIDE_WINDOW;
use ichor_crds::conditions::operation::NO_WINDOW;
use ichor_crds::{MaintenanceWindow, TalosCluster, TalosOperationSpec};
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

/// Returns the maintenance windows that apply to a rollout: the windows of its cluster, or none if
/// the operation sets `spec.ignoreMaintenanceWindows`.
pub fn applicable<'a>(
    cluster: &'a TalosCluster,
    spec: &TalosOperationSpec,
) -> &'a [MaintenanceWindow] {
    match spec.ignore_maintenance_windows {
        Some(true) => &[],
        Some(false) | None => &cluster.spec.maintenance_windows,
    }
}

/// Returns the wait of a rollout if the cluster has maintenance windows and none is open. An
/// invalid window never opens.
pub fn wait_if_closed(windows: &[MaintenanceWindow], now: Timestamp) -> Option<Wait> {
    if windows.is_empty() {
        return None;
    }
    match next_start(windows, now) {
        Some(start) if start.timestamp() <= now => None,
        Some(start) => {
            let text = format!("the next maintenance window opens on {}", in_words(&start));
            Some(Wait::new(OUTSIDE_WINDOW, text))
        }
        None => {
            let text = "no maintenance window ever opens; correct spec.maintenanceWindows of the TalosCluster";
            Some(Wait::new(OUTSIDE_WINDOW, text).because(NO_WINDOW))
        }
    }
}

/// Formats the start of a window, such as `Sat 2026-12-26 22:00 CET`.
pub(crate) fn in_words(start: &Zoned) -> String {
    start.strftime("%a %Y-%m-%d %H:%M %Z").to_string()
}

/// Describes when a window recurs, such as `Saturday 22:00 Europe/Berlin`. A window that is neither
/// daily nor weekly is shown with its cron schedule.
pub(crate) fn recurrence(window: &MaintenanceWindow) -> String {
    let is_number = |field: &str| field.parse::<u8>().is_ok();
    let is_day_name = |day: &str| day.len() == 3 && day.chars().all(char::is_alphabetic);
    // The fields of a cron schedule are: minute, hour, day of the month, month, day of the week.
    let format = match window.schedule.split_whitespace().collect::<Vec<_>>()[..] {
        [minute, hour, ..] if !(is_number(minute) && is_number(hour)) => None,
        [_, _, "*", "*", "*"] => Some("daily %H:%M"),
        [_, _, "*", "*", day] if is_number(day) || is_day_name(day) => Some("%A %H:%M"),
        _ => None,
    };
    let words = format.and_then(|format| {
        let first_start = occurrence_start(window, Timestamp::UNIX_EPOCH)?;
        Some(first_start.strftime(format).to_string())
    });
    let when = words.unwrap_or_else(|| format!("\"{}\"", window.schedule));
    format!("{when} {}", window.time_zone.as_deref().unwrap_or("UTC"))
}

/// Returns the start of the window that is open now. If none is open, returns the start of the next
/// window.
pub(crate) fn next_start(windows: &[MaintenanceWindow], now: Timestamp) -> Option<Zoned> {
    windows
        .iter()
        .filter_map(|window| occurrence_start(window, now))
        .min()
}

/// Returns the start of the first occurrence of a window that ends after `now`.
fn occurrence_start(window: &MaintenanceWindow, now: Timestamp) -> Option<Zoned> {
    let schedule = Schedule::parse(&window.schedule)?;
    let duration = parse_duration(&window.duration).ok()?;
    let zone = TimeZone::get(window.time_zone.as_deref().unwrap_or("UTC")).ok()?;
    let whole_second = Timestamp::from_second(now.as_second()).ok()?;
    // An occurrence that started less than `duration` ago is still open.
    let since = whole_second.checked_sub(duration).ok()?.to_zoned(zone);
    schedule.after(&since)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(schedule: &str, duration: &str, zone: Option<&str>) -> MaintenanceWindow {
        MaintenanceWindow {
            schedule: schedule.to_owned(),
            duration: duration.to_owned(),
            time_zone: zone.map(str::to_owned),
        }
    }

    #[test]
    fn a_rollout_waits_for_the_next_window() {
        let night = [window("0 22 * * sat", "4h30m", Some("Europe/Berlin"))];
        let two = [night[0].clone(), window("0 12 * * *", "1h", None)];
        // On this Sunday, the clocks of Berlin skip from 2:00 to 3:00.
        let skipped = [window("30 2 * * sun", "1h", Some("Europe/Berlin"))];
        let wrong = [window("0 22 * * sat", "4h", Some("Berlin"))];
        let sunday = [window("@weekly", "1d", None)];
        for (windows, now, want) in [
            (&[][..], "2026-12-26T20:59:59Z", None),
            (
                &night,
                "2026-12-26T20:59:59.9Z",
                Some("Sat 2026-12-26 22:00 CET"),
            ),
            (&night, "2026-12-26T21:00:00Z", None),
            (&night, "2026-12-27T01:29:59Z", None),
            (
                &night,
                "2026-12-27T01:30:00Z",
                Some("Sat 2027-01-02 22:00 CET"),
            ),
            (&night, "2026-07-04T20:00:00Z", None),
            (
                &two,
                "2026-12-27T01:30:00Z",
                Some("Sun 2026-12-27 12:00 UTC"),
            ),
            (&two, "2026-12-27T12:30:00Z", None),
            (&skipped, "2027-03-28T01:15:00Z", None),
            (&sunday, "2026-12-27T23:59:59Z", None),
            (
                &sunday,
                "2026-12-28T00:00:00Z",
                Some("Sun 2027-01-03 00:00 UTC"),
            ),
            (&wrong, "2026-12-26T22:30:00Z", Some("of the TalosCluster")),
        ] {
            let wait =
                wait_if_closed(windows, now.parse().expect("a time")).map(|wait| wait.message);
            let is_expected = match want {
                Some(end) => wait.as_ref().is_some_and(|text| text.ends_with(end)),
                None => wait.is_none(),
            };
            assert!(is_expected, "{now}: {wait:?}");
        }
    }
}
