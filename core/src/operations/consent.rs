//! Limits how long an operation may wait [consent-expires].
//!
//! A person who asked to stop or wipe a machine does not expect that to happen weeks later. So the
//! request counts as consent only for [`CONSENT`]. An operation that waits longer fails, and a
//! person has to resume it.

use super::kinds::Kind;
use super::wipe;
use crate::HasConditions as _;
use crate::common::time::{elapsed, in_words};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::{WAITING, machine, operation as reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Time after which an operation that waits for its machine needs a person again.
pub(super) const CONSENT: Duration = Duration::from_mins(15);

/// The properties of an operation that decide which of its waits have the time limit [`CONSENT`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Consent {
    is_rollout: bool,
    has_pending_wipe: bool,
    is_paused: bool,
    generation: Option<i64>,
}

impl Consent {
    pub(super) fn of(operation: &TalosOperation) -> Self {
        Self {
            is_rollout: Kind::of(&operation.spec).is_rollout(),
            has_pending_wipe: wipe::is_yet_to_begin(operation),
            is_paused: operation.spec.paused == Some(true),
            generation: operation.metadata.generation,
        }
    }

    /// Whether a wait with this reason has a time limit.
    ///
    /// A wait for another request has no limit, because that request may take hours. A rollout that
    /// is held by a failed preflight check, or waits for the verdict on a change, has none either: it
    /// continues by itself, as it does when its maintenance window opens.
    pub(super) fn has_time_limit(self, wait_reason: &str) -> bool {
        match wait_reason {
            // The operation's own pause has no limit, because the person who resumes it consents
            // again. A person who unpauses a machine or a cluster may not know that an operation is
            // waiting.
            reason::PAUSED => !self.is_paused && (!self.is_rollout || self.has_pending_wipe),
            machine::CLUSTER_SHUTTING_DOWN => self.has_pending_wipe,
            reason::FINDING_UNCONFIRMED | machine::CHANGE_PENDING => !self.is_rollout,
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

    /// Whether the `lastTransitionTime` of a stored condition is the start of a wait with a time
    /// limit.
    ///
    /// A pause that was recorded for an earlier generation of the spec is ignored, because it may
    /// have been the operation's own pause.
    pub(super) fn is_limited_wait(self, condition: &Condition) -> bool {
        condition.type_ == WAITING
            && self.has_time_limit(&condition.reason)
            && (condition.reason != reason::PAUSED
                || condition.observed_generation == self.generation)
    }
}

/// Returns a failure message if a wipe has waited too long to begin, even if the cause of the wait
/// is gone now.
///
/// Usually, the controller fails the operation when the limit is reached. It cannot do so if Ichor
/// was down together with its cluster. If the spec was edited after the condition `Waiting` was
/// written, the operation does not fail: that edit is a confirmation or a resume, so a person has
/// consented again.
pub(super) fn expired_wipe(operation: &TalosOperation, now: Timestamp) -> Option<String> {
    let consent = Consent::of(operation);
    let waiting = operation
        .conditions()
        .iter()
        .find(|condition| consent.is_limited_wait(condition))?;
    let has_expired = consent.has_pending_wipe
        && waiting.observed_generation == consent.generation
        && elapsed(waiting.last_transition_time.0, now) >= CONSENT;
    has_expired.then(|| expiry(&waiting.message))
}

/// Returns the failure message for an operation that has waited too long because of `cause`.
pub(super) fn expiry(cause: &str) -> String {
    format!(
        "the operation could not continue within {}: {cause}",
        in_words(CONSENT)
    )
}
