//! Tracks the TalosMachines that discovery is registering. Their first status follows their creation, and a write of the machine reconciler
//! would conflict with it. This only saves requests: after a restart, either of them may write first.

use crate::runtime::clock;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Maximum time from the start of a registration until the store has the status.
const MAX_AGE: Duration = Duration::from_secs(10);

/// The start of each recent registration, by the name of its TalosMachine.
#[derive(Debug, Default)]
pub struct Registrations(Mutex<HashMap<String, Instant>>);

impl Registrations {
    /// Notes that discovery is about to create a TalosMachine.
    pub fn begin(&self, name: String) {
        let (mut all, now) = (self.lock(), clock::monotonic());
        all.retain(|_, begun| now.saturating_duration_since(*begun) < MAX_AGE);
        all.insert(name, now);
    }

    /// Notes that a registration has failed.
    pub fn cancel(&self, name: &str) {
        self.lock().remove(name);
    }

    /// Whether discovery has just written the first status of a TalosMachine, or is about to.
    pub fn is_recent(&self, name: &str) -> bool {
        let begun = self.lock().get(name).copied();
        begun.is_some_and(|begun| clock::monotonic().saturating_duration_since(begun) < MAX_AGE)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        // Nothing panics while the map is locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_registration_delays_the_reconciler_until_it_fails_or_expires() {
        let all = Registrations::default();
        all.begin("a".to_owned());
        all.begin("b".to_owned());
        all.cancel("b");
        assert_eq!(
            ["a", "b", "c"].map(|name| all.is_recent(name)),
            [true, false, false]
        );
        tokio::time::sleep(MAX_AGE).await;
        assert!(!all.is_recent("a"));
        all.begin("c".to_owned());
        assert_eq!(all.lock().len(), 1);
    }
}
