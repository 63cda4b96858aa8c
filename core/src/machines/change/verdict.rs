//! Judges the last change of a machine by its latest reading. What was not read leaves the state as it is.

use super::reboot::{self, next_hash, recorded};
use super::state::{ChangeState, Failure, Release, try_again, unproven, was_corrected_in_part};
use super::tries::{is_only_control_plane, is_tried, running_hash};
use crate::config::configuration::Update;
use crate::config::content::Content;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::pod_network::awaits_pod_network;
use crate::machines::{Comparison, Facts, Reading, Running, Settings, Trial, power};
use crate::node::membership::{condition_of, health, is_powered_off};
use crate::support::time::elapsed;
use ichor_crds::UnprovenChange;
use ichor_crds::conditions::CHANGE_FAILED;
use ichor_machineconfig::Effect;
use k8s_openapi::jiff::Timestamp;

/// Whether a change has taken effect at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    Arrived,
    /// It waits for a boot, or its call was lost.
    Pending,
    /// The boot ID was not read.
    Unknown,
}

/// Returns the state that follows from the stored one and the reading.
pub(crate) fn judge(facts: &Facts, settings: &Settings) -> ChangeState {
    let stored = ChangeState::of(&facts.machine);
    if stored == ChangeState::Settled || matches!(facts.reading, Reading::Nothing) {
        return stored;
    }
    // A worker that is off cannot have booted its change.
    if stored == ChangeState::Staged && power::is_off(facts) {
        return stored;
    }
    // Half of a commit may lack the patch that has failed, and would look like its revert.
    let is_whole = facts.edits_end_in.is_none();
    if !is_whole && stored.failure().is_some() {
        return stored;
    }
    if (is_whole && is_proven(facts, settings)) || (is_wiped(facts) && stored.failure().is_none()) {
        return ChangeState::Settled;
    }
    let Some(record) = unproven(&facts.machine) else {
        return stored;
    };
    let has_it = if was_corrected_in_part(&facts.machine) {
        Content::is_in
    } else {
        Content::remains_in
    };
    let is_declared = || Some(has_it(&Content::of_record(record), facts.declared()?));
    let stays = matches!(
        stored,
        ChangeState::Trying | ChangeState::Released(Release::Accepted)
    ) || (stored == ChangeState::Released(Release::Corrected)
        && is_declared() != Some(true));
    if stays {
        return stored;
    }
    match (
        failure(facts, record, stored.failure(), settings),
        arrival(facts),
    ) {
        (Some(_), _) if is_whole && is_declared() == Some(false) => {
            ChangeState::Released(Release::Corrected)
        }
        (Some(_), _) if is_accepted(facts) => ChangeState::Released(Release::Accepted),
        (Some(failure), _) => ChangeState::Failed(failure),
        (None, Arrival::Unknown) => stored,
        (None, Arrival::Arrived) => ChangeState::Settling,
        (None, Arrival::Pending) if record.staged_on.is_some() => ChangeState::Staged,
        (None, Arrival::Pending) => ChangeState::Unanswered,
    }
}

fn failure(
    facts: &Facts,
    record: &UnprovenChange,
    earlier: Option<Failure>,
    settings: &Settings,
) -> Option<Failure> {
    // If only the call of a second edit was lost, the machine runs the earlier parts of the record.
    let fails_trial = facts.trial == Trial::Failed && record.staged_on.is_none();
    if arrival(facts) == Arrival::Pending && !fails_trial {
        return None;
    }
    if is_wiped(facts)
        || facts
            .update()
            .is_some_and(|update| is_undone(facts, record, update))
    {
        return Some(Failure::Undone);
    }
    let is_compared = facts.update().is_some() && arrival(facts) == Arrival::Arrived;
    if !is_silent_or_unhealthy(facts) || (earlier == Some(Failure::Undone) && !is_compared) {
        return earlier;
    }
    let sent = record.recorded_at.as_ref().map_or(facts.now, |at| at.0);
    let has_lasted = elapsed(since(facts, "False").max(sent), facts.now) >= settings.settle;
    // A staged change has no trial. If the machine has one, it is that of an earlier change. The verdict on a trial does not wait for a request,
    // which may outlast the time for which the rollout keeps others back.
    let is_late = match facts.trial {
        Trial::Failed if fails_trial => true,
        Trial::Watched(_) => false,
        Trial::Failed | Trial::Passed => has_lasted && !is_return_awaited(facts),
    };
    let has_failed = earlier.is_some() || (is_late && is_blamed(facts));
    has_failed.then(|| own_reading(facts).map_or(Failure::Lost, |_| Failure::Unhealthy))
}

/// Whether a request still gives the machine time to come back. When the reboot policy prepares a second reboot for an edit, it has stopped
/// waiting for the first one. It may yet skip the machine, and then only a verdict keeps the change from the next one.
fn is_return_awaited(facts: &Facts) -> bool {
    let has_booted_it = unproven(&facts.machine).is_some_and(|record| record.staged_on.is_some())
        && arrival(facts) == Arrival::Arrived;
    let is_before_reboot = facts.is_with_reboot_policy() && facts.rebooted_on.is_none();
    facts.is_awaited && !(has_booted_it && is_before_reboot)
}

/// Whether the objects still ask for a change that something has taken back [repair-by-hand-wins]. A repair may also add a setting beside it.
fn is_undone(facts: &Facts, record: &UnprovenChange, update: &Update) -> bool {
    let content = Content::of_record(record);
    let applied = facts
        .machine
        .status
        .as_ref()
        .and_then(|status| status.applied_hash.as_deref());
    let was_edited = record.undone == Some(true) || applied == Some(update.rendered.hash());
    let differs = content.rest_in(&update.rendered).comes_with(update)
        || (was_edited && content.shares_section(update) && content.is_in(&update.rendered));
    differs && arrival(facts) == Arrival::Arrived && !has_staged_edit(facts)
}

/// Whether Ichor has staged an edit after the recorded change, and the machine still has that. This explains why it does not run all parts of
/// its record.
pub(super) fn has_staged_edit(facts: &Facts) -> bool {
    let Some((record, staged)) = unproven(&facts.machine).zip(reboot::record(&facts.machine))
    else {
        return false;
    };
    let is_later = staged.boot_id != record.staged_on && recorded(facts) == next_hash(facts);
    // If the call for a further edit was lost, the machine still has the edit before it.
    let is_unanswered = staged.boot_id.is_none() && next_hash(facts) != running_hash(facts);
    record.undone.is_none() && recorded(facts).is_some() && (is_later || is_unanswered)
}

/// Whether an update would repeat what was undone on this machine, so that it needs `tryAgain` [repair-by-hand-wins].
///
/// After an edit of an undone part, the machine may get the other parts again, because its trial keeps all other machines waiting. A staged
/// change has no trial: the others would stage it, too, and the reboot policy would begin with a control plane.
pub(crate) fn repeats_undone(facts: &Facts, update: &Update) -> bool {
    let Some(content) = unproven(&facts.machine).map(Content::of_record) else {
        return false;
    };
    // A staged edit has left two values of a setting. While the objects have one of them, the other one must not look like a further edit.
    let rest = content.rest_in(&update.rendered);
    let content = content.with_edits(&update.rendered, |part| match &rest {
        Content::Parts(kept) => kept.iter().any(|other| other.place == part.place),
        Content::Sections { .. } => false,
    });
    let has_trial = facts
        .upkeep
        .iter()
        .any(|upkeep| upkeep.effect() == Effect::Immediate);
    // The edit of a label must not take down the only control plane again.
    let edited = content
        .missing_before(update)
        .edited_paths(&update.rendered);
    let is_edited = edited
        .iter()
        .any(|path| is_tried(path) || !is_only_control_plane(facts));
    let repeats_part = content.rest_in(&update.rendered).comes_with(update);
    content.is_in(&update.rendered) || (repeats_part && !(is_edited && has_trial))
}

/// Whether the machine works, and runs the parts of its change as the objects declare them.
fn is_proven(facts: &Facts, settings: &Settings) -> bool {
    let record = unproven(&facts.machine);
    let is_as_declared = match facts.upkeep.as_ref().map(|upkeep| &upkeep.comparison) {
        Some(Comparison::Unchanged) => true,
        Some(Comparison::Update(update)) => record.is_none_or(|record| {
            let content = Content::of_record(record);
            let is_touched =
                content.is_touched_by(update) && !has_recovered(facts, &content, update, settings);
            !is_touched && !is_undone(facts, record, update)
        }),
        Some(Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_)) | None => {
            false
        }
    };
    let has_settled = match arrival(facts) {
        _ if record.is_none_or(|record| record.staged_on.is_none()) => true,
        Arrival::Arrived => {
            !is_return_awaited(facts) && elapsed(since(facts, "True"), facts.now) >= settings.settle
        }
        // It was reverted, but the next boot may still have it.
        Arrival::Pending => next_hash(facts) == running_hash(facts),
        Arrival::Unknown => false,
    };
    let serves = own_reading(facts).is_some_and(|seen| seen.health.endpoint_problem().is_none());
    is_as_declared
        && has_settled
        && serves
        && !is_silent_or_unhealthy(facts)
        && facts.trial == Trial::Passed
}

/// Whether the machine of a failed change has stayed healthy with all parts that its objects still have, and gets the edits of the other parts
/// only at its next boot. That may be weeks away, and the failure would hold harmless parts on all other machines until then.
fn has_recovered(facts: &Facts, content: &Content, update: &Update, settings: &Settings) -> bool {
    let needs_boot = facts
        .upkeep
        .iter()
        .any(|upkeep| upkeep.effect() == Effect::Reboot);
    ChangeState::of(&facts.machine).failure().is_some()
        && needs_boot
        && content.remains_in(&update.rendered)
        && (has_staged_edit(facts) || !content.rest_in(&update.rendered).comes_with(update))
        && has_stayed_healthy(facts, settings)
}

/// Whether the machine has stayed healthy with what it runs.
pub(super) fn has_stayed_healthy(facts: &Facts, settings: &Settings) -> bool {
    facts.trial == Trial::Passed
        && !is_silent_or_unhealthy(facts)
        && elapsed(since(facts, "True"), facts.now) >= settings.settle
}

/// Whether a fault of the machine counts against its change. An older fault does not, unless the change was meant to correct it. Otherwise, one
/// sick machine would hold every revert.
pub(crate) fn is_blamed(facts: &Facts) -> bool {
    let Some(record) = unproven(&facts.machine) else {
        return false;
    };
    let trial = facts
        .machine
        .status
        .as_ref()
        .and_then(|status| status.trial.as_ref());
    let is_new = record
        .recorded_at
        .as_ref()
        .is_none_or(|at| since(facts, "False") >= at.0);
    let has_stopped = match own_reading(facts) {
        None => trial.is_some() || record.staged_on.is_some(),
        Some(seen) => record.staged_on.is_some() && !is_up(seen),
    };
    let was_ready = trial.is_some_and(|trial| trial.was_ready == Some(true));
    // Without a quorum, no control plane recovers before the others have the change, too.
    let lacks_quorum = trial.is_some_and(|trial| trial.repairs == Some(true));
    let has_defect = own_reading(facts).is_some_and(|seen| seen.health.defect.is_some());
    has_defect || ((is_new || has_stopped || was_ready || has_verdict(facts)) && !lacks_quorum)
}

/// Whether a change of Ichor keeps the machine from working. It then gets every edit, because any of them may be its repair.
pub(crate) fn is_broken(facts: &Facts) -> bool {
    let was_undone = ChangeState::of(&facts.machine) == ChangeState::Failed(Failure::Undone);
    // Early in a trial, its kubelet may only be restarting. A staged change has no trial of its own.
    let was_staged = unproven(&facts.machine).is_some_and(|record| record.staged_on.is_some());
    let is_suspect = (was_staged || !matches!(facts.trial, Trial::Watched(_)))
        && arrival(facts) != Arrival::Pending
        && is_blamed(facts);
    is_silent_or_unhealthy(facts) && !was_undone && (has_verdict(facts) || is_suspect)
}

/// Whether the machine itself does not work. The endpoint counts only in a trial, because it may depend on another machine.
pub(crate) fn is_silent_or_unhealthy(facts: &Facts) -> bool {
    let works =
        |seen: &Running| is_up(seen) && (seen.health.is_good() || awaits_pod_network(facts));
    facts.trial == Trial::Failed || !own_reading(facts).is_some_and(works)
}

/// Whether the objects of a machine that was not compared must be rendered. A correction, and its revert, must be noticed while the machine is down.
pub fn needs_render(facts: &Facts) -> bool {
    ChangeState::of(&facts.machine).is_judged() && facts.declared().is_none()
}

/// Whether the patches of the last change must be found, which costs a render for each patch.
pub fn needs_failed_patches(facts: &Facts, settings: &Settings) -> bool {
    judge(facts, settings).failure().is_some()
}

pub(crate) fn arrival(facts: &Facts) -> Arrival {
    let record = unproven(&facts.machine);
    let compare = |recorded: &String, now: Option<&String>| match now {
        None => Arrival::Unknown,
        Some(now) if now == recorded => Arrival::Pending,
        Some(_) => Arrival::Arrived,
    };
    if let Some(boot) = record.and_then(|record| record.staged_on.as_ref()) {
        return compare(
            boot,
            own_reading(facts).and_then(|seen| seen.boot_id.as_ref()),
        );
    }
    let replaced = record.and_then(|record| record.replaces.as_ref());
    replaced.map_or(Arrival::Arrived, |replaced| {
        compare(replaced, revision(facts).as_ref())
    })
}

/// Identifies the configuration that the machine runs. A repair changes this, even if it restores the same text.
pub(super) fn revision(facts: &Facts) -> Option<String> {
    let seen = own_reading(facts)?;
    let version = seen.configuration.as_ref()?.version;
    Some(format!("{}/{version}", seen.boot_id.as_ref()?))
}

pub(super) fn has_verdict(facts: &Facts) -> bool {
    condition_of(&facts.machine, CHANGE_FAILED).is_some()
}

fn is_accepted(facts: &Facts) -> bool {
    let both = try_again(&facts.machine).zip(facts.cluster.as_ref().ok());
    both.is_some_and(|(again, cluster)| cluster.spec.accept.contains(&again.acceptance()))
}

/// Another machine may have taken over the address [match-whole-identity].
fn own_reading(facts: &Facts) -> Option<&Running> {
    facts
        .running()
        .filter(|seen| is_same(&facts.machine, &seen.identity))
}

pub(super) fn is_wiped(facts: &Facts) -> bool {
    facts
        .waiting()
        .is_some_and(|seen| is_same(&facts.machine, &seen.identity))
}

fn is_up(seen: &Running) -> bool {
    seen.stage.as_deref() == Some("running") && seen.health.outage().is_none()
}

/// Returns since when the condition `Healthy` has had this status. If it has another one, the reading is the first to show the new one.
fn since(facts: &Facts, status: &str) -> Timestamp {
    let same = health(&facts.machine)
        .filter(|healthy| healthy.status == status && !is_powered_off(&facts.machine));
    same.map_or(facts.now, |healthy| healthy.last_transition_time.0)
}
