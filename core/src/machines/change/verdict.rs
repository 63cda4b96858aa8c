//! Read-only queries about a machine's last change, for the rules in other modules.

use super::contact::{Arrival, Contact, arrival};
use super::observation::Observation;
use super::tries::{is_only_control_plane, is_tried};
use super::{blame, judge};
use crate::config::configuration::Update;
use crate::last_change::{ChangeState, LastChange, staged_hash, unproven_content};
use crate::machines::{Facts, Settings, Upkeep};
use ichor_machineconfig::Effect;
use std::time::Duration;

/// Returns the state that the change has after this reading.
pub(crate) fn judged_state(facts: &Facts, settings: &Settings) -> ChangeState {
    let last = LastChange::of(&facts.machine);
    let judgement = judge::judge(&last, &Observation::of(facts), facts.trial, settings.settle);
    judgement.transition.state_after(last.state())
}

/// Whether the machine does not respond, or does not work.
pub(crate) fn is_silent_or_unhealthy(facts: &Facts) -> bool {
    blame::is_down(&Contact::of(facts), facts.trial)
}

/// Whether a fault of the machine counts against its change.
pub(crate) fn is_blamed(facts: &Facts) -> bool {
    blame::is_blamed(&LastChange::of(&facts.machine), &Observation::of(facts))
}

/// Whether a change of Ichor keeps the machine from working.
pub(crate) fn is_broken(facts: &Facts) -> bool {
    let last = LastChange::of(&facts.machine);
    blame::is_broken(&last, &Observation::of(facts), facts.trial)
}

/// Returns for how long the machine has been healthy with its last change; `None` if it is down.
pub(crate) fn healthy_for(facts: &Facts) -> Option<Duration> {
    let seen = Observation::of(facts);
    (!blame::is_down(&seen.contact, facts.trial)).then(|| seen.time_since(seen.healthy_since))
}

/// Whether the machine has been healthy with its running configuration for the settle time.
pub(crate) fn has_stayed_healthy(facts: &Facts, settings: &Settings) -> bool {
    blame::has_stayed_healthy(&Observation::of(facts), facts.trial, settings.settle)
}

/// Whether the machine has an edit of its recorded change for its next boot.
pub(super) fn has_staged_edit(facts: &Facts) -> bool {
    blame::has_staged_edit(&LastChange::of(&facts.machine), &Observation::of(facts))
}

/// Whether an update would repeat what was undone on this machine, so that it needs `tryAgain`
/// [repair-by-hand-wins].
///
/// After an edit of an undone part, the machine may get the other parts again, but only with a trial.
/// Without one, the reboot policy could begin with any other machine.
pub(crate) fn repeats_undone(facts: &Facts, update: &Update) -> bool {
    let Some(content) = unproven_content(&facts.machine) else {
        return false;
    };
    // After a staged edit, the record may have two values for one setting. While the objects have
    // one of these values, the absence of the other must not look like a further edit.
    let rest = content.parts_still_in(&update.rendered);
    let content = content.with_edits(&update.rendered, |part| {
        rest.parts().iter().any(|kept| kept.place == part.place)
    });
    let has_trial = facts
        .upkeep
        .iter()
        .any(|upkeep| upkeep.effect() == Effect::Immediate);
    // On the only control plane, an edit counts only if its setting is sent in try mode. Otherwise,
    // editing a harmless part, such as a label, would send the part that took it down again.
    let is_edited = content
        .missing_before(update)
        .edited_paths(&update.rendered)
        .iter()
        .any(|path| is_tried(path) || !is_only_control_plane(facts));
    let repeats_part = content
        .parts_still_in(&update.rendered)
        .is_newly_delivered_by(update);
    content.is_fully_in(&update.rendered) || (repeats_part && !(is_edited && has_trial))
}

/// Whether somebody else has saved a configuration for the next boot of a machine that runs an
/// unproven change.
pub(crate) fn may_have_staged_repair(facts: &Facts, upkeep: &Upkeep) -> bool {
    let is_foreign =
        upkeep.staged.is_some() && upkeep.staged.as_deref() != staged_hash(&facts.machine);
    is_foreign && unproven_content(&facts.machine).is_some() && arrival(facts) != Arrival::Pending
}

/// Whether the objects of a machine that was not compared must be rendered. Ichor must notice a
/// correction, and the revert of that correction, even while the machine is down.
pub fn needs_render(facts: &Facts) -> bool {
    ChangeState::of(&facts.machine).is_judged() && facts.declared().is_none()
}

/// Whether the patches of the last change must be found, which costs a render for each patch.
pub fn needs_failed_patches(facts: &Facts, settings: &Settings) -> bool {
    judged_state(facts, settings).failure().is_some()
}
