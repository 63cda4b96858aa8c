//! Decides when a change that needs a reboot is staged, and when it is withdrawn again
//! [send-with-reboot]. At rest, the next boot of a machine has its running configuration.

use crate::config::configuration::Update;
use crate::earlier::change::parts_of_inherited_id;
use crate::last_change::{
    ChangeState, Content, ID_LENGTH, reboot_record, staged_record, unproven_content,
};
use crate::machines::change::gate::has_failed_elsewhere;
use crate::machines::change::reboot::{
    delivery_response, is_delivery_open, is_reboot_recorded, is_rebooting, pending_id,
    was_requested,
};
use crate::machines::change::record::record_withdrawal;
use crate::machines::change::stage::{has_lost_stage, next_hash, saved_stage};
use crate::machines::change::tries::running_hash;
use crate::machines::change::verdict::{has_stayed_healthy, is_broken};
use crate::machines::hold::{Hold, Outlook};
use crate::machines::{Facts, Report, Settings};
use crate::talos::membership::is_healthy;
use crate::{MachineExt as _, Next};
use ichor_crds::{
    Acceptance, DeliveryOutcome, StagePurpose, StageState, StagedRecord, TalosMachineStatus,
};

/// The call that replaces the staged configuration of a machine. Talos has no call for that, so Ichor
/// sends the running configuration again. `C` is the connection on which the machine was just read
/// [same-connection].
#[derive(Debug)]
pub struct WithdrawalPlan<C> {
    /// The connection on which the call is sent.
    pub connection: C,
    /// Hash of the running configuration.
    pub hash: String,
    /// The status to store before the call. It tells an operation that the change is no longer staged.
    pub announced: TalosMachineStatus,
    /// The report to write if Talos accepts the call.
    pub report: Report,
}

/// Returns why an update that needs a reboot is staged now; `None` if it stays pending.
pub(super) fn purpose(facts: &Facts, update: &Update, settings: &Settings) -> Option<StagePurpose> {
    if needs_repair_at_next_boot(facts, update, settings) {
        Some(StagePurpose::Repair)
    } else if is_accepted(facts, &pending_id(facts, update)) {
        Some(StagePurpose::Accepted)
    } else if is_delivery_open(facts) {
        Some(StagePurpose::Reboot)
    } else {
        None
    }
}

/// Whether a change has broken the machine, so that a power cycle should heal it.
///
/// A single failed read can make a machine look broken, and so can the boot into a good change. An
/// update that leaves the last change alone therefore waits until the fault has lasted.
fn needs_repair_at_next_boot(facts: &Facts, update: &Update, settings: &Settings) -> bool {
    let edits_last_change =
        || unproven_content(&facts.machine).is_some_and(|change| change.is_touched_by(update));
    is_broken(facts)
        && !is_healthy(&facts.machine)
        && (ChangeState::of(&facts.machine).is_judged()
            || facts.ages.unhealthy >= settings.settle
            || edits_last_change())
}

fn is_accepted(facts: &Facts, change: &str) -> bool {
    let entry = Acceptance::new(Acceptance::STAGE, change);
    let cluster = facts.cluster.as_ref();
    cluster.is_ok_and(|cluster| cluster.spec.accept.contains(&entry))
}

/// Whether the machine has an update on its disk, and the record has this purpose.
pub(super) fn is_staged(facts: &Facts, update: &Update, purpose: StagePurpose) -> bool {
    saved_stage(facts).is_some_and(|staged| {
        staged.config_hash == update.rendered.hash() && staged.purpose == Some(purpose)
    })
}

/// Whether Ichor's stage has lost its reason, and can be withdrawn now. `status` is the one after this
/// reading, and `hold` is what keeps the rendered configuration from the machine.
pub(super) fn must_withdraw(
    status: &TalosMachineStatus,
    facts: &Facts,
    hold: Option<&Hold>,
    settings: &Settings,
) -> bool {
    let Some(staged) = &status.staged else {
        return false;
    };
    let is_stopping = facts.requests.was_told_to_stop && !facts.requests.is_reboot;
    let is_in_try = may_be_in_foreign_try(facts) && facts.ages.foreign_try < settings.overdue;
    let stage = facts.running().and_then(|seen| seen.stage.as_deref());
    let may_send = facts.upkeep.is_some()
        && matches!(stage, Some("running" | "booting"))
        && !facts.requests.holds_configurations
        && !is_stopping
        && !is_in_try;
    may_send
        && !has_reason(facts, staged, hold, settings)
        && (facts.paused().is_none() || must_withdraw_in_pause(facts, staged))
}

/// Whether a stage must go although its machine is paused. People pause in order to use talosctl, so
/// Ichor must be sure that it replaces only its own stage, and makes no try permanent.
fn must_withdraw_in_pause(facts: &Facts, staged: &StagedRecord) -> bool {
    let is_own = next_hash(facts) == Some(&staged.config_hash);
    is_own && runs_as_when_staged(facts, staged) && is_failed_or_undeclared(facts, staged)
}

fn runs_as_when_staged(facts: &Facts, staged: &StagedRecord) -> bool {
    let Some(running) = running_hash(facts) else {
        return false;
    };
    match &staged.running_hash {
        Some(recorded) => recorded == running,
        // The record is from before an upgrade of Ichor.
        None => {
            facts.machine.applied_hash() == Some(running)
                || facts
                    .update()
                    .is_some_and(|update| update.differences.is_empty() || has_id(staged, update))
        }
    }
}

fn is_failed_or_undeclared(facts: &Facts, staged: &StagedRecord) -> bool {
    let recorded = unproven_content(&facts.machine)
        .filter(|_| ChangeState::of(&facts.machine) == ChangeState::Staged);
    // Half of a commit may have another render.
    let update = facts
        .update()
        .filter(|_| facts.objects.edits_end_in.is_none());
    match (update, recorded) {
        (Some(update), _) if update.rendered.hash() == staged.config_hash => {
            has_failed_elsewhere(facts, &Content::NOTHING.followed_by(update))
        }
        (Some(_), None) => true,
        (Some(update), Some(change)) => {
            !change.is_fully_in(&update.rendered) || has_failed_elsewhere(facts, &change)
        }
        (None, Some(change)) => has_failed_elsewhere(facts, &change),
        (None, None) => false,
    }
}

/// Whether a stage stays although this reconcile does not send it.
pub(super) fn has_reason(
    facts: &Facts,
    staged: &StagedRecord,
    hold: Option<&Hold>,
    settings: &Settings,
) -> bool {
    if is_reboot_recorded(facts) || (is_rebooting(facts, settings) && was_requested(facts)) {
        return true;
    }
    if staged.state == StageState::Withdrawing {
        return false;
    }
    // Half of a commit may have another render.
    let is_still_wanted = hold.is_some_and(|hold| hold.outlook != Outlook::Lasts)
        && (facts.objects.edits_end_in.is_some()
            || facts
                .update()
                .is_none_or(|update| update.rendered.hash() == staged.config_hash));
    match staged.purpose {
        // A machine whose fault comes and goes keeps its repair.
        Some(StagePurpose::Repair) => !has_stayed_healthy(facts, settings),
        _ if is_broken(facts) && !has_lost_stage(facts) => true,
        Some(StagePurpose::Accepted) => {
            let published = reboot_record(&facts.machine);
            let mut ids = staged
                .change
                .iter()
                .chain(published.and_then(|it| it.change.as_ref()));
            is_still_wanted && ids.any(|change| is_accepted(facts, change))
        }
        Some(StagePurpose::Reboot) => {
            is_still_wanted && delivery_response(facts) == Some(DeliveryOutcome::Staged)
        }
        None => false,
    }
}

/// Whether the machine runs another configuration than when Ichor staged its change. A person may be
/// trying it with talosctl, and a withdrawal would make that try permanent.
pub fn may_be_in_foreign_try(facts: &Facts) -> bool {
    let (Some(staged), Some(update)) = (staged_record(&facts.machine), facts.update()) else {
        return false;
    };
    staged
        .change
        .as_ref()
        .is_some_and(|id| id.len() == ID_LENGTH)
        && staged.config_hash == update.rendered.hash()
        && !has_lost_stage(facts)
        && !has_id(staged, update)
        && running_hash(facts) != facts.machine.applied_hash()
}

/// Whether a stage has the ID of an update, which shows that the machine still lacks the same parts.
fn has_id(staged: &StagedRecord, update: &Update) -> bool {
    let ids = [
        update.id(),
        update.id_of(parts_of_inherited_id(&update.parts)),
    ];
    staged.change.as_ref().is_some_and(|id| ids.contains(id))
}

/// Plans a withdrawal. `report` is that of a machine that gets no call.
pub(super) fn withdrawal<C>(
    facts: &Facts,
    connection: C,
    mut report: Report,
    settings: &Settings,
) -> WithdrawalPlan<C> {
    let mut announced = facts.machine.status.clone().unwrap_or_default();
    if let Some(staged) = &mut announced.staged {
        staged.state = StageState::Withdrawing;
    }
    announced
        .delivery
        .take_if(|delivery| delivery.outcome == DeliveryOutcome::Staged);
    record_withdrawal(&mut report.status, facts, settings);
    report.next = Next::After(settings.watch);
    WithdrawalPlan {
        connection,
        hash: running_hash(facts).unwrap_or_default().to_owned(),
        announced,
        report,
    }
}
