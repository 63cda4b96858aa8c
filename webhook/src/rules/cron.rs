//! Validates cron schedules and their time zones.

use crate::review::field::FieldError;
use ichor_core::common::time::cron::Schedule;
use jiff::tz::TimeZone;

/// Requires a valid schedule that occurs at least once: the 30th of February never does.
pub(crate) fn schedule_error(path: String, text: &str) -> Option<FieldError> {
    let why = Schedule::check(text).err()?;
    Some(FieldError::invalid(path, text, why))
}

/// Requires a known time zone.
pub(crate) fn zone_error(path: String, name: Option<&String>) -> Option<FieldError> {
    let name = name.filter(|name| TimeZone::get(name).is_err())?;
    let why = "must be an IANA time zone such as Europe/Berlin or Etc/UTC";
    Some(FieldError::invalid(path, name, why))
}
