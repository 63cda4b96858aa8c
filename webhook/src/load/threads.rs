//! Chooses the thread for a review, and limits how many run at once.
//!
//! Small bodies are handled on the thread that received them, because switching threads would take longer. Large
//! bodies, and kinds with slow rules, run on separate threads, so that they never delay handshakes and other reviews.
//! Only a few run at once, because each uses memory and a core. Waiting reviews use only the memory of their body. Slow
//! kinds have their own limit.

use crate::load::body::LARGE;
use std::panic::resume_unwind;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// Maximum size in bytes of a body that is handled on the current thread.
const SMALL: usize = 32 << 10;
/// Maximum number of concurrent reviews with bodies up to [`LARGE`].
const MEDIUM_AT_ONCE: usize = 4;
/// Maximum number of concurrent reviews with larger bodies.
const LARGE_AT_ONCE: usize = 2;
/// Maximum number of concurrent reviews of slow kinds. Each may use a core for a second, and some tens of MiB.
const SLOW_AT_ONCE: usize = 2;

/// The limits for reviews on separate threads.
pub(crate) struct ReviewThreads {
    medium: Arc<Semaphore>,
    large: Arc<Semaphore>,
    slow: Arc<Semaphore>,
}

impl Default for ReviewThreads {
    fn default() -> Self {
        let semaphore = |permits| Arc::new(Semaphore::new(permits));
        Self {
            medium: semaphore(MEDIUM_AT_ONCE),
            large: semaphore(LARGE_AT_ONCE),
            slow: semaphore(SLOW_AT_ONCE),
        }
    }
}

/// The limit for one class of reviews.
pub(crate) struct ThreadLimit<'a>(&'a Arc<Semaphore>);

impl ReviewThreads {
    /// The limit for a body of `bytes`; `None` if the review runs on the current thread.
    pub(crate) fn of(&self, bytes: usize, is_slow: bool) -> Option<ThreadLimit<'_>> {
        let limit = if is_slow {
            &self.slow
        } else if bytes > LARGE {
            &self.large
        } else if bytes > SMALL {
            &self.medium
        } else {
            return None;
        };
        Some(ThreadLimit(limit))
    }
}

impl ThreadLimit<'_> {
    /// Runs `work` on a separate thread after waiting for a permit. The permit is released when `work` is finished,
    /// even if the caller has stopped waiting.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let permit = Arc::clone(self.0).acquire_owned().await;
        run_blocking(move || {
            let done = work();
            drop(permit);
            done
        })
        .await
    }
}

/// Runs `work` on a separate thread.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    match spawn_blocking(work).await {
        Ok(done) => done,
        Err(failed) => match failed.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            // The process is shutting down.
            Err(_) => std::future::pending().await,
        },
    }
}
