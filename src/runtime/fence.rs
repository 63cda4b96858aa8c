//! The fence limits the time in which this process may act as the holder of a lease [fenced-by-lease].

use crate::runtime::clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// This process does not hold the lease, so it may not send anything as the holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the lease is not held by this process")]
pub(crate) struct LeaseLost;

/// The time until which the holder of a lease may act. Clones share it.
///
/// The deadline is calculated from the time *before* the renewal was sent, and is earlier than the expiry of the lease. So nothing is sent
/// while another process may already hold the lease.
#[derive(Clone, Debug)]
pub struct Fence {
    start: Instant,
    /// Nanoseconds after `start`; zero while the lease is not held.
    until: Arc<AtomicU64>,
    /// Seconds after `start`.
    interrupted: Arc<AtomicU64>,
}

impl Default for Fence {
    fn default() -> Self {
        Self::new()
    }
}

impl Fence {
    /// Creates a closed fence, which [`Fence::extend`] opens.
    pub fn new() -> Self {
        Self {
            start: clock::monotonic(),
            until: Arc::new(AtomicU64::new(0)),
            interrupted: Arc::default(),
        }
    }

    /// Extends the deadline after a renewal that was sent at `sent`: the holder may act for `lasts` from that time.
    pub fn extend(&self, sent: Instant, lasts: Duration) {
        let end = sent.saturating_duration_since(self.start) + lasts;
        let nanos = u64::try_from(end.as_nanos()).unwrap_or(u64::MAX);
        self.until.store(nanos, Ordering::SeqCst);
    }

    /// Closes the fence after the lease was lost or released.
    pub fn close(&self) {
        self.until.store(0, Ordering::SeqCst);
    }

    /// Notes that this process has not held the lease until now, or could not reach the API server.
    pub(crate) fn note_interruption(&self) {
        let age = clock::monotonic().saturating_duration_since(self.start);
        self.interrupted.store(age.as_secs(), Ordering::SeqCst);
    }

    /// Returns the time since the last interruption.
    pub(crate) fn steady_for(&self) -> Duration {
        let since = self.start + Duration::from_secs(self.interrupted.load(Ordering::SeqCst));
        clock::monotonic().saturating_duration_since(since)
    }

    /// Waits for the next renewal, at most until the deadline.
    pub(crate) async fn extended(&self) -> Result<(), LeaseLost> {
        let before = self.deadline()?;
        while self.deadline()? <= before {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Returns the deadline for a call that starts now.
    pub(crate) fn deadline(&self) -> Result<Instant, LeaseLost> {
        let until = self.start + Duration::from_nanos(self.until.load(Ordering::SeqCst));
        if clock::monotonic() < until {
            Ok(until)
        } else {
            Err(LeaseLost)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_is_closed_until_it_is_extended_and_after_its_deadline() {
        let fence = Fence::new();
        assert_eq!(fence.deadline(), Err(LeaseLost));
        let now = clock::monotonic();
        fence.extend(now, Duration::from_mins(1));
        assert_eq!(fence.clone().deadline(), Ok(now + Duration::from_mins(1)));
        fence.extend(now, Duration::ZERO);
        assert_eq!(fence.deadline(), Err(LeaseLost));
        fence.extend(now, Duration::from_mins(1));
        fence.close();
        assert_eq!(fence.deadline(), Err(LeaseLost));
    }
}
