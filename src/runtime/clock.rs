//! The only module that reads the system clocks [one-clock]. All other code receives the time.

use k8s_openapi::jiff::Timestamp;
use std::time::{Duration, Instant};

/// The wall clock, for times that people read and for ages that include restarts.
#[allow(clippy::disallowed_methods)] // this is the clock module
pub fn now() -> Timestamp {
    Timestamp::now()
}

/// The monotonic clock, for leases and deadlines, because it cannot be set. Tests may pause it together with the timers of tokio.
#[allow(clippy::disallowed_methods)] // this is the clock module
pub fn monotonic() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Returns the time since `since`; zero if that is in the future, because a clock was set.
pub(crate) fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(since.duration_until(now)).unwrap_or(Duration::ZERO)
}
