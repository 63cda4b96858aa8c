//! Validates schedules: cron with a time zone.

use crate::field::FieldError;
use croner::Cron;
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// Start of the year 4900. Schedules contain no year, and croner stops searching in the year 5000, so a schedule that
/// never occurs is detected in milliseconds.
pub(crate) const START: Timestamp = Timestamp::constant(92_461_910_400, 0);

/// Requires a valid schedule that occurs at least once: the 30th of February never does.
pub(crate) fn schedule_error(path: String, text: &str) -> Option<FieldError> {
    let why = match text.parse::<Cron>() {
        _ if text.split_whitespace().count() != 5 => {
            "must have the five fields of cron (minute, hour, day of month, month, day of week), such as \"0 3 * * *\" for every day at 3:00"
        }
        Err(_) => {
            "is not a valid cron schedule (minute, hour, day of month, month, day of week), such as \"0 3 * * *\" for every day at 3:00"
        }
        Ok(cron) => match cron.find_next_occurrence(&START.to_zoned(TimeZone::UTC), false) {
            Ok(_) => return None,
            Err(_) => "never occurs: no month has this day",
        },
    };
    Some(FieldError::invalid(path, text, why))
}

/// Requires a known time zone.
pub(crate) fn zone_error(path: String, name: Option<&String>) -> Option<FieldError> {
    let name = name.filter(|name| TimeZone::get(name).is_err())?;
    let why = "must be an IANA time zone such as Europe/Berlin or Etc/UTC";
    Some(FieldError::invalid(path, name, why))
}
