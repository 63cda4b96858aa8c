//! Tracks a changed machine until it has stayed ready for the settle time. Another process can resume from `status.trial`.

use super::outcome::TrialFacts;
use super::turn::Turn;
use crate::MachineExt as _;
use crate::common::time::{elapsed, truncate_to_seconds};
use crate::last_change::{
    ChangeState, has_failed_try, is_active, is_trying, reboot_record, trial_record, try_record,
    unproven_content,
};
use crate::machines::change::defects::{Usability, usability};
use crate::machines::change::reboot::{has_inherited_record, was_requested};
use crate::machines::change::servers::has_unread_servers;
use crate::machines::change::suspicion::is_own_reading;
use crate::machines::change::tries::running_hash;
use crate::machines::change::verdict::is_blamed;
use crate::machines::{ControllerLog, Facts, Settings, is_same, rules};
use crate::talos::controllers::Part;
use crate::talos::health::Health;
use ichor_crds::{TalosMachine, TrialRecord, TryRecord};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::time::{Duration, Instant};

/// A reboot is attributed to a change only if the machine goes down within this time.
const AT_ONCE: Duration = Duration::from_secs(15);

/// Number of readings in a row for which a doubt keeps a trial open. A doubt that lasts, such as a log that can never be read, must
/// not hold all changes.
const DOUBTS_MAX: u32 = 3;

/// A machine that is being changed.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Current {
    pub(super) turn: Turn,
    pub(super) began: Instant,
    /// Time of the last step. A drain has several steps.
    last: Instant,
    /// Time between the last step of another process and `last`.
    earlier: Duration,
    /// The boot ID that was read last.
    boot: Option<String>,
    /// When it was last seen running with the boot ID from before the change.
    ran_until: Instant,
    /// Start of its current period of readiness. `None` if it was not ready at the last reading.
    pub(super) ready_since: Option<Instant>,
    /// Whether something other than the change, such as a request, would explain a reboot.
    is_rebooted: bool,
    /// Whether the change may not have been sent: another process began it, or the next attempt was withdrawn.
    pub(super) may_be_unsent: bool,
    /// Whether its trial has failed, and its status tells the gate all that follows from this.
    pub(super) is_judged: bool,
    /// Whether its trial has failed at any time. A recovery may have other causes than the change.
    pub(super) has_failed: bool,
    /// The record of its try, until the store shows it.
    pub(super) unseen_try: Option<TryRecord>,
    /// Whether the store may lack the record of the trial. Without it, nothing reads whether Talos can use the change.
    pub(super) awaits_record: bool,
    /// The time in that record. An earlier attempt at the same change has the same ID.
    pub(super) recorded_at: Option<Timestamp>,
    /// Number of the latest readings that have left a doubt.
    doubts: u32,
    /// The machine's previous change, kept until this one is sent.
    pub(super) replaced: Option<Box<Self>>,
}

impl Current {
    pub(super) fn new(turn: Turn, now: Instant) -> Self {
        Self {
            boot: turn.boot.clone(),
            turn,
            began: now,
            last: now,
            earlier: Duration::ZERO,
            ran_until: now,
            ready_since: Some(now),
            is_rebooted: false,
            may_be_unsent: false,
            is_judged: false,
            has_failed: false,
            unseen_try: None,
            awaits_record: false,
            recorded_at: None,
            doubts: 0,
            replaced: None,
        }
    }

    /// Continues with the record of another process.
    pub(super) fn resumed(machine: &TalosMachine, at: Timestamp, now: Instant) -> Option<Self> {
        let status = machine.status.as_ref()?;
        let trial = trial_record(machine)?;
        let turn = Turn {
            machine: machine.name_any(),
            boot: trial.boot_id.clone(),
            was_ready: trial.was_ready == Some(true),
            endpoint_worked: trial.endpoint_worked == Some(true),
            change: trial.change.clone()?,
            alone: trial.alone == Some(true),
            repairs: trial.repairs == Some(true),
            ..Turn::default()
        };
        let steps = trial.started_at.iter().chain(&status.applied_at);
        let steps = steps.chain(reboot_record(machine).and_then(|it| it.recorded_at.as_ref()));
        let earlier = steps.map(|step| elapsed(step.0, at)).min();
        let drains =
            reboot_record(machine).is_some_and(|it| is_active(it) && it.recorded_at.is_none());
        Some(Self {
            // However old a recorded change is, others wait until this process has judged it.
            earlier: earlier
                .filter(|_| !drains && unproven_content(machine).is_none())
                .unwrap_or_default(),
            // The machine may have failed meanwhile. A drain changes nothing yet.
            ready_since: drains.then_some(now),
            is_rebooted: trial.boot_id.is_none(),
            may_be_unsent: true,
            ..Self::new(turn, now)
        })
    }

    /// Returns the record for a status of the machine. For a worker in a batch it never changes, so it needs no write of its own.
    pub(super) fn to_record(
        &self,
        status: &ichor_crds::TalosMachineStatus,
        at: Timestamp,
    ) -> TrialRecord {
        let turn = &self.turn;
        let change = Some(turn.change.clone());
        let before = status.trial.as_ref().filter(|it| it.change == change);
        let started_at = before.and_then(|it| it.started_at.clone());
        let is_suspect =
            self.would_explain_reboot() && !status.reboot.as_deref().is_some_and(is_active);
        TrialRecord {
            change,
            started_at: started_at.or_else(|| Some(Time(truncate_to_seconds(at)))),
            boot_id: turn.boot.clone().filter(|_| is_suspect),
            was_ready: turn.was_ready.then_some(true),
            endpoint_worked: turn.endpoint_worked.then_some(true),
            alone: turn.alone.then_some(true),
            repairs: turn.repairs.then_some(true),
        }
    }

    /// Notes that the change was sent. The trial starts now.
    pub(super) fn mark_sent(&mut self, now: Instant) {
        self.last = now;
        self.ready_since = self.ready_since.map(|_| now);
        self.replaced = None;
    }

    /// Whether the change made the machine reboot.
    pub(super) fn has_rebooted_by_itself(&self) -> bool {
        self.boot != self.turn.boot && self.would_explain_reboot()
    }

    /// Whether a reboot would be attributed to the change. In a batch, a reboot may be a coincidence.
    fn would_explain_reboot(&self) -> bool {
        let ran_for = self.ran_until.saturating_duration_since(self.last);
        self.turn.alone && !self.is_rebooted && ran_for < AT_ONCE
    }

    /// Updates the trial with the latest reading.
    pub(super) fn note_reading(&mut self, facts: &Facts, now: Instant, settings: &Settings) {
        // The trial begins with the confirmation of a tried change, and a reverted one proves nothing.
        (self.unseen_try).take_if(|sent| Some(&*sent) == try_record(&facts.machine));
        self.awaits_record &= !self.is_recorded(facts);
        if self.has_open_try(facts) {
            return;
        }
        self.may_be_unsent |= has_failed_try(&facts.machine);
        let is_stopping = has_inherited_record(facts) && was_requested(facts);
        let runs = !is_stopping && rules::health(facts, settings).is_none();
        // Another machine may have taken over the address [match-whole-identity].
        let seen = facts.running();
        let seen = seen.filter(|seen| is_same(&facts.machine, &seen.identity));
        let boot = seen.and_then(|seen| seen.boot_id.as_ref());
        self.is_rebooted |= facts.requests.actor.is_some() || has_inherited_record(facts);
        if seen.is_some() && runs && boot == self.turn.boot.as_ref() {
            self.ran_until = now;
        }
        if boot.is_some() && boot != self.boot.as_ref() {
            self.boot = boot.cloned();
            self.ready_since = None;
        }
        self.doubts = if leaves_doubt(facts) {
            self.doubts.saturating_add(1)
        } else {
            0
        };
        let is_ready = usability(facts) == Usability::Usable
            && seen.is_some_and(|seen| runs && self.is_as_before(&seen.health));
        self.ready_since = self.ready_since.or(Some(now)).filter(|_| is_ready);
    }

    /// Returns what `judge_trial` decides from. The trial must have noted this reading.
    pub(super) fn trial_facts(&self, facts: &Facts, now: Instant) -> TrialFacts {
        let age = |at: Instant| now.saturating_duration_since(at);
        TrialFacts {
            has_open_try: self.has_open_try(facts),
            ready_for: self.ready_since.map(age),
            awaits_record: self.awaits_record,
            awaits_evidence: self.turn.alone && (1..=DOUBTS_MAX).contains(&self.doubts),
            usability: usability(facts),
            age: age(self.last),
            may_be_unsent: self.may_be_unsent,
            restarts_static_pods: is_own_reading(facts) && restarts_static_pods(facts),
            is_alone: self.turn.alone,
        }
    }

    fn has_open_try(&self, facts: &Facts) -> bool {
        self.unseen_try.is_some() || is_trying(&facts.machine)
    }

    /// Whether the stored status has the verdict on this change, or needs none.
    pub(super) fn has_verdict(&self, facts: &Facts) -> bool {
        self.is_recorded(facts)
            && (ChangeState::of(&facts.machine).is_judged() || !is_blamed(facts))
    }

    fn is_recorded(&self, facts: &Facts) -> bool {
        let stored = trial_record(&facts.machine).and_then(|trial| trial.change.as_ref());
        let times = recorded_at(&facts.machine).zip(self.recorded_at);
        stored == Some(&self.turn.change) && times.is_none_or(|(stored, own)| stored >= own)
    }

    /// Whether everything works that did before the change.
    fn is_as_before(&self, health: &Health) -> bool {
        let broke_machine = self.turn.was_ready && !health.is_good();
        let broke_endpoint = self.turn.endpoint_worked && health.endpoint_problem().is_some();
        !broke_machine && !broke_endpoint
    }

    /// Whether it has not become ready in time. Then it delays nobody [dead-machines-do-not-block].
    pub(super) fn is_late(&self, now: Instant, overdue: Duration) -> bool {
        now.saturating_duration_since(self.last) + self.earlier >= overdue
    }
}

/// Whether a healthy reading may say nothing about the change. Without its log or the check of its servers, a machine looks healthy with a
/// setting that does not work. And it may be healthy only because a person has just repaired it, which the gate learns from the verdict.
fn leaves_doubt(facts: &Facts) -> bool {
    facts.checks.controller_log == ControllerLog::Unreadable
        || has_unread_servers(facts)
        || (runs_other_configuration(facts)
            && ChangeState::of(&facts.machine) == ChangeState::Settling)
}

/// Whether the machine runs another configuration than the last one that Ichor has applied.
pub(super) fn runs_other_configuration(facts: &Facts) -> bool {
    running_hash(facts).is_some_and(|running| Some(running) != facts.machine.applied_hash())
}

/// Whether a control plane runs a change of its static Pods that has no verdict yet. With its only API server, Ichor restarts, too.
fn restarts_static_pods(facts: &Facts) -> bool {
    let paths = unproven_content(&facts.machine).map(|change| change.paths());
    let mut paths = paths.into_iter().flatten();
    facts.machine.is_control_plane()
        && !has_failed_try(&facts.machine)
        && !ChangeState::of(&facts.machine).is_judged()
        && paths.any(|path| Part::StaticPods.has_setting(&path))
}

/// Returns when the last change of a machine was recorded.
pub(super) fn recorded_at(machine: &TalosMachine) -> Option<Timestamp> {
    Some(
        machine
            .status
            .as_ref()?
            .unproven_change
            .as_ref()?
            .recorded_at
            .as_ref()?
            .0,
    )
}
