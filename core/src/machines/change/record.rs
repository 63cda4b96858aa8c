//! Updates `status.unprovenChange` and the verdict on that change, after a reading and around a
//! call. `judge` and `on_send` decide, and this file gives them the facts of a reconcile.

use super::defects::write_baseline;
use super::judge::judge;
use super::observation::Observation;
use super::send::{Call, Mode, Sent, on_send};
use crate::config::configuration::Update;
use crate::last_change::{ChangeState, LastChange, staged_hash};
use crate::machines::conditions::derive_conditions;
use crate::machines::{Facts, Settings};
use ichor_crds::TalosMachineStatus;

/// Judges the last change by the reading, writes the result, and returns the new state.
pub(crate) fn record_reading(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    settings: &Settings,
) -> ChangeState {
    let stored = LastChange::of(&facts.machine);
    let judgement = judge(
        &stored,
        &Observation::of(facts),
        facts.trial,
        settings.settle,
    );
    #[cfg(test)]
    crate::machines::tests::transitions::note(judgement.transition);
    judgement.record.store(status);
    let state = judgement.transition.state_after(stored.state());
    #[cfg(test)]
    crate::machines::tests::transitions::check_stored(state, status);
    state
}

/// Records an update in `accepted`, which is the status for after Talos's response. Returns the
/// status to write before the call.
pub(crate) fn record_update(
    accepted: &mut TalosMachineStatus,
    facts: &Facts,
    update: &Update,
    mode: Mode,
    settings: &Settings,
) -> TalosMachineStatus {
    let sent = records_for_call(facts, Call::Update(update, mode), settings);
    let mut announced = facts.machine.status.clone().unwrap_or_default();
    announced.history.clone_from(&accepted.history);
    let is_newly_staged_or_tried = match mode {
        Mode::Apply => false,
        Mode::TryNetwork | Mode::TryOnlyControlPlane => true,
        // This function also runs in every reconcile of a change that is already staged.
        Mode::Stage => staged_hash(&facts.machine) != Some(update.rendered.hash()),
    };
    for status in [&mut *accepted, &mut announced] {
        if is_newly_staged_or_tried {
            status.inherited.change = None;
        }
        write_baseline(status, facts, sent.transition.follows_failure());
    }
    sent.after.store(accepted);
    accepted.unsafe_to_reboot = None;
    sent.before.store(&mut announced);
    // The reading may have removed the record of an earlier failed try, so copy that removal. Next
    // to the failed try, the new record would look undone, and the rollout would let the next
    // machine go.
    announced.network_try.clone_from(&accepted.network_try);
    derive_conditions(accepted, &facts.machine, facts.now);
    derive_conditions(&mut announced, &facts.machine, facts.now);
    announced
}

/// Records that the staged configuration is withdrawn.
pub(crate) fn record_withdrawal(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    settings: &Settings,
) {
    let sent = records_for_call(facts, Call::Withdrawal, settings);
    status.staged = None;
    sent.after.store(status);
    status.unsafe_to_reboot = None;
    derive_conditions(status, &facts.machine, facts.now);
}

fn records_for_call(facts: &Facts, call: Call<'_>, settings: &Settings) -> Sent {
    let sent = on_send(
        &LastChange::of(&facts.machine),
        call,
        &Observation::of(facts),
        facts.trial,
        settings.settle,
    );
    #[cfg(test)]
    crate::machines::tests::transitions::note(sent.transition);
    sent
}
