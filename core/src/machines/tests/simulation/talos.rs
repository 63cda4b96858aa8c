//! The controller of Talos that makes the spec of the kubelet, on one machine of the simulation.

use crate::machines::tests::now;
use crate::talos::controllers::{self, Event, Failed};
use std::time::Duration;

/// Talos pauses for 30 to 90 seconds, once a controller has failed for a while.
const PAUSES: [u64; 4] = [2, 90, 30, 70];

#[derive(Default)]
pub struct KubeletController {
    log: Vec<Event>,
    configured_at: Duration,
    /// The end of its pause after a failure.
    next_start: Option<Duration>,
}

impl KubeletController {
    /// It sees a new configuration only if it runs.
    pub fn configure(&mut self, at: Duration, is_usable: bool) {
        self.configured_at = at;
        if self.next_start.is_none() && !is_usable {
            self.fail(at);
        }
    }

    /// Makes the starts that are due.
    pub(crate) fn run_until(&mut self, end: Duration, is_usable: bool) {
        while let Some(start) = self.next_start.take_if(|start| *start < end) {
            self.write(start, false);
            if !is_usable {
                self.fail(start);
            }
        }
    }

    pub fn failed(&self) -> Vec<Failed> {
        controllers::failed(&self.log, now() + self.configured_at)
    }

    fn fail(&mut self, at: Duration) {
        let pause = PAUSES[self.log.len() / 2 % PAUSES.len()];
        self.write(at, true);
        self.next_start = Some(at + Duration::from_secs(pause));
    }

    fn write(&mut self, at: Duration, is_failure: bool) {
        self.log.push(Event {
            controller: "k8s.KubeletSpecController",
            at: now() + at,
            is_failure,
        });
    }
}
