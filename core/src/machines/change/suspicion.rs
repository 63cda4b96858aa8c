//! Says whether a fault of a machine may be blamed on its last change.

use super::contact::{Arrival, arrival};
use crate::last_change::{ChangeState, LastChange, Release};
use crate::machines::{Facts, is_same};

/// Whether a person has accepted `tryAgain`, and so has declared that the change is not the cause.
/// Its defects are then only warnings.
pub(super) fn is_accepted(facts: &Facts) -> bool {
    ChangeState::of(&facts.machine) == ChangeState::Released(Release::Accepted)
}

/// Whether the machine may be running a change with which it has not yet stayed healthy. This
/// includes a revert, which has a trial but no record.
pub(crate) fn runs_unproven(facts: &Facts) -> bool {
    let last = LastChange::of(&facts.machine);
    last.trial.is_some()
        || (last.unproven().is_some() && (!last.was_staged() || arrival(facts) == Arrival::Arrived))
}

/// Whether a configured machine has responded, and has the identity of this TalosMachine.
pub(crate) fn is_own_reading(facts: &Facts) -> bool {
    facts
        .running()
        .is_some_and(|seen| is_same(&facts.machine, &seen.identity))
}
