//! Reports the progress of a long command, and fails a step that takes too long [every-wait-ends].

use super::InitError;
use crate::runtime::clock;
use std::time::{Duration, Instant};

/// Time between two attempts.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Something to tell the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A step is done.
    Done(String),
    /// The current step is waiting. The text says for what.
    Waiting(String),
}

/// Sends events to a callback, and enforces the time limit of each step.
pub(in crate::actions) struct Progress<'a> {
    report: &'a mut dyn FnMut(Event),
    timeout: Duration,
    /// When the current step began.
    step_started_at: Instant,
    /// The waits that were reported during the current step. Each is reported only once.
    reported_waits: Vec<String>,
}

impl<'a> Progress<'a> {
    pub fn new(report: &'a mut dyn FnMut(Event), timeout: Duration) -> Self {
        Self {
            report,
            timeout,
            step_started_at: clock::monotonic(),
            reported_waits: Vec::new(),
        }
    }

    /// Reports a completed step, and restarts the time limit for the next step.
    pub fn done(&mut self, text: impl Into<String>) {
        self.step_started_at = clock::monotonic();
        self.reported_waits.clear();
        (self.report)(Event::Done(text.into()));
    }

    /// Reports what the current step is waiting for, and sleeps until the next attempt. Fails if
    /// the step has exceeded its time limit.
    pub async fn wait(&mut self, text: String) -> Result<(), InitError> {
        if clock::monotonic().duration_since(self.step_started_at) >= self.timeout {
            return Err(InitError::TimedOut(text));
        }
        if !self.reported_waits.contains(&text) {
            self.reported_waits.push(text.clone());
            (self.report)(Event::Waiting(text));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}
