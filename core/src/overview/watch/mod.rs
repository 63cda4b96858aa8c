//! Decides when `ichor status --watch` ends.
//!
//! No object records that all work is done. So the command reads the objects regularly, turns each
//! reading into a [`Progress`], and lets a [`Watch`] compare it with the earlier readings.

mod pending;
mod progress;
#[cfg(test)]
mod tests;

pub use pending::Pending;
pub use progress::{Entry, Pace, Progress, Subject};

use crate::common::time::elapsed;
use k8s_openapi::jiff::Timestamp;
use progress::{Controller, Fault, Work};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time without work after which a watch ends. It exceeds the default quiet time of a commit,
/// because a deleted patch leaves no generation to wait for. During a longer quiet time, the
/// machines report `ChangePending`.
const REST_TIME: Duration = Duration::from_secs(20);
/// Time after which queued work counts as held by an obstacle. It covers two retries of the
/// controller, in which work that the obstacle does not hold would begin.
const HELD_TIME: Duration = Duration::from_mins(1);
/// Time that the change of a broken machine gets to be sent. It covers the longest wait of a
/// correction, which is the trial of a control plane.
const SEND_TIME: Duration = Duration::from_mins(5);
/// Time that patches and other machines get to report a failure, so that the status is complete.
const REPORT_TIME: Duration = Duration::from_secs(3);
/// Time for which any other new fault must last. A change may restart the services of a machine.
const FAULT_TIME: Duration = Duration::from_secs(90);
/// Time that the controller gets to return. Kubernetes delays the restart of a failed Pod by up to
/// five minutes.
const RETURN_TIME: Duration = Duration::from_mins(7);

/// Why a watch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Nothing is in progress any more.
    AtRest,
    /// A change or an operation has failed since the watch began.
    Failure,
    /// Another fault has begun since the watch began, and has lasted.
    LastingFault,
    /// The controller does not run, so no work continues.
    ControllerStopped,
}

/// What a watch remembers of its earlier readings.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The faults that every reading has had. They do not end the watch, because the work in
    /// progress may be their repair.
    old_faults: BTreeSet<Fault>,
    /// The other current faults, each with the time of the first reading that had it.
    new_faults: BTreeMap<Fault, Timestamp>,
    /// The first reading since work was last in progress.
    idle_since: Option<Timestamp>,
    /// The first reading since the controller last ran.
    stopped_since: Option<Timestamp>,
    /// How long the watch waits for a stopped controller.
    return_time: Duration,
}

impl Watch {
    /// Begins a watch with its first reading.
    pub fn new(first: &Progress) -> Self {
        Self {
            old_faults: first.faults.clone(),
            new_faults: BTreeMap::new(),
            idle_since: None,
            stopped_since: None,
            return_time: match first.controller {
                Controller::LongStopped => REST_TIME,
                Controller::MayRun | Controller::JustStopped => RETURN_TIME,
            },
        }
    }

    /// Notes that a reading has failed. All periods start again, because nothing is known about the
    /// time in between.
    pub fn interrupt(&mut self) {
        self.new_faults.clear();
        self.idle_since = None;
        self.stopped_since = None;
    }

    /// Adds a reading. Returns `None` while the watch goes on.
    pub fn observe(&mut self, progress: &Progress, now: Timestamp) -> Option<End> {
        if progress.controller != Controller::MayRun {
            // Every status is stale, so it proves neither rest nor a lasting fault.
            let since = self.stopped_since.unwrap_or(now);
            self.interrupt();
            self.stopped_since = Some(since);
            return (elapsed(since, now) >= self.return_time).then_some(End::ControllerStopped);
        }
        self.stopped_since = None;
        self.return_time = RETURN_TIME;
        // An API server that has just started refuses valid requests. A fault that is missing from
        // such a reading has not ended.
        if progress.is_complete {
            self.old_faults
                .retain(|fault| progress.faults.contains(fault));
        }
        self.new_faults = progress
            .faults
            .difference(&self.old_faults)
            .map(|fault| (fault.clone(), *self.new_faults.get(fault).unwrap_or(&now)))
            .collect();
        // A new fault may hide work: a machine that does not respond gets its change afterwards.
        self.idle_since = if progress.work == Work::InProgress || !self.new_faults.is_empty() {
            None
        } else {
            self.idle_since.or(Some(now))
        };
        self.decide(progress.work, now)
    }

    fn decide(&self, work: Work, now: Timestamp) -> Option<End> {
        if !self.new_faults.is_empty() {
            return self.new_faults.iter().find_map(|(fault, since)| {
                let (limit, end) = match fault {
                    Fault::Failure(_) => (REPORT_TIME, End::Failure),
                    Fault::Other(_) => (FAULT_TIME, End::LastingFault),
                };
                (elapsed(*since, now) >= limit).then_some(end)
            });
        }
        let limit = match work {
            Work::InProgress => return None,
            Work::MayBeRefused => SEND_TIME,
            Work::MayBeHeld => HELD_TIME,
            Work::None => REST_TIME,
        };
        (elapsed(self.idle_since?, now) >= limit).then_some(End::AtRest)
    }
}
