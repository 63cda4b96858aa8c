//! Shares what was read from the API server among visits to machines that take place at the same time.

use crate::runtime::clock;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Maximum time between a read and its last use by another visit.
const MAX_AGE: Duration = Duration::from_secs(5);

/// Values by name. Each is dropped when the last visit that uses it ends, so that no secret stays in memory.
pub struct Shared<T>(Mutex<HashMap<String, Slot<T>>>);

/// The time of the last read, and its result. It is locked during a read, for which the other visits wait.
type Slot<T> = Arc<tokio::sync::Mutex<Option<(Instant, Weak<T>)>>>;

impl<T> Default for Shared<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Shared<T> {
    /// Returns the value that another visit uses, or reads it. Errors are not shared.
    pub async fn get<E>(
        &self,
        name: &str,
        read: impl Future<Output = Result<T, E>>,
    ) -> Result<Arc<T>, E> {
        let slot = self.slot(name);
        let mut last = slot.lock().await;
        let now = clock::monotonic();
        if let Some((read_at, value)) = last.as_ref()
            && now.saturating_duration_since(*read_at) < MAX_AGE
            && let Some(value) = value.upgrade()
        {
            return Ok(value);
        }
        let value = Arc::new(read.await?);
        *last = Some((now, Arc::downgrade(&value)));
        Ok(value)
    }

    fn slot(&self, name: &str) -> Slot<T> {
        // Nothing panics while the map is locked, so a poisoned map is still valid.
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(slots.entry(name.to_owned()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test(start_paused = true)]
    async fn concurrent_visits_share_a_read_for_some_seconds() {
        let (shared, reads) = (&Shared::default(), &AtomicUsize::new(0));
        let get = |result: Result<(), ()>| {
            let read = async move {
                tokio::time::sleep(Duration::from_millis(10)).await;
                reads.fetch_add(1, Ordering::Relaxed);
                result
            };
            shared.get("prod", read)
        };
        let number = || reads.load(Ordering::Relaxed);

        let (one, other) = tokio::join!(get(Ok(())), get(Ok(())));
        assert_eq!(number(), 1, "at the same time");
        get(Ok(())).await.expect("a value");
        assert_eq!(number(), 1, "another visit uses it");
        tokio::time::sleep(MAX_AGE).await;
        get(Err(())).await.expect_err("it was read again");
        let new = get(Ok(())).await;
        assert_eq!(number(), 3, "too old");
        drop((one, other, new));
        get(Ok(())).await.expect("a value");
        assert_eq!(number(), 4, "no visit uses it");
    }
}
