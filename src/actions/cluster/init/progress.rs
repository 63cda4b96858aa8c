//! Reports progress, and limits the time without any [every-wait-ends].

use super::InitError;
use crate::runtime::clock;
use std::time::{Duration, Instant};

/// Time between two attempts.
const POLL: Duration = Duration::from_secs(1);

/// Something to tell the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A step is done.
    Done(String),
    /// The work waits for this.
    Waiting(String),
}

/// Passes events on, each wait only once per step.
pub(in crate::actions) struct Progress<'a> {
    report: &'a mut dyn FnMut(Event),
    timeout: Duration,
    since: Instant,
    reported: Vec<String>,
}

impl<'a> Progress<'a> {
    pub fn new(report: &'a mut dyn FnMut(Event), timeout: Duration) -> Self {
        Self {
            report,
            timeout,
            since: clock::monotonic(),
            reported: Vec::new(),
        }
    }

    /// Reports a step. The time limit begins again.
    pub fn done(&mut self, text: impl Into<String>) {
        self.since = clock::monotonic();
        self.reported.clear();
        (self.report)(Event::Done(text.into()));
    }

    /// Waits before the next attempt. Fails if the last step was too long ago.
    pub async fn wait(&mut self, text: String) -> Result<(), InitError> {
        if clock::monotonic().duration_since(self.since) >= self.timeout {
            return Err(InitError::Late(text));
        }
        if !self.reported.contains(&text) {
            self.reported.push(text.clone());
            (self.report)(Event::Waiting(text));
        }
        tokio::time::sleep(POLL).await;
        Ok(())
    }
}
