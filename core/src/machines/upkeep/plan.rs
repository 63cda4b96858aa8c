//! Turns the next step for a running machine into a plan.

use super::delay::{may_need_reboot, report_hold, report_turn, with_health};
use super::order::turn;
use super::reboot::{awaited_reboot_hold, is_automatic};
use super::rollout::{Rollout, Turn};
use super::rules::{Step, converged, gives_way, step};
use super::staging::{self, WithdrawalPlan};
use super::{confirmation, delivery};
use crate::Next;
use crate::common::time::truncate_to_seconds;
use crate::config::configuration::{Rendered, Update, VolumeTrial};
use crate::last_change::{pending_hash, staged_hash};
use crate::machines::change::reboot::{publish, unpublish};
use crate::machines::change::record::{record_update, record_withdrawal};
use crate::machines::change::send::Mode;
use crate::machines::change::stage::{has_lost_stage, note_stage};
use crate::machines::change::tries::is_only_control_plane;
use crate::machines::health::readiness::unhealthy_hold;
use crate::machines::hold::{Hold, set_ready};
use crate::machines::status::report::{Report, report};
use crate::machines::{Facts, Settings, configures_machines, history};
use crate::talos::calls::Answer;
use crate::talos::membership::has_joined;
use ichor_crds::conditions::machine as reason;
use ichor_crds::{DeliveryOutcome, StagePurpose, StageState, TalosMachine, TalosMachineStatus};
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
    Withdraw(Box<WithdrawalPlan<C>>),
}

/// A changed configuration for a machine, with `C` as the connection on which the machine was just read [same-connection].
#[derive(Debug)]
pub struct ApplyPlan<C> {
    /// The connection.
    pub connection: C,
    /// Whether the spec of the cluster is read again before the call [read-live-before-acting].
    pub checks_cluster: bool,
    /// Whether the operations are read after the record is stored, and one on another control plane takes precedence
    /// [one-control-plane-at-a-time].
    pub gives_way: bool,
    /// The configuration.
    pub configuration: Rendered,
    /// Whether the machine must use it only after its next boot.
    pub staged: bool,
    /// The test that new TPM volumes must pass before the configuration is staged.
    pub volume_trial: Option<Box<VolumeTrial>>,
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
    if let Step::Stage(update, purpose) = step {
        return stage(facts, to, update, purpose, health, settings);
    }
    if let Step::Staged(update, purpose) = step {
        return Change::None(Box::new(staged(facts, update, purpose, health, settings).1));
    }
    if staged_hash(&facts.machine).is_some() {
        let mut report = report_without_call(facts, &step, health, settings);
        let hold = match &step {
            Step::Wait(hold) => Some(hold),
            _ => None,
        };
        if staging::must_withdraw(&report.status, facts, hold, settings) {
            // A person has replaced Ichor's stage, and a withdrawal would erase that of the person.
            if has_lost_stage(facts) {
                record_withdrawal(&mut report.status, facts, settings);
                report.next = Next::After(settings.watch);
                return Change::None(Box::new(report));
            }
            let plan = staging::withdrawal(facts, to, report, settings);
            return Change::Withdraw(Box::new(plan));
        }
    }
    match step {
        Step::Apply(update) => match confirmation::try_timeout(facts, update, settings) {
            Some(timeout) => try_out(facts, to, update, timeout, health, settings),
            None => apply(facts, to, update, health, settings),
        },
        Step::Turn(waited) => Change::None(Box::new(report_turn(facts, waited, settings))),
        step => Change::None(Box::new(report_without_call(
            facts, &step, health, settings,
        ))),
    }
}

/// Builds the report for a machine that gets no update in this reconcile.
fn report_without_call(
    facts: &Facts,
    step: &Step<'_>,
    health: Option<&Hold>,
    settings: &Settings,
) -> Report {
    match step {
        Step::Nothing => at_rest(facts, health, settings),
        Step::Wait(hold) => report_hold(facts, health, hold, settings),
        Step::Pending(update) => pending(facts, update, None, health, settings),
        Step::Turn(_) | Step::Apply(_) | Step::Stage(..) | Step::Staged(..) => {
            let text = "Ichor first withdraws the configuration that it has staged";
            let hold = Hold::time(reason::CHANGE_PENDING, text, settings.watch);
            report_hold(facts, health, &hold, settings)
        }
    }
}

/// Builds the report for a machine that runs the desired configuration, or that is left alone.
fn at_rest(facts: &Facts, health: Option<&Hold>, settings: &Settings) -> Report {
    let mut report = report(facts, health, health.is_none(), settings);
    let status = &mut report.status;
    // From now on, a difference is a change, and not a patch that a restore has yet to bring [accept-risky-changes] [corrections-wait].
    if converged(facts).is_some() {
        let now = Time(truncate_to_seconds(facts.now));
        status.matched_at.get_or_insert(now);
    }
    match health {
        Some(hold) if may_need_reboot(facts) => {
            delivery::respond_to_hold(status, facts, hold, settings);
        }
        Some(_) | None => {
            if facts.upkeep.is_some() || !facts.cluster.iter().all(configures_machines) {
                unpublish(status);
            }
            delivery::respond_without_change(status, facts, settings);
        }
    }
    report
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
    status.staged = None;
    unpublish(status);
    let announced = record_update(status, facts, update, Mode::Apply, settings);
    history::note_accepted(status, facts.now);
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
        gives_way: gives_way(facts, update, settings),
        configuration: update.rendered.clone(),
        staged: false,
        volume_trial: None,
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
        gives_way: gives_way(facts, update, settings),
        configuration: update.rendered.clone(),
        staged: false,
        volume_trial: None,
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
    purpose: StagePurpose,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let (mut announced, report) = staged(facts, update, purpose, health, settings);
    note_stage(&mut announced, facts, update, purpose, StageState::Recorded);
    announced
        .delivery
        .take_if(|it| it.outcome == DeliveryOutcome::Staged);
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        checks_cluster: true,
        gives_way: false,
        configuration: update.rendered.clone(),
        staged: true,
        volume_trial: update
            .volume_trial
            .clone()
            .filter(|_| is_only_control_plane(facts)),
        timeout: None,
        announced: Some(announced),
        turn: None,
        report,
    }))
}

/// Returns the status with the record of the change, and the report for after the machine has saved it.
fn staged(
    facts: &Facts,
    update: &Update,
    purpose: StagePurpose,
    health: Option<&Hold>,
    settings: &Settings,
) -> (TalosMachineStatus, Report) {
    let mut report = pending(facts, update, Some(purpose), health, settings);
    let status = &mut report.status;
    let announced = record_update(status, facts, update, Mode::Stage, settings);
    note_stage(status, facts, update, purpose, StageState::Saved);
    delivery::respond_staged(status, facts);
    (announced, report)
}

/// Builds the report for a machine whose change waits only for its reboot.
fn pending(
    facts: &Facts,
    update: &Update,
    purpose: Option<StagePurpose>,
    health: Option<&Hold>,
    settings: &Settings,
) -> Report {
    let hold = with_health(
        health,
        awaited_reboot_hold(facts, update, purpose, settings),
    );
    let mut report = report(facts, Some(&hold), health.is_none(), settings);
    if pending_hash(&facts.machine) != Some(update.rendered.hash()) {
        report.status.inherited.change = None;
    }
    publish(&mut report.status, facts, update, None);
    report.status.reboot.get_or_insert_default().automatic =
        is_automatic(facts, settings).then_some(true);
    report
}
