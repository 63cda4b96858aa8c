//! Measures for how long this process has known a time in a status. With the clock alone, a replica whose clock is ahead of the one that
//! wrote the time would report a reset that was just sent as not observed [at-most-once], or send the next one too early [three-tries].

use crate::runtime::clock;
use k8s_openapi::jiff::Timestamp;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// For each UID of an object: the time in its status, and when this process first saw that time.
#[derive(Debug, Default)]
pub struct FirstSeen(Mutex<HashMap<String, (Option<Timestamp>, Instant)>>);

impl FirstSeen {
    /// Returns for how long this process has known the time `recorded_at` in the status of an object.
    pub fn age(&self, uid: &str, recorded_at: Option<Timestamp>) -> Duration {
        let now = clock::monotonic();
        let mut seen = self.lock();
        let (of, since) = seen.entry(uid.to_owned()).or_insert((recorded_at, now));
        if *of != recorded_at {
            (*of, *since) = (recorded_at, now);
        }
        now.saturating_duration_since(*since)
    }

    /// Forgets an object that has ended or was deleted.
    pub fn forget(&self, uid: &str) {
        self.lock().remove(uid);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (Option<Timestamp>, Instant)>> {
        // Nothing panics while the map is locked, so a poisoned map is still valid.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_has_its_own_age() {
        let first_seen = FirstSeen::default();
        let (one, two) = (Some(Timestamp::UNIX_EPOCH), Some(Timestamp::MAX));
        assert_eq!(first_seen.age("a", one), Duration::ZERO);
        while first_seen.age("a", one).is_zero() {}
        assert_eq!(first_seen.age("a", two), Duration::ZERO, "recorded anew");
        assert_eq!(first_seen.age("b", one), Duration::ZERO);
        while first_seen.age("a", two).is_zero() {}
        first_seen.forget("a");
        assert_eq!(first_seen.age("a", two), Duration::ZERO);
        assert_eq!(first_seen.lock().len(), 2);
    }
}
