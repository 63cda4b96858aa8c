//! Determines up to when a store is complete, from the signs that its watch works.

use std::time::{Duration, Instant};

/// Time that a store has to catch up after a sign. After an outage, the first event arrives before the others that were missed.
pub(super) const CATCH_UP: Duration = Duration::from_secs(1);

/// The signs that a watch works: its start after a list, and its events and bookmarks.
#[derive(Debug, Default)]
pub(super) struct Signs {
    /// Whether a list is complete and its watch has not begun yet.
    awaits_watch: bool,
    /// The last sign. Further signs within [`CATCH_UP`] are ignored.
    last: Option<Instant>,
    /// The sign before it.
    earlier: Option<Instant>,
}

impl Signs {
    /// Returns the signs after a list. The list is as old as its first page, and the watch begins with the changes since then.
    pub(super) fn listed() -> Self {
        Self {
            awaits_watch: true,
            ..Self::default()
        }
    }

    /// Notes the start of a watch. Only the first one after a list is a sign, because a proxy may accept watches and swallow their events.
    pub(super) fn watch_began(&mut self, now: Instant) {
        if std::mem::take(&mut self.awaits_watch) {
            self.add(now);
        }
    }

    /// Notes an event or a bookmark.
    pub(super) fn add(&mut self, now: Instant) {
        if self.last.is_none_or(|last| has_caught_up(last, now)) {
            self.earlier = self.last.replace(now);
        }
    }

    /// Returns the time up to which the store has all changes; `None` if changes are missing.
    pub(super) fn complete_until(&self, now: Instant) -> Option<Instant> {
        let last = self.last.filter(|last| has_caught_up(*last, now));
        last.or(self.earlier)
    }
}

fn has_caught_up(sign: Instant, now: Instant) -> bool {
    now.saturating_duration_since(sign) >= CATCH_UP
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_complete_up_to_a_sign_after_a_second() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        for (signs, now, want) in [
            (vec![], 5_000, None),
            (vec![0], 999, None),
            (vec![0], 1_000, Some(0)),
            // The first event after a silence.
            (vec![0, 60_000], 60_999, Some(0)),
            (vec![0, 60_000], 61_000, Some(60_000)),
            // Many events.
            (vec![0, 500, 1_000, 1_500], 1_600, Some(0)),
            (vec![0, 500, 1_000, 1_500, 2_000], 2_100, Some(1_000)),
        ] {
            let mut all = Signs::default();
            for sign in &signs {
                all.add(at(*sign));
            }
            let until = all.complete_until(at(now));
            assert_eq!(until, want.map(at), "{signs:?} at {now}");
        }
    }
}
