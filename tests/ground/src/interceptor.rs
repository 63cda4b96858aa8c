//! Intercepts the requests of a controller to its API server. It records them, and can hold a chosen one before or after the API server
//! processes it [survive-every-crash-point].

use crate::proxy::{Gate, Seen, Verdict, When};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// A step to hold. It is found by its description, because writes of other reconcilers change its position from run to run.
#[derive(Clone, Debug)]
pub struct Breakpoint {
    /// Describes a step.
    pub describe: fn(&Seen) -> String,
    /// Description of the step.
    pub label: String,
    /// Number of steps with the same description that pass first.
    pub earlier: usize,
    /// Before or after the API server processes it.
    pub when: When,
}

/// Intercepts the requests of one process. Clones share their state.
#[derive(Clone, Debug)]
pub struct Interceptor {
    seen: Arc<Mutex<Record>>,
    state: Arc<watch::Sender<State>>,
}

#[derive(Debug, Default)]
struct Record {
    breakpoint: Option<Breakpoint>,
    before: Vec<String>,
    expired: usize,
    lag: Option<(&'static str, Duration)>,
    silent: bool,
    silenced: usize,
    watched: Vec<String>,
    unavailable: bool,
    requests: Vec<Seen>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// All requests pass.
    Open,
    /// The request at the breakpoint is held.
    Holding,
    /// Writes to Leases whose path contains this text are held.
    Stalled(&'static str),
}

impl Default for Interceptor {
    fn default() -> Self {
        Self {
            seen: Arc::default(),
            state: Arc::new(watch::Sender::new(State::Open)),
        }
    }
}

impl Interceptor {
    /// Forgets all recorded requests and sets or removes the breakpoint.
    pub fn set(&self, breakpoint: Option<Breakpoint>) {
        *self.record() = Record {
            breakpoint,
            ..Record::default()
        };
        self.state.send_replace(State::Open);
    }

    /// Returns descriptions of the recorded steps.
    pub fn steps(&self) -> Vec<String> {
        self.record().before.clone()
    }

    /// Returns all recorded writes, including those that are not steps.
    pub fn writes(&self) -> Vec<Seen> {
        self.record().requests.clone()
    }

    /// Waits until the request at the breakpoint is held.
    pub async fn wait_until_held(&self) {
        let mut state = self.state.subscribe();
        // The sender lives as long as `self`.
        state.wait_for(|state| *state == State::Holding).await.ok();
    }

    /// Releases all held requests.
    pub fn release(&self) {
        self.state.send_replace(State::Open);
    }

    /// Holds all writes to Leases until [`Interceptor::release`].
    pub fn stall_leases(&self) {
        self.state.send_replace(State::Stalled("/leases"));
    }

    /// Holds all writes to existing disruption locks until [`Interceptor::release`].
    pub fn stall_locks(&self) {
        self.state
            .send_replace(State::Stalled("/leases/ichor-disruption"));
    }

    /// Answers the next `count` watches with 410, as for an expired resource version.
    pub fn expire_watches(&self, count: usize) {
        self.record().expired = count;
    }

    /// Delays the events of new watches whose path contains `of`.
    pub fn lag_watches(&self, of: &'static str, lag: Duration) {
        self.record().lag = Some((of, lag));
    }

    /// Makes new watches send no events while their connections stay open, or ends this.
    pub fn silence_watches(&self, silent: bool) {
        self.record().silent = silent;
    }

    /// Returns the number of watches that send no events.
    pub fn silent_watches(&self) -> usize {
        self.record().silenced
    }

    /// Returns whether a watch whose path contains `of` was requested. It follows a complete list.
    pub fn watches(&self, of: &str) -> bool {
        self.record().watched.iter().any(|path| path.contains(of))
    }

    /// Answers all requests with 503, as if the API server was stopped, or ends this.
    pub fn make_unavailable(&self, unavailable: bool) {
        self.record().unavailable = unavailable;
    }

    /// Returns how many watches will still be answered with 410.
    pub fn watches_to_expire(&self) -> usize {
        self.record().expired
    }

    /// Returns the gate for a proxy.
    pub fn gate(&self) -> Gate {
        let interceptor = self.clone();
        Arc::new(move |seen| {
            let interceptor = interceptor.clone();
            Box::pin(async move { interceptor.pass(seen).await })
        })
    }

    async fn pass(&self, seen: Seen) -> Verdict {
        if seen.when == When::Before && self.record().unavailable {
            return Verdict::Answer(503);
        }
        if let Some(verdict) = self.of_watch(&seen) {
            return verdict;
        }
        if self.is_held(&seen) {
            self.state.send_replace(State::Holding);
            self.wait_open().await;
        } else if seen.when == When::Before && seen.method != "GET" {
            let mut state = self.state.subscribe();
            let passes = |state: &State| match state {
                State::Stalled(path) => !seen.path.contains(path),
                State::Open | State::Holding => true,
            };
            state.wait_for(passes).await.ok();
        }
        Verdict::Pass
    }

    fn of_watch(&self, seen: &Seen) -> Option<Verdict> {
        if seen.when == When::After || !seen.path.contains("watch=true") {
            return None;
        }
        let mut record = self.record();
        record.watched.push(seen.path.clone());
        if record.expired > 0 {
            record.expired -= 1;
            return Some(Verdict::Answer(410));
        }
        if record.silent {
            record.silenced += 1;
            return Some(Verdict::Withhold);
        }
        let lag = record.lag.filter(|(of, _)| seen.path.contains(of));
        lag.map(|(_, lag)| Verdict::Lag(lag))
    }

    async fn wait_open(&self) {
        let mut state = self.state.subscribe();
        state.wait_for(|state| *state == State::Open).await.ok();
    }

    fn is_held(&self, seen: &Seen) -> bool {
        let mut record = self.record();
        let is_write = !["GET", "HEAD"].contains(&seen.method.as_str()) && !seen.is_dry_run();
        if seen.when == When::Before && is_write {
            record.requests.push(seen.clone());
        }
        if !seen.is_step() {
            return false;
        }
        if seen.when == When::Before {
            record.before.push(seen.label());
        }
        let is_reached = |at: &mut Breakpoint| {
            if at.when != seen.when || (at.describe)(seen) != at.label {
                return false;
            }
            let is_next = at.earlier == 0;
            at.earlier = at.earlier.saturating_sub(1);
            is_next
        };
        record.breakpoint.take_if(is_reached).is_some()
    }

    fn record(&self) -> std::sync::MutexGuard<'_, Record> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
