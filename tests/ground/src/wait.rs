//! Waits for conditions, so that tests need no fixed delays.

use anyhow::{Context as _, Result, bail};
use std::future::Future;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Default time limit. It is long, because only a failed test reaches it.
pub const TIMEOUT: Duration = Duration::from_mins(4);

/// Range of the time between two checks.
const SHORTEST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(1);

static CHOSEN_TIMEOUT: OnceLock<Duration> = OnceLock::new();

/// Sets the time limit of [`eventually`] for this process. Only the first call has an effect.
pub fn set_timeout(timeout: Duration) {
    CHOSEN_TIMEOUT.get_or_init(|| timeout);
}

/// Calls `check` until it returns `Some`. After [`TIMEOUT`], or the limit of [`set_timeout`], fails with `what`.
pub async fn eventually<T, F, Fut>(what: &str, check: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<Option<T>>>,
{
    let timeout = CHOSEN_TIMEOUT.get().copied().unwrap_or(TIMEOUT);
    within(timeout, what, check).await
}

/// Calls `check` until it returns `Some`. After `timeout`, fails with `what` and the last error.
pub async fn within<T, F, Fut>(timeout: Duration, what: &str, mut check: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<Option<T>>>,
{
    let start = Instant::now();
    let mut last = None;
    while start.elapsed() < timeout {
        let began = Instant::now();
        match check().await {
            Ok(Some(answer)) => return Ok(answer),
            Ok(None) => last = None,
            Err(error) => last = Some(error),
        }
        // After a long wait, checks become rarer, because they need processor time that other tests need as well. So does a slow check,
        // such as a run of kubectl, or any check on a busy machine.
        let pause = (start.elapsed() / 3).max(began.elapsed() * 3);
        tokio::time::sleep(pause.clamp(SHORTEST, LONGEST)).await;
    }
    match last {
        Some(error) => Err(error.context(format!("waited {timeout:?} for: {what}"))),
        None => bail!("waited {timeout:?} for: {what}"),
    }
}

/// Waits for a condition that may be true only for a short time, such as a stage of a simulated node. Checks it every 2 ms, and fails after
/// [`TIMEOUT`].
pub async fn promptly(what: &str, is_so: impl Fn() -> bool) -> Result<()> {
    let seen = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let ended = tokio::time::timeout(TIMEOUT, seen).await;
    ended.with_context(|| format!("waited {TIMEOUT:?} for: {what}"))
}
