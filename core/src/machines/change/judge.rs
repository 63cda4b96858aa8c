//! Decides, after each reading of a machine, whether its last change is proven, has failed, or is
//! still open. The result is a new [`Record`] for the machine's status. If the reading lacks the
//! information to decide, the change keeps its state.
//!
//! The comments use these terms:
//!
//! - A *try* is a change in Talos's try mode, which Talos takes back unless Ichor confirms it.
//! - A *trial* is the time after a change or a reboot in which the machine must stay ready.
//! - A *hold* keeps the parts of a failed change from the other machines.
//! - A *request* is a TalosOperation or a MachineReclaim that acts on the machine.
//! - The *objects* are the Kubernetes objects from which the configuration is rendered.

use super::blame::{
    fell_sick_before_power_off, has_staged_edit, has_stayed_healthy, is_blamed, is_down,
};
use super::contact::{Arrival, Contact};
use super::observation::{Awaited, Compared, Observation};
use super::text::describe_failure;
use crate::config::configuration::Update;
use crate::last_change::{ChangeState, Content, Failure, LastChange, Record, Release, Unproven};
use crate::machines::{SETTLES_PER_TRIAL, Trial};
use ichor_crds::text::bounded;
use ichor_crds::{EXPLANATION_MAX, FailedChange, Verdict};
use ichor_machineconfig::Part;
use std::time::Duration;

/// Maximum number of patches in `status.failedChange`.
const PATCHES_MAX: usize = 32;

/// What a reading does to a change. A transition may lead to the state that the change has already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadTransition {
    /// The reading decides nothing.
    Unchanged,
    /// The machine has stayed healthy with the change.
    Proven,
    /// The machine was wiped, and its change holds nothing.
    Wiped,
    /// The staged change is not on the disk: its call or the report of its withdrawal was lost.
    Dropped,
    /// The machine is still on the boot on which the change was staged.
    AwaitsBoot,
    /// The machine still runs the configuration that the change should have replaced.
    NotArrived,
    /// The machine has the change, and has not failed so far.
    Arrived,
    /// Talos or a person has taken the change back.
    Undone,
    /// The machine responds, but has not stayed healthy.
    Unhealthy,
    /// The machine has stopped responding.
    Lost,
    /// The change has failed, and the objects no longer have it.
    Corrected,
    /// The change has failed, and a person has accepted `tryAgain`.
    Accepted,
}

/// The result of [`judge`].
#[derive(Debug)]
pub(super) struct Judgement {
    pub(super) transition: ReadTransition,
    pub(super) record: Record,
}

/// Returns the record that follows from the stored one and a reading. `settle` is the time for
/// which a machine must stay healthy, or unhealthy, before that counts.
pub(super) fn judge(
    last: &LastChange,
    seen: &Observation<'_>,
    trial: Trial,
    settle: Duration,
) -> Judgement {
    let transition = choose_transition(last, seen, trial, settle);
    Judgement {
        transition,
        record: record_for_state(transition.state_after(last.state()), last, seen, trial),
    }
}

impl ReadTransition {
    pub(super) fn state_after(self, before: ChangeState) -> ChangeState {
        match self {
            Self::Unchanged => before,
            Self::Proven | Self::Wiped | Self::Dropped => ChangeState::Settled,
            Self::AwaitsBoot => ChangeState::Staged,
            Self::NotArrived => ChangeState::Unanswered,
            Self::Arrived => ChangeState::Settling,
            Self::Undone => ChangeState::Failed(Failure::Undone),
            Self::Unhealthy => ChangeState::Failed(Failure::Unhealthy),
            Self::Lost => ChangeState::Failed(Failure::Lost),
            Self::Corrected => ChangeState::Released(Release::Corrected),
            Self::Accepted => ChangeState::Released(Release::Accepted),
        }
    }
}

/// Picks the transition. The first rule that applies wins, so their order matters.
fn choose_transition(
    last: &LastChange,
    seen: &Observation<'_>,
    trial: Trial,
    settle: Duration,
) -> ReadTransition {
    let state = last.state();
    let has_failed = state.failure().is_some();
    if state == ChangeState::Settled || seen.contact == Contact::NotRead {
        return ReadTransition::Unchanged;
    }
    // A worker that Ichor has powered off is silent, but it cannot have booted its change.
    if state == ChangeState::Staged && seen.contact == Contact::PoweredOff {
        return ReadTransition::Unchanged;
    }
    // Flux applies the objects of a commit one by one. Meanwhile, the failed patch may be missing
    // for a moment, which would look like its revert. So a failure stays until the edits stop.
    if has_failed && !seen.is_commit_whole {
        return ReadTransition::Unchanged;
    }
    if seen.is_commit_whole && is_proven(last, seen, trial, settle) {
        return ReadTransition::Proven;
    }
    if seen.contact == Contact::Wiped && !has_failed {
        return ReadTransition::Wiped;
    }
    let Some(change) = last.unproven() else {
        return ReadTransition::Unchanged;
    };
    if is_dropped(last, change, seen, trial) {
        return ReadTransition::Dropped;
    }

    // Whether the objects still have the change; `None` if they were not rendered.
    let is_declared = || {
        let declared = seen.declared?;
        Some(if last.record.verdict() == Some(Verdict::CorrectedInPart) {
            change.content.is_fully_in(declared)
        } else {
            change.content.is_partly_in(declared)
        })
    };
    let keeps_state = match state {
        // A try is judged only after its confirmation or its deadline.
        ChangeState::Trying | ChangeState::Released(Release::Accepted) => true,
        // The hold returns when the failed change returns to the objects.
        ChangeState::Released(Release::Corrected) => is_declared() != Some(true),
        ChangeState::Settled
        | ChangeState::Unanswered
        | ChangeState::Staged
        | ChangeState::Settling
        | ChangeState::Failed(_) => false,
    };
    if keeps_state {
        return ReadTransition::Unchanged;
    }

    match find_failure(last, change, seen, trial, settle) {
        Some(_) if seen.is_commit_whole && is_declared() == Some(false) => {
            ReadTransition::Corrected
        }
        Some(_) if seen.has_try_again => ReadTransition::Accepted,
        Some(Failure::Undone) => ReadTransition::Undone,
        Some(Failure::Unhealthy) => ReadTransition::Unhealthy,
        Some(Failure::Lost) => ReadTransition::Lost,
        None => match seen.contact.arrival(Some(change)) {
            Arrival::Unknown => ReadTransition::Unchanged,
            Arrival::Arrived => ReadTransition::Arrived,
            Arrival::Pending if change.staged_on.is_some() => ReadTransition::AwaitsBoot,
            Arrival::Pending => ReadTransition::NotArrived,
        },
    }
}

/// Whether a staged change is gone before its boot. If its record stayed, the change would look undone
/// after that boot, and would be held on all machines.
///
/// The record of a correction stays while the machine is down, and so does one with a part that the
/// machine runs.
fn is_dropped(last: &LastChange, change: &Unproven, seen: &Observation<'_>, trial: Trial) -> bool {
    let Some(update) = seen.update() else {
        return false;
    };
    let is_still_broken = last.has_verdict() && is_down(&seen.contact, trial);
    last.state() == ChangeState::Staged
        && seen.contact.arrival(Some(change)) == Arrival::Pending
        && seen.next_hash == seen.running_hash
        && !is_still_broken
        && change.content.running_before(update).is_empty()
}

/// Whether the machine works, and runs the parts of its change as the objects declare them.
fn is_proven(last: &LastChange, seen: &Observation<'_>, trial: Trial, settle: Duration) -> bool {
    let has_endpoint = seen
        .contact
        .response()
        .is_some_and(|response| !response.lacks_endpoint);
    if trial != Trial::Passed || is_down(&seen.contact, trial) || !has_endpoint {
        return false;
    }
    let is_as_declared = match (seen.compared, last.unproven()) {
        (Compared::Unknown, _) => false,
        (Compared::Unchanged, _) | (Compared::Now(_), None) => true,
        (Compared::Now(update), Some(change)) => {
            let awaits_edit = change.content.is_touched_by(update)
                && !works_until_reboot(last, change, update, seen, trial, settle);
            !awaits_edit && !is_undone(last, change, update, seen)
        }
    };
    // A staged change has no trial, so the settle time is measured here.
    let has_settled = !last.was_staged()
        || match seen.contact.arrival(last.unproven()) {
            Arrival::Arrived => {
                !is_return_awaited(last, seen) && seen.time_since(seen.healthy_since) >= settle
            }
            // The change was reverted before the boot, but the next boot may still have it.
            Arrival::Pending => seen.next_hash == seen.running_hash,
            Arrival::Unknown => false,
        };
    is_as_declared && has_settled
}

/// Whether a machine has stayed healthy with its change, although an edit of that change awaits a reboot.
///
/// Such a change counts as proven before the reboot, which may be weeks away. Otherwise, its harmless
/// parts would be kept from all other machines until then. But the record of a tag stays until its revert
/// takes effect [unproven-tags-go-back].
fn works_until_reboot(
    last: &LastChange,
    change: &Unproven,
    update: &Update,
    seen: &Observation<'_>,
    trial: Trial,
    settle: Duration,
) -> bool {
    let content = &change.content;
    let rest = content.parts_still_in(&update.rendered);
    let outgoing_tags = Content::NOTHING.with_outgoing(content, update, Part::is_tag);
    seen.needs_reboot
        && last.state() != ChangeState::Staged
        && outgoing_tags.is_empty()
        && (has_staged_edit(last, seen) || !rest.is_newly_delivered_by(update))
        && has_stayed_healthy(seen, trial, settle)
}

/// Returns how the change has failed, if it has. An earlier failure stays even while the machine
/// works, unless the reading shows that the change has never arrived.
fn find_failure(
    last: &LastChange,
    change: &Unproven,
    seen: &Observation<'_>,
    trial: Trial,
    settle: Duration,
) -> Option<Failure> {
    let arrival = seen.contact.arrival(Some(change));
    // A staged change has no trial. If its machine has one, that is the trial of an earlier change.
    let fails_own_trial = trial == Trial::Failed && change.staged_on.is_none();
    // A change that has not reached the machine cannot have broken it. The exception is a record
    // that covers two edits, of which only the second was lost on its way to Talos. The machine
    // then runs the first edit, and can fail the trial of that edit.
    if arrival == Arrival::Pending && !fails_own_trial {
        return None;
    }
    let is_taken_back = |update| is_undone(last, change, update, seen);
    if seen.contact == Contact::Wiped || seen.update().is_some_and(is_taken_back) {
        return Some(Failure::Undone);
    }
    let earlier = last.state().failure();
    if !is_down(&seen.contact, trial) {
        return earlier;
    }
    // Only a comparison can show that the machine runs an undone change again.
    let is_compared = seen.update().is_some() && arrival == Arrival::Arrived;
    if earlier == Some(Failure::Undone) && !is_compared {
        return earlier;
    }
    let is_overdue = match trial {
        // A failed trial counts at once, even while a request acts on the machine. The rollout
        // keeps the other machines back only for a limited time. If the verdict waited for the
        // request to end, they could get the change first.
        Trial::Failed if fails_own_trial => true,
        Trial::Watched(_) => false,
        Trial::Failed | Trial::Passed => {
            let recorded_at = change.recorded_at.unwrap_or(seen.now);
            let has_lasted = seen.time_since(seen.unhealthy_since.max(recorded_at)) >= settle;
            let may_recover = is_return_awaited(last, seen) && !stays_unusable(seen, settle);
            (has_lasted || is_powered_off_sick(change, seen)) && !may_recover
        }
    };
    if earlier.is_none() && !(is_overdue && is_blamed(last, seen)) {
        None
    } else if seen.contact.response().is_some() {
        Some(Failure::Unhealthy)
    } else {
        Some(Failure::Lost)
    }
}

/// Whether a controller of Talos still fails long after the boot of the change. Early in any boot, some
/// controllers fail until their volumes are mounted.
fn stays_unusable(seen: &Observation<'_>, settle: Duration) -> bool {
    seen.is_unusable
        && seen
            .booted_at
            .is_some_and(|at| seen.time_since(at) >= SETTLES_PER_TRIAL * settle)
}

/// Whether Ichor has powered off a worker that had fallen sick with its change. The verdict cannot
/// wait for the settle time, because no later reading would give one.
fn is_powered_off_sick(change: &Unproven, seen: &Observation<'_>) -> bool {
    seen.contact == Contact::PoweredOff && fell_sick_before_power_off(change, seen)
}

/// Whether a request still gives the machine time to come back.
fn is_return_awaited(last: &LastChange, seen: &Observation<'_>) -> bool {
    match seen.awaited {
        Awaited::No => false,
        Awaited::ByRequest => true,
        // The reboot policy is about to reboot the machine, which normally delays the verdict. But
        // if the machine has already booted its staged change, this reboot is for a later edit. The
        // policy may still skip the machine and move on, and only a verdict would then keep the
        // change from the next machine.
        Awaited::BeforePolicyReboot => {
            !(last.was_staged() && seen.contact.arrival(last.unproven()) == Arrival::Arrived)
        }
    }
}

/// Whether the objects still ask for a change that Talos or a person has taken back
/// [repair-by-hand-wins]. Adding a setting by hand to the same section counts as a repair, too.
fn is_undone(
    last: &LastChange,
    change: &Unproven,
    update: &Update,
    seen: &Observation<'_>,
) -> bool {
    let content = &change.content;
    let lacks_part = content
        .parts_still_in(&update.rendered)
        .is_newly_delivered_by(update);
    // Ichor has applied this very render, so every difference comes from somebody else.
    let was_edited = change.is_undone || seen.applied_hash == Some(update.rendered.hash());
    let differs = lacks_part
        || (was_edited && content.shares_section(update) && content.is_fully_in(&update.rendered));
    differs
        && seen.contact.arrival(Some(change)) == Arrival::Arrived
        && !has_staged_edit(last, seen)
        && !runs_later_edit(last, change, seen)
}

/// Whether a broken machine runs exactly what Ichor has sent it after its change. A part that it
/// lacks was then reverted by Ichor. The record keeps such a part if the revert was sent as a try,
/// because Talos might have taken that try back.
fn runs_later_edit(last: &LastChange, change: &Unproven, seen: &Observation<'_>) -> bool {
    let times = change.recorded_at.zip(seen.applied_at);
    last.state() == ChangeState::Failed(Failure::Unhealthy)
        && last.tried.is_none()
        && times.is_some_and(|(changed, applied)| changed < applied)
        && seen.running_hash == seen.applied_hash
}

/// Returns the record that says that the change is in this state.
fn record_for_state(
    state: ChangeState,
    last: &LastChange,
    seen: &Observation<'_>,
    trial: Trial,
) -> Record {
    let failed = match state {
        ChangeState::Settled => return Record::default(),
        ChangeState::Unanswered
        | ChangeState::Trying
        | ChangeState::Staged
        | ChangeState::Settling => {
            // The gate holds a correction by this verdict, so one healthy reading must not end it.
            // If the call was lost, the trial is yet to come.
            let is_on_trial = last.record.verdict() == Some(Verdict::Retrying)
                && (matches!(trial, Trial::Watched(_)) || state == ChangeState::Unanswered)
                && !last.was_staged();
            let is_still_down = last.has_verdict() && is_down(&seen.contact, trial);
            (is_on_trial || is_still_down).then(|| Verdict::Retrying.into())
        }
        ChangeState::Failed(failure) => {
            let known = seen.patches.unwrap_or(last.record.failed_patches());
            let patches: Vec<String> = known.iter().take(PATCHES_MAX).cloned().collect();
            let message =
                describe_failure(failure, last, &patches, seen.declared, seen.cause(failure));
            Some(FailedChange {
                verdict: failure.into(),
                patches,
                message: Some(bounded(&message, EXPLANATION_MAX)),
            })
        }
        // Keep the verdict `CorrectedInPart`. Under the verdict `Corrected`, the parts that the
        // objects still have would bring the hold back.
        ChangeState::Released(Release::Corrected)
            if last.record.verdict() == Some(Verdict::CorrectedInPart)
                && last.unproven().is_some() =>
        {
            return last.record.clone();
        }
        ChangeState::Released(Release::Corrected) => Some(Verdict::Corrected.into()),
        ChangeState::Released(Release::Accepted) => Some(Verdict::Accepted.into()),
    };
    Record {
        change: last
            .unproven()
            .map(|change| change_for_state(state, change, seen, trial)),
        failed,
    }
}

/// Returns the stored change, updated for its new state and for what the reading shows.
fn change_for_state(
    state: ChangeState,
    stored: &Unproven,
    seen: &Observation<'_>,
    trial: Trial,
) -> Unproven {
    let mut change = stored.clone();
    change.is_undone = state == ChangeState::Failed(Failure::Undone);
    if seen.contact.arrival(Some(stored)) == Arrival::Arrived {
        change.replaces = None;
        change.booted_at = seen.booted_at;
    }
    // The record follows each edit that the machine has booted. With the old value in the record,
    // that part would seem undone if it returned to the objects. And after a repair by hand, Ichor
    // would send the fatal value again.
    let runs_change = matches!(
        state,
        ChangeState::Settling | ChangeState::Failed(Failure::Unhealthy)
    );
    if runs_change
        && seen.is_commit_whole
        && let Some(update) = seen.update()
    {
        let edited = stored.content.clone().with_running_edits(update);
        if !edited.is_empty() {
            change.content = edited;
        }
    }
    // A staged or undone change can stay for weeks. If an upgrade brings the machine to its tag
    // meanwhile, a revert must not lower that tag [unproven-tags-go-back].
    let lacks_change = matches!(
        state,
        ChangeState::Staged | ChangeState::Failed(Failure::Undone)
    );
    if lacks_change
        && !is_down(&seen.contact, trial)
        && let Some(update) = seen.update()
    {
        let rest = stored.content.clone().without_reached_tags(update);
        if !rest.is_empty() {
            change.content = rest;
        }
    }
    change
}
