//! The deadline of a shutdown, and the questions that decide whether such a shutdown goes on
//! [shutdown-fits-a-battery].

use crate::OperationExt as _;
use crate::common::time::{elapsed, parse_duration};
use crate::operations::Request;
use ichor_crds::{AUTOMATIC, EarlyEnd, OperationPhase, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The range of `spec.shutdown.within`. The validation rule of the CRDs has the same limits.
pub const WITHIN_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(30)..=Duration::from_mins(15);

/// The prefix of the name of a shutdown that follows an earlier shutdown in the same outage.
pub(in crate::operations) const AGAIN_PREFIX: &str = "power-cut-again-";

/// The deadline of a shutdown. It counts from the creation of the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    created: Timestamp,
    within: Duration,
    /// Whether an earlier shutdown in the same outage has used up the time for the workers. The
    /// last stage then begins at once.
    is_repeat: bool,
}

/// Whether the UPS still calls for a shutdown. This matters only until the shutdown has sent its
/// first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// This process has not read the UPS yet.
    Unknown,
    /// No shutdown is needed: the UPS is on mains, or the policy is off.
    Nothing,
    /// The shutdown is needed, because the UPS was last seen on battery.
    Shutdown,
}

impl Deadline {
    /// Returns the deadline of an operation, if it has one. If the creation time is missing or
    /// `within` cannot be parsed, the deadline counts as passed, so that nothing is sent.
    pub fn of(operation: &TalosOperation) -> Option<Self> {
        let Request::Shutdown(Some(block)) = Request::of(&operation.spec) else {
            return None;
        };
        let created = operation.metadata.creation_timestamp.as_ref();
        Some(Self {
            created: created.map_or(Timestamp::UNIX_EPOCH, |time| time.0),
            within: parse_duration(&block.within).unwrap_or(Duration::ZERO),
            is_repeat: is_for_power_cut(operation)
                && operation.metadata.generate_name.as_deref() == Some(AGAIN_PREFIX),
        })
    }

    /// Returns the deadline of a shutdown that has machines left to ask.
    pub fn of_unfinished(operation: &TalosOperation) -> Option<Self> {
        let is_unfinished = match operation.phase().unwrap_or_default() {
            OperationPhase::Pending | OperationPhase::InProgress | OperationPhase::Paused => true,
            OperationPhase::ShutDown | OperationPhase::Completed => false,
        };
        if is_unfinished {
            Self::of(operation)
        } else {
            None
        }
    }

    /// Whether the deadline has passed. No request may be sent after it.
    pub fn has_passed(self, now: Timestamp) -> bool {
        self.age(now) >= self.within
    }

    /// Whether it is time for the last stage, which stops the control planes. That is usually at
    /// half of the time. The stage then begins even if workers still run, or another operation
    /// holds the disruption lock.
    pub fn is_last_stage_due(self, now: Timestamp) -> bool {
        self.is_repeat || self.age(now) >= self.within / 2
    }

    /// Returns the time since the operation was created.
    pub(super) fn age(self, now: Timestamp) -> Duration {
        elapsed(self.created, now)
    }
}

/// Whether the policy `spec.powerCut` has created the operation.
pub(in crate::operations) fn is_for_power_cut(operation: &TalosOperation) -> bool {
    Request::of(&operation.spec).has_deadline() && operation.labels().contains_key(AUTOMATIC)
}

/// Whether a shutdown has ended before every machine was asked to stop. Its phase is `Completed`
/// all the same.
pub fn is_incomplete(operation: &TalosOperation) -> bool {
    let status = operation.status.as_ref();
    status.is_some_and(|status| status.ended_early == Some(EarlyEnd::ShutdownIncomplete))
}

/// Whether a shutdown has asked all machines to stop, and has recorded a request at `time` or
/// later.
pub(super) fn has_stopped_all_since(operation: &TalosOperation, time: Timestamp) -> bool {
    let Some(status) = &operation.status else {
        return false;
    };
    let has_asked_all = status.phase == OperationPhase::ShutDown
        || (status.phase == OperationPhase::Completed && !is_incomplete(operation));
    has_asked_all
        && status
            .machines
            .iter()
            .filter_map(|entry| entry.recorded_at.as_ref())
            .any(|recorded| recorded.0 >= time)
}
