//! Runs the workers of a reconciler, which take names from its queue. A panic in a worker ends the process [dead-task-ends-process]. After
//! an error, the object is retried with a growing backoff.

use super::{Next, Reconciler, Stored, is_conflict};
use crate::runtime::clock;
use crate::runtime::metrics::Metrics;
use crate::runtime::queue::Queue;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Backoff after the first error. It doubles with each retry that fails.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// Maximum backoff.
const MAX_BACKOFF: Duration = Duration::from_mins(5);
/// Number of consecutive failures up to which a conflict is expected. Their backoffs give a stale store 15 seconds to catch up.
const EXPECTED_CONFLICTS: u32 = 5;
/// Interval at which every object is reconciled without an event [rare-full-resync].
pub(super) const RESYNC: Duration = Duration::from_hours(10);

/// The workers of one reconciler.
pub(super) struct Workers<K> {
    /// Name of the controller, for logs and metrics.
    pub(super) name: &'static str,
    pub(super) number: u16,
    pub(super) queue: Arc<Queue<String>>,
    pub(super) deletions: Arc<Deletions<K>>,
    pub(super) metrics: Metrics,
    pub(super) on_error: OnError,
}

/// Gets the name of an object whose reconcile has failed, and the error.
type OnError = Box<dyn Fn(&str, &anyhow::Error) + Send + Sync>;

/// Deleted objects by name that the reconciler does not know of yet. Their names are also in its queue, so that no worker reconciles an
/// object while another one processes its deletion.
pub(super) struct Deletions<K>(Mutex<HashMap<String, Vec<Stored<K>>>>);

impl<K> Default for Deletions<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K> Deletions<K> {
    pub(super) fn add(&self, name: String, object: Stored<K>) {
        self.lock().entry(name).or_default().push(object);
    }

    fn take(&self, name: &str) -> Vec<Stored<K>> {
        self.lock().remove(name).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Vec<Stored<K>>>> {
        // Nothing panics while the objects are locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the workers until `stop`. Reconciles that are running then are completed.
///
/// # Errors
/// If a worker panicked.
pub(super) async fn run<R: Reconciler>(
    workers: Workers<R::Kind>,
    reconciler: Arc<R>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let metrics = &workers.metrics;
    metrics.workers(workers.name, workers.number);
    metrics.queue(workers.name, Arc::clone(&workers.queue));
    let failures = Arc::new(Failures::default());
    let workers = Arc::new(workers);
    let mut tasks = JoinSet::new();
    for _ in 0..workers.number {
        let (workers, reconciler) = (Arc::clone(&workers), Arc::clone(&reconciler));
        let (failures, stop) = (Arc::clone(&failures), stop.clone());
        tasks.spawn(async move {
            loop {
                let (name, waited) = tokio::select! {
                    () = stop.cancelled() => return,
                    taken = workers.queue.take() => taken,
                };
                workers.metrics.begin(workers.name, waited);
                // On the heap, because there are many workers and most of them wait.
                let work = Box::pin(async {
                    for object in workers.deletions.take(&name) {
                        reconciler.deleted(&object).await;
                    }
                    reconciler.reconcile(&name).await
                });
                let again = reconcile_once(&workers, &failures, &name, work).await;
                workers.queue.done(name, again);
            }
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended.map_err(|error| anyhow::anyhow!("a worker of {} ended: {error}", workers.name))?;
    }
    Ok(())
}

/// Runs one reconcile. Returns the time until the next one, if one is due.
async fn reconcile_once<K>(
    workers: &Workers<K>,
    failures: &Failures,
    name: &str,
    work: impl Future<Output = anyhow::Result<Next>>,
) -> Option<Duration> {
    let begun = clock::monotonic();
    let outcome = work.await;
    let took = clock::monotonic().saturating_duration_since(begun);
    if outcome.is_ok() {
        failures.clear(name);
    }
    let (result, again) = match outcome {
        Ok(Next::OnEvent) => ("success", None),
        Ok(Next::After(pause)) => ("requeue_after", Some(pause)),
        Err(error) => {
            let count = failures.add(name, clock::monotonic());
            let pause = jittered(backoff(count));
            if count <= EXPECTED_CONFLICTS && is_conflict(error.as_ref()) {
                tracing::debug!(controller = workers.name, object = name, error = %format!("{error:#}"), retry_ms = pause.as_millis(), "a reconcile read a stale object");
                ("requeue", Some(pause))
            } else {
                tracing::warn!(controller = workers.name, object = name, error = %format!("{error:#}"), retry_ms = pause.as_millis(), "a reconcile failed");
                (workers.on_error)(name, &error);
                ("error", Some(pause))
            }
        }
    };
    workers.metrics.end(workers.name, result, took);
    again
}

/// The consecutive failures of each object.
#[derive(Debug, Default)]
struct Failures(Mutex<HashMap<String, Streak>>);

#[derive(Debug)]
struct Streak {
    count: u32,
    /// The end of the backoff after the last failure that counted.
    retry_at: Instant,
}

impl Failures {
    fn clear(&self, key: &str) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(key);
    }

    /// Counts a failure, and returns the new number. An attempt that an event causes during the backoff does not count. Otherwise, ten
    /// events during an outage of seconds would leave the object alone for minutes.
    fn add(&self, key: &str, now: Instant) -> u32 {
        let mut failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let streak = failures.entry(key.to_owned()).or_insert(Streak {
            count: 0,
            retry_at: now,
        });
        if now >= streak.retry_at {
            streak.count = streak.count.saturating_add(1);
            streak.retry_at = now + backoff(streak.count);
        }
        streak.count
    }
}

/// Returns the pause after this many consecutive failures.
fn backoff(failures: u32) -> Duration {
    MIN_BACKOFF
        .saturating_mul(2_u32.saturating_pow(failures - 1))
        .min(MAX_BACKOFF)
}

/// Adds up to 10 %, so that objects that failed together are not retried together.
pub(super) fn jittered(pause: Duration) -> Duration {
    pause + pause.mul_f64(rand::random_range(0.0..0.1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::TalosCluster;

    #[test]
    fn the_backoff_grows_for_each_object_and_a_success_resets_it() {
        let failures = Failures::default();
        let mut now = clock::monotonic();
        let mut fail = |key| {
            now += MAX_BACKOFF;
            backoff(failures.add(key, now))
        };
        assert_eq!(fail("a"), MIN_BACKOFF);
        assert_eq!(fail("a"), MIN_BACKOFF * 2);
        assert_eq!(fail("b"), MIN_BACKOFF);
        failures.clear("a");
        assert_eq!(fail("a"), MIN_BACKOFF);
        for _ in 0..40 {
            assert!(fail("a") <= MAX_BACKOFF);
        }
    }

    #[test]
    fn events_do_not_make_the_backoff_longer_than_the_outage() {
        let failures = Failures::default();
        let began = clock::monotonic();
        let mut pause = Duration::ZERO;
        for tenths in 0..100 {
            let outage = Duration::from_millis(100) * tenths;
            pause = backoff(failures.add("a", began + outage));
            assert!(pause <= outage + MIN_BACKOFF, "{pause:?} after {outage:?}");
        }
        assert_eq!(pause, Duration::from_secs(8));
    }

    fn workers() -> Workers<TalosCluster> {
        Workers {
            name: "test",
            number: 2,
            queue: Arc::new(Queue::default()),
            deletions: Arc::default(),
            on_error: Box::new(|_, _| {}),
            metrics: Metrics::register(&mut prometheus_client::registry::Registry::default()),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_conflict_has_a_backoff_and_is_an_error_only_if_it_persists() {
        for (code, reason, times, errors) in [
            (409, "Conflict", 5, 0),
            (409, "Conflict", 7, 2),
            (409, "AlreadyExists", 1, 1),
            (403, "Forbidden", 1, 1),
        ] {
            let mut registry = prometheus_client::registry::Registry::default();
            let workers = Workers {
                metrics: Metrics::register(&mut registry),
                ..workers()
            };
            workers.metrics.controller("test");
            let failures = Failures::default();
            for count in 1..=times {
                let status = kube::core::Status::failure("", reason).with_code(code);
                let error = anyhow::Error::new(kube::Error::Api(status.boxed())).context("a write");
                let pause = reconcile_once(&workers, &failures, "a", async { Err(error) }).await;
                assert!(pause >= Some(backoff(count)), "{reason} {count}: {pause:?}");
                tokio::time::advance(backoff(count)).await;
            }
            let text = crate::runtime::metrics::text(&registry).expect("metrics");
            let line = format!("reconcile_errors_total{{controller=\"test\"}} {errors}\n");
            assert!(text.contains(&line), "{times} times {reason}: {text}");
        }
    }

    struct Panics;

    impl Reconciler for Panics {
        type Kind = TalosCluster;

        async fn reconcile(&self, _name: &str) -> anyhow::Result<Next> {
            assert!(std::hint::black_box(false), "on purpose");
            Ok(Next::OnEvent)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_in_a_reconcile_ends_the_workers() {
        let workers = workers();
        workers.queue.add("a".to_owned());
        let work = run(workers, Arc::new(Panics), CancellationToken::new());
        let ended = tokio::time::timeout(Duration::from_secs(5), work).await;
        assert!(ended.expect("in time").is_err());
    }

    /// Each reconcile takes a second.
    #[derive(Default)]
    struct Slow(Mutex<Vec<&'static str>>);

    impl Slow {
        fn note(&self, step: &'static str) {
            self.0.lock().expect("no panic").push(step);
        }
    }

    impl Reconciler for Slow {
        type Kind = TalosCluster;

        async fn reconcile(&self, _name: &str) -> anyhow::Result<Next> {
            self.note("begin");
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.note("end");
            Ok(Next::OnEvent)
        }

        async fn deleted(&self, _object: &TalosCluster) {
            self.note("deleted");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_deletion_is_processed_after_the_running_reconcile() {
        let (workers, reconciler) = (workers(), Arc::new(Slow::default()));
        let (queue, deletions) = (Arc::clone(&workers.queue), Arc::clone(&workers.deletions));
        let work = tokio::spawn(run(
            workers,
            Arc::clone(&reconciler),
            CancellationToken::new(),
        ));
        queue.add("a".to_owned());
        tokio::time::sleep(Duration::from_millis(500)).await;
        let object = serde_json::json!({"metadata": {"name": "a"}});
        let object = ichor_core::Parsed::read(&object).expect("an object");
        deletions.add("a".to_owned(), Arc::new(object));
        queue.add("a".to_owned());
        tokio::time::sleep(Duration::from_secs(5)).await;
        let steps = reconciler.0.lock().expect("no panic").join(" ");
        assert_eq!(steps, "begin end deleted begin end");
        work.abort();
    }
}
