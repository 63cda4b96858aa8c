//! Turns the next step for a running machine into a plan.

use super::confirmation::{self, ConfirmPlan};
use super::delay::{report_turn, with_health};
use super::order::turn;
use super::reboot::{awaited_reboot_hold, is_automatic};
use super::rollout::{Rollout, Turn};
use super::rules::{Step, converged, gives_way, step};
use crate::Next;
use crate::common::time::truncate_to_seconds;
use crate::config::configuration::{Rendered, Update};
use crate::machines::change::contact::{Arrival, arrival};
use crate::machines::change::reboot::{note_staged, recorded_staged_hash, unstage};
use crate::machines::change::record::record_update;
use crate::machines::change::send::Mode;
use crate::machines::health::readiness::unhealthy_hold;
use crate::machines::hold::Hold;
use crate::machines::hold::set_ready;
use crate::machines::status::report::{Report, report};
use crate::machines::{Facts, Settings, Upkeep};
use crate::talos::calls::Answer;
use crate::talos::membership::has_joined;
use ichor_crds::conditions::machine as reason;
use ichor_crds::{TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::{Duration, Instant};

/// The action to take for a running machine.
#[derive(Debug)]
pub enum Change<C> {
    /// Only write the status.
    None(Box<Report>),
    /// Send a changed configuration.
    Apply(Box<ApplyPlan<C>>),
    /// Replace the staged configuration with the running one.
    Drop(Box<ConfirmPlan<C>>),
}

/// A changed configuration for a machine, with `C` as the connection on which the machine was just read [same-connection].
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct ApplyPlan<C> {
    /// The connection.
    pub connection: C,
    /// Whether the spec of the cluster is read again before the call [read-live-before-acting].
    pub checks_cluster: bool,
    /// Whether the operations are read after the record is stored, and one on another control plane takes precedence
    /// [one-control-plane-at-a-time].
    pub gives_way: bool,
    /// Whether the operations are read after the record is stored, and one that reboots another machine into the same change takes
    /// precedence [one-test-at-a-time].
    pub checks_reboots: bool,
    /// The configuration.
    pub configuration: Rendered,
    /// Whether the machine must use it only after its next boot.
    pub staged: bool,
    /// The time after which Talos reverts it, if it is only tried.
    pub timeout: Option<Duration>,
    /// The status to write before the call. The change may stop this process, and its successor must neither roll the change out to other
    /// machines, nor send it again after a repair [repair-by-hand-wins].
    pub announced: Option<TalosMachineStatus>,
    /// The turn that the machine needs for a change that takes effect at once.
    pub turn: Option<Turn>,
    /// The report to write if the machine accepts the configuration.
    pub report: Report,
}

impl<C> ApplyPlan<C> {
    /// Adapts the plan to the turn that the machine has got.
    pub(crate) fn adapt(&mut self, rollout: &Rollout, settings: &Settings) {
        let Some(turn) = &self.turn else { return };
        // The others follow a machine that has checked it.
        self.checks_cluster = rollout.is_alone(&turn.machine);
        self.checks_reboots = rollout.is_alone(&turn.machine);
        // No machine waits for one of the thousands of workers that get a proven change. Only a try needs its record first, and an early check.
        if rollout.is_follower(&turn.machine) && self.timeout.is_none() {
            self.announced = None;
            self.report.next = Next::After(settings.probe);
        }
    }

    /// Notes the machine as it was just stored, with the announced status.
    pub(crate) fn note_record(&self, rollout: &mut Rollout, stored: &TalosMachine) {
        if self.turn.is_some() {
            rollout.expect_record(stored, self.timeout.is_some());
        }
    }

    /// Starts the trial, or gives the turn back. Without an `answer`, nothing was sent.
    pub(crate) fn note_answer(&self, rollout: &mut Rollout, answer: Option<&Answer>, now: Instant) {
        let Some(turn) = &self.turn else { return };
        match answer {
            Some(Answer::Accepted | Answer::Unknown) => rollout.mark_sent(&turn.machine, now),
            Some(Answer::NotCarriedOut { .. }) | None => rollout.withdraw(&turn.machine),
        }
    }
}

/// Decides the next action for a configured machine. `health` is the reason why it is not running as part of its cluster, if any.
pub(in crate::machines) fn decide<C>(
    facts: &Facts,
    to: C,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let runs = health.is_none();
    let step = if runs || may_be_repaired(facts, settings) {
        step(facts, runs, settings)
    } else {
        Step::Nothing
    };
    match step {
        Step::Apply(update) => match confirmation::try_timeout(facts, update, settings) {
            Some(timeout) => try_out(facts, to, update, timeout, health, settings),
            None => apply(facts, to, update, health, settings),
        },
        Step::Stage(update) => stage(facts, to, update, health, settings),
        Step::Staged(update) => Change::None(Box::new(staged(facts, update, health, settings).1)),
        Step::Turn(waited) => Change::None(Box::new(report_turn(facts, waited, settings))),
        Step::Drop(hold) => {
            let report = report(facts, Some(&with_health(health, hold)), runs, settings);
            Change::Drop(Box::new(confirmation::drop_staged(
                facts, to, report, settings,
            )))
        }
        Step::Wait(hold) => {
            let hold = with_health(health, hold);
            Change::None(Box::new(report(facts, Some(&hold), runs, settings)))
        }
        Step::Nothing => {
            let mut report = report(facts, health, runs, settings);
            // From now on, a difference is a change, and not a patch that a restore has yet to bring [accept-risky-changes] [corrections-wait].
            if converged(facts).is_some() {
                let now = Time(truncate_to_seconds(facts.now));
                report.status.matched_at.get_or_insert(now);
            }
            if runs {
                settle(&mut report.status, facts);
            }
            Change::None(Box::new(report))
        }
    }
}

/// Whether a new configuration might repair an unhealthy machine. In its first boot, a machine is left alone until it is stuck.
fn may_be_repaired(facts: &Facts, settings: &Settings) -> bool {
    let stage = facts.running().and_then(|seen| seen.stage.as_deref());
    let is_joining = !has_joined(&facts.machine) && facts.ages.unhealthy < settings.settle;
    !is_joining && matches!(stage, Some("running" | "booting"))
}

/// `Applied` and `DriftCorrected`. If the configuration is the one that was applied last, the machine has drifted.
fn apply<C>(
    facts: &Facts,
    to: C,
    update: &Update,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let mut report = report(facts, health, health.is_none(), settings);
    let status = &mut report.status;
    let hash = update.rendered.hash();
    let has_drifted = status.applied_hash.as_deref() == Some(hash);
    status.applied_hash = Some(hash.to_owned());
    status.applied_at = Some(Time(truncate_to_seconds(facts.now)));
    unstage(status);
    let announced = record_update(status, facts, update, Mode::Apply, settings);
    let (machine, now) = (&facts.machine, facts.now);
    if health.is_none()
        && unhealthy_hold(facts, settings).is_none()
        && !update.differences.is_empty()
    {
        let (reason, what) = if has_drifted {
            (reason::DRIFT_CORRECTED, "settings were corrected")
        } else {
            (reason::APPLIED, "changed settings were applied")
        };
        let text = format!("{what}: {}", update.changed_paths());
        set_ready(status, machine, true, reason, &text, now);
    }
    // An OK does not mean that the machine keeps running [verify-the-effect].
    report.next = Next::After(settings.watch);
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        checks_cluster: true,
        checks_reboots: false,
        gives_way: gives_way(facts, update, settings),
        configuration: update.rendered.clone(),
        staged: false,
        timeout: None,
        announced: Some(announced),
        turn: Some(turn(facts, update, settings)),
        report,
    }))
}

/// `TryingNetwork`, `TryingAPIServer` and `TryingKubelet`.
fn try_out<C>(
    facts: &Facts,
    to: C,
    update: &Update,
    timeout: Duration,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let report = report(facts, health, health.is_none(), settings);
    let (announced, report) = confirmation::begin_try(facts, update, timeout, report, settings);
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        checks_cluster: true,
        checks_reboots: false,
        gives_way: gives_way(facts, update, settings),
        configuration: update.rendered.clone(),
        staged: false,
        timeout: Some(timeout),
        announced: Some(announced),
        turn: Some(turn(facts, update, settings)),
        report,
    }))
}

fn stage<C>(
    facts: &Facts,
    to: C,
    update: &Update,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let (mut status, report) = staged(facts, update, health, settings);
    let hash = update.rendered.hash();
    let announced = (recorded_staged_hash(facts) != Some(hash)
        || Some(&status) != facts.machine.status.as_ref())
    .then(|| {
        // Without a boot ID, the record does not mark the configuration as accepted.
        note_staged(&mut status, facts, hash, None);
        status
    });
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        checks_cluster: true,
        checks_reboots: false,
        gives_way: false,
        configuration: update.rendered.clone(),
        staged: true,
        timeout: None,
        announced,
        turn: None,
        report,
    }))
}

/// Returns the status with the record of a configuration for the next boot, and the report for after the machine has accepted it.
fn staged(
    facts: &Facts,
    update: &Update,
    health: Option<&Hold>,
    settings: &Settings,
) -> (TalosMachineStatus, Report) {
    let hold = with_health(health, awaited_reboot_hold(facts, update, settings));
    let mut report = report(facts, Some(&hold), health.is_none(), settings);
    let boot = facts.running().and_then(|seen| seen.boot_id.clone());
    let announced = record_update(&mut report.status, facts, update, Mode::Stage, settings);
    note_staged(&mut report.status, facts, update.rendered.hash(), boot);
    report.status.reboot.get_or_insert_default().automatic =
        is_automatic(facts, settings).then_some(true);
    (announced, report)
}

/// A machine that runs the desired configuration needs no reboot.
fn settle(status: &mut TalosMachineStatus, facts: &Facts) {
    let rendered = facts.upkeep.as_ref().and_then(Upkeep::converged);
    // After a revert, the record stays until the staged configuration is replaced. A pause or an operation may delay that.
    let is_still_staged = converged(facts).is_none() && arrival(facts) == Arrival::Pending;
    if rendered.is_some() && !is_still_staged && !facts.is_with_reboot_policy() {
        unstage(status);
    }
}
