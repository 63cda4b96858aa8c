//! A work queue for controllers. A key is in the queue only once, however often it is added. Only one worker at a time processes a key. If
//! a key is added while it is processed, it is processed again.

use crate::runtime::clock;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// A key that is due again after this time or later joins a batch.
const LONG_DELAY: Duration = Duration::from_mins(1);
/// The time between two batches. Keys that are processed together share reads from the API server.
const BATCH_INTERVAL: Duration = Duration::from_millis(150);

/// The queue. Share it by reference or in an `Arc`.
#[derive(Debug)]
pub struct Queue<K> {
    state: Mutex<State<K>>,
    changed: Notify,
    /// Held by the one worker that waits for the next key. Otherwise each key would wake all workers.
    first_in_line: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State<K> {
    /// The time at which each waiting key is due.
    due: HashMap<K, Instant>,
    order: BTreeSet<(Instant, K)>,
    busy: HashSet<K>,
    /// Keys that were added while they are processed, with the time at which they are due again.
    again: HashMap<K, Instant>,
    /// Number of keys that were added while they were not waiting.
    added: u64,
    /// The time at which the last batch is due.
    batch: Option<Instant>,
}

impl<K: Clone + Eq + Hash + Ord> Default for Queue<K> {
    fn default() -> Self {
        Self {
            state: Mutex::new(State {
                due: HashMap::new(),
                order: BTreeSet::new(),
                busy: HashSet::new(),
                again: HashMap::new(),
                added: 0,
                batch: None,
            }),
            changed: Notify::new(),
            first_in_line: tokio::sync::Mutex::default(),
        }
    }
}

impl<K: Clone + Eq + Hash + Ord> Queue<K> {
    /// Adds a key that is due now.
    pub fn add(&self, key: K) {
        self.add_after(key, Duration::ZERO);
    }

    /// Adds a key that is due after `delay`. If a key is added several times, the earliest time is used.
    pub fn add_after(&self, key: K, delay: Duration) {
        let at = clock::monotonic() + delay;
        let mut state = self.lock();
        if state.busy.contains(&key) {
            let again = state.again.entry(key).or_insert(at);
            *again = (*again).min(at);
            return;
        }
        state.schedule(key, at);
        drop(state);
        self.changed.notify_one();
    }

    /// Waits for the next due key. The key is busy until [`Queue::done`] is called for it. Returns the key, and for how long it has been
    /// due.
    pub async fn take(&self) -> (K, Duration) {
        let _first = self.first_in_line.lock().await;
        loop {
            let changed = self.changed.notified();
            let next = {
                let mut state = self.lock();
                match state.pop(clock::monotonic()) {
                    Next::Due(key, waited) => return (key, waited),
                    Next::At(at) => Some(at),
                    Next::Nothing => None,
                }
            };
            match next {
                Some(at) => {
                    tokio::select! {
                        () = tokio::time::sleep_until(at.into()) => {}
                        () = changed => {}
                    }
                }
                None => changed.await,
            }
        }
    }

    /// Marks a key as processed. It is due again after `requeue`, or when it was added meanwhile.
    pub fn done(&self, key: K, requeue: Option<Duration>) {
        let mut state = self.lock();
        let requeue = requeue.map(|delay| state.due_after(delay));
        state.busy.remove(&key);
        let again = state.again.remove(&key);
        let at = match (again, requeue) {
            (Some(again), Some(requeue)) => Some(again.min(requeue)),
            (again, requeue) => again.or(requeue),
        };
        if let Some(at) = at {
            state.schedule(key, at);
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Returns the number of waiting keys, due or not.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.lock().due.len()
    }

    /// Returns the number of due keys that no worker has taken yet.
    pub fn due(&self) -> usize {
        let now = clock::monotonic();
        let state = self.lock();
        state.order.iter().take_while(|(at, _)| *at <= now).count()
    }

    /// Returns how many keys were added while they were not waiting.
    pub fn added(&self) -> u64 {
        self.lock().added
    }

    /// Whether no key waits.
    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lock(&self) -> MutexGuard<'_, State<K>> {
        // Nothing panics while the state is locked, so a poisoned state is still valid.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

enum Next<K> {
    Due(K, Duration),
    At(Instant),
    Nothing,
}

impl<K: Clone + Eq + Hash + Ord> State<K> {
    /// Returns the time after `delay`, or that of a batch that is due shortly after it.
    fn due_after(&mut self, delay: Duration) -> Instant {
        let at = clock::monotonic() + delay;
        if delay < LONG_DELAY {
            return at;
        }
        let latest = at + BATCH_INTERVAL;
        self.batch.take_if(|batch| !(at..=latest).contains(batch));
        *self.batch.get_or_insert(latest)
    }

    fn schedule(&mut self, key: K, at: Instant) {
        if let Some(known) = self.due.get(&key) {
            if *known <= at {
                return;
            }
            self.order.remove(&(*known, key.clone()));
        } else {
            self.added = self.added.saturating_add(1);
        }
        self.order.insert((at, key.clone()));
        self.due.insert(key, at);
    }

    fn pop(&mut self, now: Instant) -> Next<K> {
        match self.order.first() {
            None => Next::Nothing,
            Some((at, _)) if *at > now => Next::At(*at),
            Some(_) => match self.order.pop_first() {
                Some((at, key)) => {
                    self.due.remove(&key);
                    self.busy.insert(key.clone());
                    Next::Due(key, now.saturating_duration_since(at))
                }
                None => Next::Nothing,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn keys_with_a_long_delay_are_due_in_batches() {
        for (delay, together) in [(LONG_DELAY, 2), (LONG_DELAY / 2, 1)] {
            let queue = Queue::default();
            for key in 0..3 {
                queue.done(key, Some(delay));
                tokio::time::sleep(BATCH_INTERVAL * 2 / 3).await;
            }
            queue.take().await;
            assert_eq!(1 + queue.due(), together, "{delay:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_is_queued_once_with_the_earliest_time() {
        let queue = Queue::default();
        queue.add_after("a", Duration::from_hours(1));
        queue.add("a");
        queue.add("b");
        assert_eq!((queue.len(), queue.due(), queue.added()), (2, 2, 2));
        queue.add_after("c", Duration::from_hours(1));
        assert_eq!((queue.len(), queue.due(), queue.added()), (3, 2, 3));
        let mut taken = [queue.take().await.0, queue.take().await.0];
        taken.sort_unstable();
        assert_eq!(taken, ["a", "b"]);
        assert_eq!((queue.len(), queue.due()), (1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_key_is_not_taken_twice_and_is_queued_again_if_it_was_added() {
        let queue = Arc::new(Queue::default());
        queue.add("a");
        assert_eq!(queue.take().await.0, "a");
        queue.add("a");
        assert!(queue.is_empty(), "busy keys do not wait");
        let other = tokio::spawn({
            let queue = Arc::clone(&queue);
            async move { queue.take().await.0 }
        });
        tokio::task::yield_now().await;
        assert!(!other.is_finished());
        queue.done("a", Some(Duration::from_hours(1)));
        let taken = tokio::time::timeout(Duration::from_secs(5), other).await;
        assert_eq!(taken.expect("in time").expect("no panic"), "a");
    }
}
