//! Writes a change into the status of its machine: its content into `unprovenChange`, and its verdict into the condition `ChangeFailed`.

use super::reboot::recorded;
use super::state::{ChangeState, Failure, Release, unproven};
use super::tries::risks_only_api_server;
use super::verdict::{Arrival, arrival, has_verdict, is_broken, is_unwell, judge, revision};
use crate::config::configuration::Update;
use crate::config::content::Content;
use crate::machines::hold::set_condition;
use crate::machines::{Facts, Settings, Upkeep};
use crate::support::time::as_stored;
use ichor_crds::conditions::{CHANGE_FAILED, UNSAFE_TO_REBOOT, change as reason};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Records an update in `accepted`, which is the status for after Talos's answer, and has the latest verdict. Returns the status to write before
/// the call. `state` is `Unanswered`, `Trying` or `Staged`.
///
/// The parts of an earlier unproven change stay, because either change may cause a fault. But a broken machine says nothing about other edits. If
/// they became parts of its change, they would be held elsewhere, and their revert would count as its correction.
pub(crate) fn note(
    accepted: &mut TalosMachineStatus,
    facts: &Facts,
    update: &Update,
    state: ChangeState,
    settings: &Settings,
) -> TalosMachineStatus {
    let mut announced = facts.machine.status.clone().unwrap_or_default();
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
    // Only this record keeps a reverted try of the API server from being repeated.
    let needs_record = state == ChangeState::Trying && risks_only_api_server(facts, update);
    let verdict = judge(facts, settings);
    let failure = verdict.failure();
    // A machine that works again keeps its verdict until it has stayed healthy. An edit in that time may break it anew, and needs a record. A
    // staged edit gets one when the verdict has ended.
    let is_recovering = matches!(failure, Some(Failure::Lost | Failure::Unhealthy))
        && !is_unwell(facts)
        && state != ChangeState::Staged;
    let is_broken = (is_broken(facts) || failure.is_some()) && !needs_record && !is_recovering;
    let runs_it = failure == Some(Failure::Unhealthy) || !earlier.comes_with(update);
    if is_broken && earlier.is_in(&update.rendered) && runs_it {
        // If the process is killed now, the next one would wait for the trial of this edit before it judges.
        if failure.is_some() {
            show(&mut announced, facts, verdict);
        }
        return announced;
    }
    let sum = earlier.followed_by(update);
    let content = if is_broken { sum.within(&earlier) } else { sum };
    let Some(mut record) = content.to_record() else {
        accepted.unproven_change = None;
        let released = ChangeState::Released(Release::Corrected);
        show(
            accepted,
            facts,
            if is_broken {
                released
            } else {
                ChangeState::Settled
            },
        );
        return announced;
    };
    let boot = facts.running().and_then(|seen| seen.boot_id.clone());
    record.staged_on = boot.filter(|_| state == ChangeState::Staged);
    let is_still_staged = state == ChangeState::Staged
        && (&before.staged_on, &before.parts) == (&record.staged_on, &record.parts);
    let recorded_at = before.recorded_at.filter(|_| is_still_staged);
    record.recorded_at = recorded_at.or(Some(Time(as_stored(facts.now))));
    accepted.unproven_change = Some(Box::new(record.clone()));
    record.replaces =
        revision(facts).filter(|_| state == ChangeState::Unanswered && content.comes_with(update));
    announced.unproven_change = Some(Box::new(record));
    if needs_record || !is_recovering {
        for status in [accepted, &mut announced] {
            set_condition(status, facts, CHANGE_FAILED, is_broken.then_some(RETRYING));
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
    let verdict = match state {
        ChangeState::Settled => return forget(status),
        ChangeState::Unanswered
        | ChangeState::Trying
        | ChangeState::Staged
        | ChangeState::Settling => (has_verdict(facts) && is_unwell(facts)).then_some(RETRYING),
        ChangeState::Failed(Failure::Undone) => Some((
            true,
            reason::UNDONE,
            "the last change was undone, so no other machine gets it",
        )),
        ChangeState::Failed(Failure::Unhealthy) => Some((
            true,
            reason::UNHEALTHY,
            "the machine has not stayed healthy with its last change, so no other machine gets it",
        )),
        ChangeState::Failed(Failure::Lost) => Some((
            true,
            reason::LOST,
            "the machine has stopped answering after its last change, so no other machine gets it",
        )),
        ChangeState::Released(Release::Corrected) => Some((
            false,
            reason::CORRECTED,
            "the objects no longer have the change that has failed",
        )),
        ChangeState::Released(Release::Accepted) => Some((
            false,
            reason::ACCEPTED,
            "a person has accepted that the failed change goes on",
        )),
    };
    set_condition(status, facts, CHANGE_FAILED, verdict);
    if let Some(record) = &mut status.unproven_change {
        record.undone = (state == ChangeState::Failed(Failure::Undone)).then_some(true);
        record
            .replaces
            .take_if(|_| arrival(facts) == Arrival::Arrived);
    }
}

/// Ends the record.
pub(crate) fn forget(status: &mut TalosMachineStatus) {
    status.unproven_change = None;
    status.conditions.retain(|one| one.type_ != CHANGE_FAILED);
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
