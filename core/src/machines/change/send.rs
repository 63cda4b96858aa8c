//! Decides how sending a configuration alters a machine's [`Record`]: its last change
//! (`status.unprovenChange`), and the verdict on that change (`status.failedChange`).
//!
//! A call or its response may be lost. So each call has two records: one to store before the call,
//! and one to store after Talos has accepted it.

use super::blame::{has_staged_edit, has_stayed_healthy, is_blamed, is_broken, is_down};
use super::contact::Arrival;
use super::judge::{Judgement, judge};
use super::observation::Observation;
use crate::common::time::truncate_to_seconds;
use crate::config::configuration::Update;
use crate::last_change::{ChangeState, Content, Failure, LastChange, Record, Unproven};
use crate::machines::Trial;
use ichor_crds::{FailedChange, Verdict};
use ichor_machineconfig::Part;
use std::time::Duration;

/// The configuration that a machine is about to get.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Call<'a> {
    /// The running configuration, sent again to replace the staged one.
    Withdrawal,
    /// A changed configuration.
    Update(&'a Update, Mode),
}

/// How a changed configuration takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// At once.
    Apply,
    /// At once, and Talos reverts it unless Ichor can still connect.
    TryNetwork,
    /// At once, and Talos reverts it unless the API server and the kubelet of the only control
    /// plane work.
    TryOnlyControlPlane,
    /// At the next boot.
    Stage,
}

/// What a call does to the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendTransition {
    /// The update gets a verdict of its own. The parts of an earlier unproven change stay in the
    /// record, because either change may cause a fault.
    New,
    /// The update reverts all of a change that has not broken the machine. The record ends.
    Revert,
    /// The machine works again after a failure, but has yet to stay healthy. The update may break
    /// it anew, so the update joins the record, and the verdict stays.
    InRecovery,
    /// The machine is broken, and keeps a part of its change, so the verdict stays.
    BesideFailure,
    /// The machine is broken, and the update replaces its whole change. Only the update's parts in
    /// the same sections are recorded, and they get a verdict of their own.
    Correction,
    /// The machine is broken, and the update only reverts its change. The record ends when the revert
    /// takes effect.
    RevertOfFailure,
    /// Ichor withdraws the staged configuration. Only what the machine runs stays in the record.
    Withdrawal,
}

/// The result of [`on_send`].
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) transition: SendTransition,
    /// The record to store before the call. It remains if the call or its response is lost.
    pub(super) before: Record,
    /// The record to store when Talos has accepted the call.
    pub(super) after: Record,
}

/// Returns the records to store before and after a call. The last change is first judged by `seen`,
/// the latest reading of the machine, because what an update means depends on whether that change
/// has failed.
pub(super) fn on_send(
    last: &LastChange,
    call: Call<'_>,
    seen: &Observation<'_>,
    trial: Trial,
    settle: Duration,
) -> Sent {
    let judgement = judge(last, seen, trial, settle);
    let Call::Update(update, mode) = call else {
        return Sent {
            transition: SendTransition::Withdrawal,
            before: last.record.clone(),
            after: without_staged_parts(last, judgement, seen),
        };
    };
    let earlier = match &judgement.record.change {
        // A record of whole sections has no values, so it cannot show what an update reverts. If
        // that change has not arrived, drop it: the update has all that the machine will get.
        Some(Unproven {
            content: Content::Sections { .. },
            ..
        }) if seen.contact.arrival(last.unproven()) == Arrival::Pending => Content::NOTHING,
        Some(change) => change.content.clone(),
        None => Content::NOTHING,
    };
    let sending = Sending {
        last,
        seen,
        trial,
        update,
        mode,
        failure: judgement.transition.state_after(last.state()).failure(),
        judged: judgement.record,
        earlier,
    };
    match sending.relation() {
        Relation::New => sending.new_change(settle),
        Relation::InRecovery => sending.in_recovery(),
        Relation::BesideFailure => sending.beside_failure(),
        Relation::Correction => sending.correction(),
    }
}

/// Returns the record of a machine whose staged configuration is gone.
fn without_staged_parts(last: &LastChange, judgement: Judgement, seen: &Observation<'_>) -> Record {
    let is_staged = judgement.transition.state_after(last.state()) == ChangeState::Staged;
    let mut record = judgement.record;
    let Some(change) = &mut record.change else {
        return record;
    };
    match seen.update() {
        Some(update) if is_staged || has_staged_edit(last, seen) => {
            change.content = change.content.running_before(update);
        }
        None if is_staged => change.content = Content::NOTHING,
        Some(_) | None => {}
    }
    if is_staged {
        change.staged_on = None;
    }
    if change.content.is_empty() {
        return Record::default();
    }
    record
}

impl SendTransition {
    /// Whether the update goes to a machine whose change has failed, or is about to.
    pub(super) fn follows_failure(self) -> bool {
        match self {
            Self::New | Self::Revert | Self::Withdrawal => false,
            Self::InRecovery | Self::BesideFailure | Self::Correction | Self::RevertOfFailure => {
                true
            }
        }
    }
}

/// How an update relates to the recorded change. Each case leads to the [`SendTransition`] of the
/// same name, unless the update reverts everything that was recorded.
enum Relation {
    New,
    InRecovery,
    BesideFailure,
    Correction,
}

/// An update, and what is known about its machine.
struct Sending<'a> {
    /// The last change as the machine's status has it.
    last: &'a LastChange,
    /// The latest reading of the machine and its objects.
    seen: &'a Observation<'a>,
    trial: Trial,
    update: &'a Update,
    mode: Mode,
    /// The stored record, updated by `judge` with the latest reading of the machine.
    judged: Record,
    /// How the machine's previous change has failed; `None` if it has not.
    failure: Option<Failure>,
    /// What the machine's previous change sets or removes. Empty if no change is unproven.
    earlier: Content,
}

impl Sending<'_> {
    fn relation(&self) -> Relation {
        // Without a new record, a try that Talos has undone would be sent again and again.
        if self.mode == Mode::TryOnlyControlPlane {
            return Relation::New;
        }
        let rendered = &self.update.rendered;
        let is_down = is_down(&self.seen.contact, self.trial);
        let keeps_earlier_part = self.earlier.is_partly_in(rendered);
        match self.failure {
            None if !is_broken(self.last, self.seen, self.trial) => Relation::New,
            Some(Failure::Undone) if !self.earlier.is_fully_in(rendered) => {
                // The undone parts may have been harmless, and the parts that still run may be the
                // cause. A new trial would not keep other machines from staging those.
                let rest = self.earlier.parts_still_in(rendered);
                let runs_some_part = rest.missing_before(self.update) != rest;
                if self.mode == Mode::Apply && runs_some_part && is_down {
                    Relation::BesideFailure
                } else {
                    Relation::New
                }
            }
            // The record cannot describe a staged change and a running one at once. So a staged
            // update gets its own record only after the verdict on the running change has ended.
            Some(Failure::Lost | Failure::Unhealthy) if !is_down && self.mode != Mode::Stage => {
                Relation::InRecovery
            }
            Some(Failure::Unhealthy) if keeps_earlier_part => Relation::BesideFailure,
            None | Some(Failure::Lost)
                if keeps_earlier_part && has_staged_edit(self.last, self.seen) =>
            {
                Relation::BesideFailure
            }
            None | Some(_)
                if keeps_earlier_part && !self.earlier.is_newly_delivered_by(self.update) =>
            {
                Relation::BesideFailure
            }
            None | Some(_) => Relation::Correction,
        }
    }

    fn new_change(&self, settle: Duration) -> Sent {
        let mut content = self.earlier.followed_by(self.update);
        // If the parts that the machine runs stayed in the record, their failure on another machine
        // would hold a reboot that does not bring them. On a machine that was sick before it got
        // those parts, they would never be proven.
        let was_sick_before = self.trial == Trial::Passed
            && !self.last.was_staged()
            && !is_blamed(self.last, self.seen);
        if self.mode == Mode::Stage
            && (was_sick_before || has_stayed_healthy(self.seen, self.trial, settle))
        {
            content = content.missing_before(self.update);
        }
        let content = self.with_outgoing_until_boot(content, Part::is_tag);
        if content.is_empty() {
            return self.revert(SendTransition::Revert, None);
        }
        // The parts that the machine gets again may be the cause of the failure. The verdict lets the
        // gate keep them from machines that would not wait for the trial. It stays if the call has
        // to be repeated.
        let repeats_undone_part = (self.failure == Some(Failure::Undone)
            || self.judged.verdict() == Some(Verdict::Retrying))
            && matches!(self.mode, Mode::Apply | Mode::TryNetwork)
            && self.earlier.is_newly_delivered_by(self.update);
        // The same goes for the try of a broken control plane, which replaces the verdict on its change.
        let keeps_failed_part = self.mode == Mode::TryOnlyControlPlane
            && is_broken(self.last, self.seen, self.trial)
            && self.earlier.is_partly_in(&self.update.rendered);
        let verdict = (repeats_undone_part || keeps_failed_part).then_some(Verdict::Retrying);
        self.start_new_record(SendTransition::New, content, verdict)
    }

    fn in_recovery(&self) -> Sent {
        let content = self.earlier.followed_by(self.update);
        // `judge` normally releases a change whose parts are all reverted, so some part remains.
        if content.is_empty() {
            return self.revert(SendTransition::InRecovery, None);
        }
        let change = self.change_after_response(content);
        Sent {
            transition: SendTransition::InRecovery,
            before: Record {
                change: Some(self.change_before_response(&change)),
                ..self.last.record.clone()
            },
            after: Record {
                change: Some(change),
                ..self.judged.clone()
            },
        }
    }

    /// Keeps the verdict, and adds to the record only the values that replace its edited parts. A
    /// machine that is broken anyway proves nothing about the update's other settings, and
    /// recording them would hold them on all other machines. A tag is recorded nevertheless, because
    /// its revert could not lower it otherwise.
    fn beside_failure(&self) -> Sent {
        // The verdict is stored before the call. If the process were killed in between, the next
        // one would wait for the trial of this update before it judges, and other machines could
        // stage the failed change meanwhile.
        let before = if self.failure.is_some() {
            self.judged.clone()
        } else {
            self.last.record.clone()
        };
        let is_applied = self.mode == Mode::Apply;
        // An earlier edit that is still on trial may have repaired the machine. This update may
        // then break it anew, so all of it joins the record.
        let may_be_repaired = is_applied && matches!(self.trial, Trial::Watched(_));
        let stages_in_recovery = self.stages_in_recovery();
        let edited = self
            .earlier
            .clone()
            .with_replacements(self.update)
            .with_new_parts(self.update, |part| {
                part.is_tag() || may_be_repaired || stages_in_recovery
            })
            .with_edits(&self.update.rendered, |_| is_applied);
        // The boot into a staged edit may end all contact, and nothing would show then which value
        // the machine has got.
        let stages_edit = self.mode == Mode::Stage && is_broken(self.last, self.seen, self.trial);
        // Edits are recorded only with Talos's response. After a lost call, they would look undone.
        let mut after = self.judged.clone();
        if let Some(change) = &mut after.change
            && !edited.is_empty()
            && (self.failure == Some(Failure::Unhealthy)
                || is_applied
                || stages_edit
                || stages_in_recovery)
        {
            change.content = edited;
        }
        // The call also replaces a staged correction, so no boot is left to wait for.
        if is_applied
            && let Some(change) = &mut after.change
            && self.seen.contact.arrival(Some(change)) == Arrival::Pending
        {
            change.staged_on = None;
        }
        Sent {
            transition: SendTransition::BesideFailure,
            before,
            after,
        }
    }

    /// Whether the update is staged on a machine that works again, or may do so because Talos has yet to
    /// restart its failed controller. The next boot may break it anew, so all of the update is recorded.
    fn stages_in_recovery(&self) -> bool {
        self.mode == Mode::Stage
            && (!is_down(&self.seen.contact, self.trial) || self.seen.awaits_controller)
    }

    fn correction(&self) -> Sent {
        // A revert that is still on trial may have repaired the machine. This update may then break
        // it anew, so all of it is recorded.
        let follows_revert = self.earlier.is_empty()
            && self.mode == Mode::Apply
            && matches!(self.trial, Trial::Watched(_));
        // So may a repair by hand, which shows only when Talos restarts the failed controller.
        let follows_repair = self.mode == Mode::Apply
            && self.seen.awaits_controller
            && !self.earlier.parts().is_empty()
            && self.earlier.missing_before(self.update) == self.earlier;
        let mut content = self.earlier.followed_by(self.update);
        if !follows_revert && !follows_repair && !self.stages_in_recovery() {
            content = content.limited_to_sections_of(&self.earlier);
        }
        // The machine runs the failed parts until its boot. If they returned to the objects meanwhile,
        // only the record would keep them from other machines.
        let has_failed_parts = self.mode == Mode::Stage && !self.earlier.parts().is_empty();
        if content.is_empty() && has_failed_parts {
            return self.staged_revert();
        }
        let content = self.with_outgoing_until_boot(content, |_| true);
        if content.is_empty() {
            return self.revert(SendTransition::RevertOfFailure, Some(Verdict::Corrected));
        }
        self.start_new_record(SendTransition::Correction, content, Some(Verdict::Retrying))
    }

    /// Keeps in the record the parts that the machine runs, if it runs any.
    fn staged_revert(&self) -> Sent {
        let mut sent = self.revert(SendTransition::RevertOfFailure, Some(Verdict::Corrected));
        let content = self.earlier.running_before(self.update);
        if let Some(change) = &self.judged.change
            && !content.is_empty()
        {
            // A correction may have been staged before, but what remains has arrived.
            let is_pending = self.seen.contact.arrival(Some(change)) == Arrival::Pending;
            sent.after.change = Some(Unproven {
                content,
                staged_on: change.staged_on.clone().filter(|_| !is_pending),
                ..change.clone()
            });
        }
        sent
    }

    /// Keeps the selected parts in the record while their revert or correction waits for a boot. Without
    /// the record, the next render would take an unproven tag for the machine's version.
    fn with_outgoing_until_boot(
        &self,
        content: Content,
        selects: impl Fn(&Part) -> bool,
    ) -> Content {
        if self.mode == Mode::Stage {
            content.with_outgoing(&self.earlier, self.update, selects)
        } else {
            content
        }
    }

    /// A revert ends the record only with Talos's response. If the record ended first and the call
    /// were lost, nothing would hold the change that the machine still runs.
    fn revert(&self, transition: SendTransition, verdict: Option<Verdict>) -> Sent {
        Sent {
            transition,
            before: self.last.record.clone(),
            after: Record {
                change: None,
                failed: verdict.map(FailedChange::from),
            },
        }
    }

    /// Starts a new record. Its change and its verdict replace the old ones even before the call.
    fn start_new_record(
        &self,
        transition: SendTransition,
        content: Content,
        verdict: Option<Verdict>,
    ) -> Sent {
        let change = self.change_after_response(content);
        let failed = verdict.map(FailedChange::from);
        Sent {
            transition,
            before: Record {
                change: Some(self.change_before_response(&change)),
                failed: failed.clone(),
            },
            after: Record {
                change: Some(change),
                failed,
            },
        }
    }

    /// Returns the change as it is recorded after Talos's response.
    fn change_after_response(&self, content: Content) -> Unproven {
        let mut change = Unproven {
            content,
            recorded_at: Some(truncate_to_seconds(self.seen.now)),
            staged_on: None,
            booted_at: None,
            replaces: None,
            is_undone: false,
        };
        if self.mode == Mode::Stage {
            change.staged_on = self.seen.contact.boot_id().map(str::to_owned);
            // This runs in every reconcile of a staged change, which must keep its first time. A
            // new time would invalidate an accepted `tryAgain`, and would cause a write in each
            // reconcile.
            if let Some(staged) = &self.judged.change
                && self.last.stage_purpose().is_some()
                && staged.staged_on == change.staged_on
                && staged.content.has_same_entries(&change.content)
            {
                change.recorded_at = staged.recorded_at.or(change.recorded_at);
            }
        }
        change
    }

    /// Returns the change as it is recorded before the call. It names the configuration that it
    /// replaces, because a lost call would otherwise look like a repair by hand. It also keeps the
    /// unproven tags that the machine would still run after a lost call.
    fn change_before_response(&self, change: &Unproven) -> Unproven {
        let mut change = change.clone();
        if self.mode == Mode::Apply && change.content.is_newly_delivered_by(self.update) {
            change.replaces = self.seen.contact.revision().map(str::to_owned);
        }
        change.content = change
            .content
            .with_outgoing(&self.earlier, self.update, Part::is_tag);
        change
    }
}
