//! Limits the time for which an operation waits. After weeks, nobody expects any more that a machine is stopped or wiped [consent-expires].

use super::kinds::Kind;
use super::wipe;
use crate::common::time::{elapsed, in_words};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::{WAITING, machine, operation as reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Time after which an operation that waits for its machine needs a person again.
pub(super) const CONSENT: Duration = Duration::from_mins(15);

/// Which waits of an operation use up its consent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Consent {
    is_rollout: bool,
    is_wipe_ahead: bool,
    is_paused: bool,
    generation: Option<i64>,
}

impl Consent {
    pub(super) fn of(operation: &TalosOperation) -> Self {
        Self {
            is_rollout: Kind::of(&operation.spec).is_rollout(),
            is_wipe_ahead: wipe::is_ahead(operation),
            is_paused: operation.spec.paused == Some(true),
            generation: operation.metadata.generation,
        }
    }

    /// Whether a wait with this reason has a limit. Another request may take hours, and a rollout that a finding holds goes on by itself, as it
    /// does when its window opens.
    pub(super) fn limits(self, wait: &str) -> bool {
        match wait {
            // The person who resumes the operation itself consents again. One who ends the pause of its machine or cluster may not know of it.
            reason::PAUSED => !self.is_paused && (!self.is_rollout || self.is_wipe_ahead),
            machine::CLUSTER_SHUTTING_DOWN => self.is_wipe_ahead,
            reason::FINDING_UNCONFIRMED => !self.is_rollout,
            reason::COPIED
            | reason::QUEUED
            | reason::PULL_FAILED
            | machine::CLUSTER_TRANSITIONING
            | machine::CLUSTER_LOCK_HELD
            | machine::OUTSIDE_WINDOW
            | machine::HEALTH_CHECK_FAILED => false,
            _ => true,
        }
    }

    /// Whether the time of a stored condition is the start of a wait with a limit. A pause under an earlier spec may have been the
    /// operation's own.
    pub(super) fn runs_since(self, condition: &Condition) -> bool {
        condition.type_ == WAITING
            && self.limits(&condition.reason)
            && (condition.reason != reason::PAUSED
                || condition.observed_generation == self.generation)
    }
}

/// Says why a wipe may not begin, even if its wait is over now. No controller has ended that wait in time if Ichor was down with its cluster.
/// An edit of the spec since then is a confirmation or a resume.
pub(super) fn expired_wipe(operation: &TalosOperation, now: Timestamp) -> Option<String> {
    let consent = Consent::of(operation);
    let mut conditions = operation.status.as_ref()?.conditions.iter();
    let waiting = conditions.find(|condition| consent.runs_since(condition))?;
    let has_expired = consent.is_wipe_ahead
        && waiting.observed_generation == consent.generation
        && elapsed(waiting.last_transition_time.0, now) >= CONSENT;
    has_expired.then(|| expiry(&waiting.message))
}

/// Returns the failure of an operation that has waited too long for this cause.
pub(super) fn expiry(cause: &str) -> String {
    format!(
        "the operation could not continue within {}: {cause}",
        in_words(CONSENT)
    )
}
