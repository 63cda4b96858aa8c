//! The times of a shutdown with a deadline, and what decides about its end [shutdown-fits-a-battery].

use crate::common::time::{elapsed, parse_duration};
use crate::operations::Request;
use ichor_crds::conditions::{COMPLETE, operation as reason};
use ichor_crds::{AUTOMATIC, OperationPhase, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The times that a shutdown may be given, as in the rule of the CRDs.
pub const SHORTEST_AND_LONGEST: RangeInclusive<Duration> =
    Duration::from_secs(30)..=Duration::from_mins(15);

/// The start of the name of a shutdown that follows another one in the same outage.
pub(in crate::operations) const AGAIN_PREFIX: &str = "power-cut-again-";

/// The deadline of a shutdown. It counts from the creation of the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    created: Timestamp,
    within: Duration,
    /// An earlier shutdown has used the time for the workers.
    is_again: bool,
}

/// What the UPS calls for, as far as a shutdown that has sent nothing yet is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// It has not answered this process yet.
    Unknown,
    /// Nothing: it is on mains, or the policy is off.
    Nothing,
    /// The shutdown: it was last seen on battery.
    Shutdown,
}

impl Deadline {
    /// Returns the deadline of an operation that has one. A time that cannot be read has passed, so nothing is sent.
    pub fn of(operation: &TalosOperation) -> Option<Self> {
        let Request::Shutdown(Some(block)) = Request::of(&operation.spec) else {
            return None;
        };
        let created = operation.metadata.creation_timestamp.as_ref();
        Some(Self {
            created: created.map_or(Timestamp::UNIX_EPOCH, |time| time.0),
            within: parse_duration(&block.within).unwrap_or(Duration::ZERO),
            is_again: is_for_power_cut(operation)
                && operation.metadata.generate_name.as_deref() == Some(AGAIN_PREFIX),
        })
    }

    /// Returns the deadline of a shutdown that has machines left to ask.
    pub fn of_unfinished(operation: &TalosOperation) -> Option<Self> {
        let phase = operation.status.as_ref().map(|status| status.phase);
        let is_unfinished = match phase.unwrap_or_default() {
            OperationPhase::Pending | OperationPhase::InProgress | OperationPhase::Paused => true,
            OperationPhase::ShutDown | OperationPhase::Completed => false,
        };
        Self::of(operation).filter(|_| is_unfinished)
    }

    /// Whether nothing may be sent any more.
    pub fn has_passed(self, now: Timestamp) -> bool {
        self.age(now) >= self.within
    }

    /// Whether the last stage is due, whoever still answers and whoever holds the disruption lock.
    pub fn is_last_stage_due(self, now: Timestamp) -> bool {
        self.is_again || self.age(now) >= self.within / 2
    }

    /// Returns the time since the creation.
    pub(super) fn age(self, now: Timestamp) -> Duration {
        elapsed(self.created, now)
    }
}

/// Whether the policy `spec.powerCut` has created the operation.
pub(in crate::operations) fn is_for_power_cut(operation: &TalosOperation) -> bool {
    Request::of(&operation.spec).has_deadline() && operation.labels().contains_key(AUTOMATIC)
}

/// Whether a shutdown has ended before every machine was asked. Its phase is `Completed`.
pub fn is_incomplete(operation: &TalosOperation) -> bool {
    let statuses = operation.status.iter();
    let mut conditions = statuses.flat_map(|status| &status.conditions);
    conditions.any(|one| one.type_ == COMPLETE && one.reason == reason::SHUTDOWN_INCOMPLETE)
}

/// Whether a shutdown has reached its last stage, and not before this time.
pub(super) fn has_stopped_all_since(operation: &TalosOperation, time: Timestamp) -> bool {
    let Some(status) = &operation.status else {
        return false;
    };
    let has_asked_all = status.phase == OperationPhase::ShutDown
        || (status.phase == OperationPhase::Completed && !is_incomplete(operation));
    let records = status.machines.iter();
    let mut records = records.filter_map(|entry| entry.recorded_at.as_ref());
    has_asked_all && records.any(|recorded| recorded.0 >= time)
}
