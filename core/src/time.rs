//! Calculates with times of the wall clock.

use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Returns the time between `since` and `now`; zero if `since` is later, because a clock was set.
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
