//! Writes a change into the status of its machine: its content into `unprovenChange`, and its verdict into the condition `ChangeFailed`.

use super::defects::{cause_of_failure, show_baseline};
use super::reboot::recorded;
use super::state::{
    ChangeState, Failure, Release, failed_patches, unproven, was_corrected_in_part,
};
use super::tries::{risks_only_api_server, risks_only_kubelet};
use super::verdict::{
    Arrival, arrival, has_staged_edit, has_stayed_healthy, has_verdict, is_broken,
    is_silent_or_unhealthy, judge, revision,
};
use crate::config::configuration::Update;
use crate::config::content::Content;
use crate::machines::hold::set_condition;
use crate::machines::{Facts, Settings, Trial, Upkeep};
use crate::support::text::{LINE_MAX, listed, shorten};
use crate::support::time::as_stored;
use ichor_crds::conditions::{CHANGE_FAILED, FAILED_PATCHES, UNSAFE_TO_REBOOT, change as reason};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Maximum number of patches in the condition `FailedPatches`.
const PATCHES_MAX: usize = 32;

/// What an update means for the record of its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edit {
    /// It gets a verdict of its own. The parts of an earlier unproven change stay in the record, because either change may cause a fault.
    New,
    /// The machine works again after a failure, but has yet to stay healthy. The update may break it anew, so it joins the record, and the
    /// verdict stays.
    InRecovery,
    /// The machine is broken, and keeps a part of its change, so the verdict stays. Only what replaces an edited part joins the record: a
    /// broken machine says nothing about other settings, and they would be held on other machines. During the trial of an earlier edit, the
    /// whole update joins it, because that edit may have repaired the machine.
    BesideFailure,
    /// The machine is broken, and the update replaces its whole change. Only its parts in the same sections are recorded.
    Correction,
}

impl Edit {
    fn of(
        facts: &Facts,
        update: &Update,
        earlier: &Content,
        state: ChangeState,
        failure: Option<Failure>,
    ) -> Self {
        // Without a new record, a try that Talos has undone would be sent again and again.
        if state == ChangeState::Trying
            && (risks_only_api_server(facts, update) || risks_only_kubelet(facts, update))
        {
            return Self::New;
        }
        let is_running_rest = earlier.remains_in(&update.rendered) && !earlier.comes_with(update);
        let rest = earlier.rest_in(&update.rendered);
        let runs_some = rest.missing_before(update) != rest;
        match failure {
            None if !is_broken(facts) => Self::New,
            Some(Failure::Undone) if !earlier.is_in(&update.rendered) => {
                // What was undone may have been harmless. A trial would not keep other machines from staging the parts that still run.
                if state == ChangeState::Unanswered && runs_some && is_silent_or_unhealthy(facts) {
                    Self::BesideFailure
                } else {
                    Self::New
                }
            }
            // A record is either staged or on trial, so a staged update gets one when the verdict has ended.
            Some(Failure::Lost | Failure::Unhealthy)
                if !is_silent_or_unhealthy(facts) && state != ChangeState::Staged =>
            {
                Self::InRecovery
            }
            Some(Failure::Unhealthy) if earlier.remains_in(&update.rendered) => Self::BesideFailure,
            None if earlier.remains_in(&update.rendered) && has_staged_edit(facts) => {
                Self::BesideFailure
            }
            None | Some(_) if is_running_rest => Self::BesideFailure,
            None | Some(_) => Self::Correction,
        }
    }
}

/// Records an update in `accepted`, which is the status for after Talos's answer, and has the latest verdict. Returns the status to write before
/// the call. `state` is `Unanswered`, `Trying` or `Staged`.
pub(crate) fn note(
    accepted: &mut TalosMachineStatus,
    facts: &Facts,
    update: &Update,
    state: ChangeState,
    settings: &Settings,
) -> TalosMachineStatus {
    let mut announced = facts.machine.status.clone().unwrap_or_default();
    // Beside an earlier failed try, the new record would look undone, and the rollout would let the next machine go.
    announced.network_try.clone_from(&accepted.network_try);
    accepted
        .conditions
        .retain(|one| one.type_ != UNSAFE_TO_REBOOT);
    let before = accepted.unproven_change.clone().unwrap_or_default();
    let earlier = match Content::of_record(&before) {
        Content::Sections { .. } if arrival(facts) == Arrival::Pending => {
            Content::Parts(Vec::new())
        }
        content => content,
    };
    let verdict = judge(facts, settings);
    let edit = Edit::of(facts, update, &earlier, state, verdict.failure());
    for status in [&mut *accepted, &mut announced] {
        show_baseline(status, facts, edit != Edit::New);
    }
    let content = match edit {
        // If the parts that it runs stayed in the record, their failure elsewhere would hold a reboot that does not bring them.
        Edit::New if state == ChangeState::Staged && has_stayed_healthy(facts, settings) => {
            earlier.followed_by(update).missing_before(update)
        }
        Edit::New | Edit::InRecovery => earlier.followed_by(update),
        Edit::Correction => earlier.followed_by(update).within(&earlier),
        Edit::BesideFailure => {
            // The verdict is stored before the call. If the process were killed in between, the next one would wait for the trial of this
            // update before it judges, and other machines could stage the failed change meanwhile.
            if verdict.failure().is_some() {
                show(&mut announced, facts, verdict);
            }
            let may_be_repaired =
                state == ChangeState::Unanswered && matches!(facts.trial, Trial::Watched(_));
            // The boot into a staged edit may end all contact, and nothing would show then which value the machine has got.
            let stages_edit = state == ChangeState::Staged && is_broken(facts);
            let edited = earlier
                .with_replacements(update)
                .with_new_parts(update, |_| may_be_repaired)
                .with_edits(&update.rendered, |_| state == ChangeState::Unanswered);
            // Edits are recorded only with the answer. After a lost call, they would look undone.
            if let Some((record, sum)) = accepted.unproven_change.as_mut().zip(edited.to_record())
                && (verdict.failure() == Some(Failure::Unhealthy)
                    || state == ChangeState::Unanswered
                    || stages_edit)
            {
                record.parts = sum.parts;
            }
            return announced;
        }
    };
    // A revert ends the record only with its answer. If the call were lost after an earlier end, nothing would hold the change that still runs.
    let Some(mut record) = content.to_record() else {
        forget(accepted);
        if edit == Edit::Correction {
            show(accepted, facts, ChangeState::Released(Release::Corrected));
        }
        return announced;
    };
    let boot = facts.running().and_then(|seen| seen.boot_id.clone());
    record.staged_on = boot.filter(|_| state == ChangeState::Staged);
    // A staged change is noted in each reconcile. A new time would end its `tryAgain`, and would be a write each time.
    let is_still_staged = state == ChangeState::Staged
        && (&before.staged_on, &before.parts) == (&record.staged_on, &record.parts);
    let recorded_at = before.recorded_at.filter(|_| is_still_staged);
    record.recorded_at = recorded_at.or(Some(Time(as_stored(facts.now))));
    accepted.unproven_change = Some(Box::new(record.clone()));
    // Only the status before the call names the configuration that it replaces. Without that, a lost call would look like a repair by hand.
    record.replaces =
        revision(facts).filter(|_| state == ChangeState::Unanswered && content.comes_with(update));
    announced.unproven_change = Some(Box::new(record));
    if edit != Edit::InRecovery {
        for status in [accepted, &mut announced] {
            set_condition(
                status,
                facts,
                CHANGE_FAILED,
                (edit == Edit::Correction).then_some(RETRYING),
            );
            set_condition(status, facts, FAILED_PATCHES, None);
        }
    }
    announced
}

/// The status, the reason and the message of the condition `ChangeFailed`.
type Verdict = (bool, &'static str, &'static str);

const RETRYING: Verdict = (
    false,
    reason::RETRYING,
    "the machine has yet to become healthy with the correction of a failed change",
);

/// Writes a state.
pub(crate) fn show(status: &mut TalosMachineStatus, facts: &Facts, state: ChangeState) {
    if matches!(
        state,
        ChangeState::Settling | ChangeState::Failed(Failure::Unhealthy)
    ) {
        follow_edits(status, facts);
    }
    let verdict = match state {
        ChangeState::Settled => return forget(status),
        ChangeState::Unanswered
        | ChangeState::Trying
        | ChangeState::Staged
        | ChangeState::Settling => {
            (has_verdict(facts) && is_silent_or_unhealthy(facts)).then_some(RETRYING)
        }
        ChangeState::Failed(failure) => return show_failure(status, facts, failure),
        ChangeState::Released(Release::Corrected)
            if was_corrected_in_part(&facts.machine) && status.unproven_change.is_some() =>
        {
            return;
        }
        ChangeState::Released(Release::Corrected) => Some((
            false,
            reason::CORRECTED,
            "the objects have no part of the failed change any more",
        )),
        ChangeState::Released(Release::Accepted) => Some((
            false,
            reason::ACCEPTED,
            "a person has accepted that the failed change goes on",
        )),
    };
    set_condition(status, facts, CHANGE_FAILED, verdict);
    set_condition(status, facts, FAILED_PATCHES, None);
    show_arrival(status, facts, None);
}

/// Updates the parts whose edit the machine has booted. With the old value in the record, that part would seem undone if it returned, and
/// after a repair by hand, the fatal part would be sent again.
fn follow_edits(status: &mut TalosMachineStatus, facts: &Facts) {
    if let Some(update) = facts.update().filter(|_| facts.edits_end_in.is_none())
        && let Some(record) = &mut status.unproven_change
        && let Some(edited) = Content::of_record(record)
            .with_running_edits(update)
            .to_record()
    {
        record.parts = edited.parts;
    }
}

fn show_failure(status: &mut TalosMachineStatus, facts: &Facts, failure: Failure) {
    let stored = || failed_patches(&facts.machine).map(str::to_owned).collect();
    let mut patches: Vec<String> = facts.failed_patches.clone().unwrap_or_else(stored);
    patches.truncate(PATCHES_MAX);
    let mut failed = content(&facts.machine).unwrap_or(Content::Parts(Vec::new()));
    if let Some(declared) = facts
        .declared()
        .filter(|declared| failed.remains_in(declared))
    {
        failed = failed.rest_in(declared);
    }
    let (reason, outcome) = match failure {
        Failure::Undone => (reason::UNDONE, "it was undone"),
        Failure::Unhealthy => (reason::UNHEALTHY, "the machine has not stayed healthy"),
        Failure::Lost => (reason::LOST, "the machine has stopped responding"),
    };
    let outcome = match (failure, cause_of_failure(facts, failure)) {
        (Failure::Unhealthy, Some(cause)) => cause,
        (Failure::Undone, Some(cause)) => format!("{outcome}. {cause}"),
        (Failure::Lost, _) | (_, None) => outcome.to_owned(),
    };
    let text = format!(
        "{} has failed, and no other machine gets it: {outcome}",
        describe(&failed, &patches)
    );
    set_condition(status, facts, CHANGE_FAILED, Some((true, reason, &text)));
    let names = patches.join(", ");
    set_condition(
        status,
        facts,
        FAILED_PATCHES,
        (!patches.is_empty()).then_some((true, CHANGE_FAILED, &names)),
    );
    show_arrival(status, facts, Some(failure));
}

fn show_arrival(status: &mut TalosMachineStatus, facts: &Facts, failure: Option<Failure>) {
    if let Some(record) = &mut status.unproven_change {
        record.undone = (failure == Some(Failure::Undone)).then_some(true);
        record
            .replaces
            .take_if(|_| arrival(facts) == Arrival::Arrived);
    }
}

/// Names the parts of a change, and their patches.
pub(super) fn describe(change: &Content, patches: &[String]) -> String {
    let only_removes =
        matches!(change, Content::Parts(parts) if parts.iter().all(|part| part.after.is_none()));
    let what = if only_removes {
        "a removal from"
    } else {
        "a change of"
    };
    format!(
        "{what} {}{}",
        short(&Vec::from_iter(change.paths())),
        in_patches(patches)
    )
}

/// ` in patch firewall`
pub(crate) fn in_patches(patches: &[String]) -> String {
    match patches {
        [] => String::new(),
        [_] => format!(" in patch {}", short(patches)),
        [..] => format!(" in patches {}", short(patches)),
    }
}

fn short(names: &[String]) -> String {
    shorten(&listed(names), LINE_MAX / 4)
}

/// Ends the record.
pub(crate) fn forget(status: &mut TalosMachineStatus) {
    status.unproven_change = None;
    status
        .conditions
        .retain(|one| one.type_ != CHANGE_FAILED && one.type_ != FAILED_PATCHES);
}

/// Returns the content of the recorded change.
pub(crate) fn content(machine: &TalosMachine) -> Option<Content> {
    unproven(machine).map(Content::of_record)
}

/// Whether somebody else has saved a configuration for the next boot of a machine that runs an unproven change.
pub(crate) fn may_have_staged_repair(facts: &Facts, upkeep: &Upkeep) -> bool {
    let is_foreign = upkeep.staged.is_some() && upkeep.staged.as_deref() != recorded(facts);
    is_foreign && unproven(&facts.machine).is_some() && arrival(facts) != Arrival::Pending
}
