//! Decides whether a machine is down, and whether its last change is to blame. `judge`, `on_send`
//! and the rollout share these checks.

use super::contact::{Arrival, Contact};
use super::observation::Observation;
use crate::last_change::{ChangeState, Failure, LastChange, Unproven};
use crate::machines::Trial;
use ichor_crds::StageState;
use std::time::Duration;

/// Whether the machine is silent or unhealthy. A dead cluster endpoint counts only if it has failed
/// the machine's trial, because the endpoint may depend on another machine.
pub(super) fn is_down(contact: &Contact<'_>, trial: Trial) -> bool {
    let works = contact
        .response()
        .is_some_and(|response| response.is_up && response.passes_checks);
    trial == Trial::Failed || !works
}

/// Whether the machine has been healthy with its running configuration for the settle time.
pub(super) fn has_stayed_healthy(seen: &Observation<'_>, trial: Trial, settle: Duration) -> bool {
    trial == Trial::Passed
        && !is_down(&seen.contact, trial)
        && seen.time_since(seen.healthy_since) >= settle
}

/// Whether a fault of the machine counts against its change.
///
/// A fault from before the change does not, unless the change was meant to correct it. Otherwise,
/// every change would fail on a machine that is sick anyway, and that would hold even a revert.
pub(super) fn is_blamed(last: &LastChange, seen: &Observation<'_>) -> bool {
    let Some(change) = last.unproven() else {
        return false;
    };
    let response = seen.contact.response();
    if response.is_some_and(|response| response.has_defect) {
        return true;
    }
    let trial = last.trial.as_deref();
    // Without a quorum, no control plane recovers before the others have the change, too.
    if trial.is_some_and(|trial| trial.repairs == Some(true)) {
        return false;
    }
    let was_ready = trial.is_some_and(|trial| trial.was_ready == Some(true));
    // A power-off explains the silence, with two exceptions. If it has cut short the trial of a
    // ready machine, the change may have broken that machine unseen. And a control plane with a
    // staged change may have been powered on again, and have failed to boot that change.
    if seen.is_left_off && !was_ready && last.state() != ChangeState::Staged {
        return last.has_verdict() || fell_sick_before_power_off(change, seen);
    }
    let is_new_fault = change.may_explain_fault_since(seen.unhealthy_since);
    let has_stopped = match response {
        None => (trial.is_some() && !seen.is_stopping) || last.was_staged(),
        Some(response) => last.was_staged() && !response.is_up,
    };
    was_ready || is_new_fault || has_stopped || last.has_verdict()
}

/// Whether the machine fell sick with its change, and had not recovered when Ichor powered it off.
pub(super) fn fell_sick_before_power_off(change: &Unproven, seen: &Observation<'_>) -> bool {
    let times = change.recorded_at.zip(seen.power_off_began_at);
    times.is_some_and(|(changed, off)| (changed..off).contains(&seen.unhealthy_since))
}

/// Whether a change of Ichor keeps the machine from working. Such a machine gets every edit,
/// because any of them may be its repair.
pub(super) fn is_broken(last: &LastChange, seen: &Observation<'_>, trial: Trial) -> bool {
    if !is_down(&seen.contact, trial) || last.state() == ChangeState::Failed(Failure::Undone) {
        return false;
    }
    // Early in a trial, the kubelet may only be restarting. A staged change has no trial of its
    // own, so a running trial belongs to an earlier change, and excuses nothing.
    let may_be_restarting = matches!(trial, Trial::Watched(_)) && !last.was_staged();
    let may_have_arrived = seen.contact.arrival(last.unproven()) != Arrival::Pending;
    last.has_verdict() || (!may_be_restarting && may_have_arrived && is_blamed(last, seen))
}

/// Whether Ichor has staged an edit after the recorded change, and the machine still has that edit
/// for its next boot. This explains why the machine does not run all parts of its record.
pub(super) fn has_staged_edit(last: &LastChange, seen: &Observation<'_>) -> bool {
    let (Some(change), Some(staged)) = (last.unproven(), &last.staged) else {
        return false;
    };
    let is_later =
        staged.boot_id != change.staged_on && Some(staged.config_hash.as_str()) == seen.next_hash;
    // If the call for a further edit was lost, the machine still has the edit before that one.
    let is_unanswered = staged.state != StageState::Saved && seen.next_hash != seen.running_hash;
    // A try leaves an older staged configuration in place, which is no edit of the tried change.
    let is_before_try = last.tried.is_some() && change.staged_on.is_none();
    !change.is_undone && !is_before_try && (is_later || is_unanswered)
}
