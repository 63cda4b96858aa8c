//! Decides what `ichor status --watch` says, and when it ends.
//!
//! No object records that all work is done. So the command reads the objects regularly, turns each
//! reading into a [`Progress`], and lets a [`Watch`] compare it with the earlier readings. A
//! [`Journal`] picks the lines to print.

mod changes;
mod entries;
mod estimate;
mod journal;
mod leaving;
mod pending;
mod progress;
#[cfg(test)]
mod tests;
mod tone;
#[cfg(test)]
mod wording_tests;

pub use estimate::rollout_time_left;
pub use journal::Journal;
pub use leaving::steps_after_leaving;
pub use pending::Pending;
pub use progress::Progress;
pub use tone::Tone;

use crate::common::time::{elapsed, in_words};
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

/// A period after which a watch ends, unless something changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Countdown {
    cause: Cause,
    since: Timestamp,
    limit: Duration,
}

/// Why a countdown runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Rest,
    /// Like `Rest`, but the controller has yet to notice that a patch is gone.
    Deletion,
    Held,
    Unsent,
    Failure,
    Fault,
    Controller,
}

impl Countdown {
    /// Says why the watch goes on, and for how long. `None` for a period that is too short for that,
    /// or that an entry explains.
    pub fn explain(&self, now: Timestamp) -> Option<String> {
        let (state, unless) = match self.cause {
            Cause::Failure | Cause::Deletion => return None,
            Cause::Rest => ("Ichor reports no work", "a recent edit starts some"),
            Cause::Held => ("the remaining work may be held", "it goes on"),
            Cause::Unsent => ("Ichor has yet to send a change", "it is sent"),
            Cause::Fault => ("a new fault has appeared", "it goes away"),
            Cause::Controller => ("Ichor's controller does not run", "it returns"),
        };
        let left = time_in_words(self.limit.saturating_sub(elapsed(self.since, now)));
        Some(format!(
            "{state}. The watch ends in {left}, unless {unless}"
        ))
    }

    fn end(&self) -> End {
        match self.cause {
            Cause::Rest | Cause::Deletion | Cause::Held | Cause::Unsent => End::AtRest,
            Cause::Failure => End::Failure,
            Cause::Fault => End::LastingFault,
            Cause::Controller => End::ControllerStopped,
        }
    }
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
    /// The work of the last reading.
    work: Work,
    /// Whether the last reading had a deletion that the controller has yet to notice.
    has_deletion: bool,
    had_complete_reading: bool,
    git_tool: Option<&'static str>,
    /// The generations of the objects from Git in the first complete reading.
    git_generations: BTreeMap<String, Option<i64>>,
    has_seen_edit: bool,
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
            work: first.work,
            has_deletion: first.has_deletion,
            had_complete_reading: first.is_complete,
            git_tool: None,
            git_generations: first.git_generations.clone(),
            has_seen_edit: false,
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
        self.note_edits(progress);
        if progress.controller == Controller::MayRun {
            self.note_faults_and_work(progress, now);
        } else {
            // Every status is stale, so it proves neither rest nor a lasting fault.
            let since = self.stopped_since.unwrap_or(now);
            self.interrupt();
            self.stopped_since = Some(since);
        }
        let countdown = self.countdown()?;
        (elapsed(countdown.since, now) >= countdown.limit).then(|| countdown.end())
    }

    fn note_edits(&mut self, progress: &Progress) {
        self.git_tool = progress.git_tool.or(self.git_tool);
        self.has_seen_edit |= progress.has_edit;
        // The controller may act on an edit between two readings.
        if progress.is_complete && self.had_complete_reading {
            self.has_seen_edit |= progress.git_generations != self.git_generations;
        } else if progress.is_complete {
            self.git_generations.clone_from(&progress.git_generations);
        }
    }

    fn note_faults_and_work(&mut self, progress: &Progress, now: Timestamp) {
        self.stopped_since = None;
        self.return_time = RETURN_TIME;
        self.work = progress.work;
        self.has_deletion = progress.has_deletion;
        // An API server that has just started refuses valid requests. A fault that is missing from
        // such a reading has not ended, and it is not new if no earlier reading could have had it.
        if progress.is_complete && self.had_complete_reading {
            self.old_faults
                .retain(|fault| progress.faults.contains(fault));
        } else if progress.is_complete {
            self.old_faults.clone_from(&progress.faults);
            self.had_complete_reading = true;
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
    }

    /// Returns the period that ends the watch first, unless something changes. `None` while work is
    /// in progress.
    pub fn countdown(&self) -> Option<Countdown> {
        let countdown = |cause, since, limit| Countdown {
            cause,
            since,
            limit,
        };
        if let Some(since) = self.stopped_since {
            return Some(countdown(Cause::Controller, since, self.return_time));
        }
        if !self.new_faults.is_empty() {
            return self
                .new_faults
                .iter()
                .map(|(fault, since)| match fault {
                    Fault::Failure(_) => countdown(Cause::Failure, *since, REPORT_TIME),
                    Fault::Other(_) => countdown(Cause::Fault, *since, FAULT_TIME),
                })
                .min_by_key(|countdown| countdown.since.checked_add(countdown.limit).ok());
        }
        let since = self.idle_since?;
        match self.work {
            Work::InProgress => None,
            Work::MayBeRefused => Some(countdown(Cause::Unsent, since, SEND_TIME)),
            Work::MayBeHeld => Some(countdown(Cause::Held, since, HELD_TIME)),
            Work::None if self.has_deletion => Some(countdown(Cause::Deletion, since, REST_TIME)),
            Work::None => Some(countdown(Cause::Rest, since, REST_TIME)),
        }
    }

    /// Returns the name of the tool that applies the objects from Git, if the watch has seen no
    /// edit. The tool may not have fetched the user's commit yet.
    pub fn silent_git_tool(&self) -> Option<&'static str> {
        if self.has_seen_edit {
            None
        } else {
            self.git_tool
        }
    }
}

/// Returns a duration as text. Up to two minutes, it is exact to the second.
fn time_in_words(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 60..120 => format!("{seconds} seconds"),
        _ => in_words(duration),
    }
}
