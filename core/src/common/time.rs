//! Calculates with wall-clock times, and parses and formats durations.

pub mod cron;

use jiff::fmt::friendly::{Spacing, SpanPrinter};
use jiff::{Span, SpanRelativeTo, Timestamp, Unit};
use std::time::Duration;

/// Maximum duration: ten years. Longer ones are mistakes, and would overflow later calculations.
const DURATION_MAX: Duration = Duration::from_hours(10 * 366 * 24);

/// Truncates a time to whole seconds, as the API server does. A status that has such a time is
/// therefore unchanged when it is read back.
pub(crate) fn truncate_to_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

/// Parses a duration in a spec or a flag. A day has 24 hours. Empty and negative durations, and
/// those of more than ten years, are rejected.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid = || format!("{text:?} is not a duration such as 15s, 1m30s or 90d");
    let span: Span = text.trim().parse().map_err(|_| invalid())?;
    let seconds = span
        .total((Unit::Second, SpanRelativeTo::days_are_24_hours()))
        .map_err(|_| invalid())?;
    let duration = Duration::try_from_secs_f64(seconds).map_err(|_| invalid())?;
    if duration > DURATION_MAX {
        return Err(format!("{text:?} is longer than ten years"));
    }
    Ok(duration)
}

/// Formats the whole seconds of a duration for a spec, such as `1h30m`.
pub fn format_duration(duration: Duration) -> String {
    let whole_seconds = Duration::from_secs(duration.as_secs());
    SpanPrinter::new()
        .spacing(Spacing::None)
        .unsigned_duration_to_string(&whole_seconds)
}

/// Returns the time between `since` and `now`, or zero if a clock change has put `since` after
/// `now`.
pub fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(since.duration_until(now)).unwrap_or(Duration::ZERO)
}

/// Returns a duration as text, such as `10 seconds` or `1 minute`.
pub fn in_words(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (number, unit) = match seconds {
        0..60 => (seconds, "second"),
        _ => (seconds.div_ceil(60), "minute"),
    };
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {unit}{plural}")
}
