//! Turns the next step for a running machine into a plan.

use super::delay::{report_turn, with_health};
use super::reboot::{awaited, is_automatic};
use super::rules::{Step, changes, converged, needs_repair, step};
use super::tried;
use super::turn::Turn;
use crate::Next;
use crate::config::configuration::{Rendered, Update};
use crate::machines::hold::Hold;
use crate::machines::readiness::unhealthy;
use crate::machines::reboot::{note_staged, recorded, unstage};
use crate::machines::report::{Report, report};
use crate::machines::status::set_ready;
use crate::machines::{Facts, Settings, Upkeep, unproven};
use crate::node::health::Etcd;
use crate::node::membership::has_joined;
use crate::node::readyz::Answer;
use crate::support::time::as_stored;
use ichor_crds::conditions::machine as reason;
use ichor_crds::{TalosMachineStatus, UnprovenChange};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use std::time::Duration;

/// The action to take for a running machine.
#[derive(Debug)]
pub enum Change<C> {
    /// Only write the status.
    None(Box<Report>),
    /// Send a changed configuration.
    Apply(Box<ApplyPlan<C>>),
}

/// A changed configuration for a machine, with `C` as the connection on which the machine was just read [same-connection].
#[derive(Debug)]
pub struct ApplyPlan<C> {
    /// The connection.
    pub connection: C,
    /// The configuration.
    pub configuration: Rendered,
    /// Whether the machine must use it only after its next boot.
    pub staged: bool,
    /// The time after which Talos reverts it, if it is only tried.
    pub timeout: Option<Duration>,
    /// The status to write before the configuration is staged or tried. Without it, a change that is reverted after a crash would stay staged,
    /// and a tried one would look permanent.
    pub announced: Option<TalosMachineStatus>,
    /// The record to write first if the machine changes alone, and nothing is announced [repair-by-hand-wins].
    pub unanswered: Option<Box<UnprovenChange>>,
    /// The turn that the machine needs for a change that takes effect at once.
    pub turn: Option<Turn>,
    /// The report to write if the machine accepts the configuration.
    pub report: Report,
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
        Step::Apply(update) => match tried::timeout(facts, update, settings) {
            Some(timeout) => try_out(facts, to, update, timeout, health, settings),
            None => apply(facts, to, update, health, settings),
        },
        Step::Stage(update) => stage(facts, to, update, health, settings),
        Step::Staged(update) => Change::None(Box::new(staged(facts, update, health, settings))),
        Step::Turn(waited) => Change::None(Box::new(report_turn(facts, waited, settings))),
        Step::Wait(hold) => {
            let hold = with_health(health, hold);
            Change::None(Box::new(report(facts, Some(&hold), runs, settings)))
        }
        Step::Nothing => {
            let mut report = report(facts, health, runs, settings);
            // From now on, a difference is a change, and not a patch that a restore has yet to bring [accept-risky-changes] [corrections-wait].
            if converged(facts).is_some() {
                let now = Time(as_stored(facts.now));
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
    let is_joining = !has_joined(&facts.machine) && facts.stopped_for < settings.settle;
    !is_joining && matches!(stage, Some("running" | "booting"))
}

fn turn(facts: &Facts, settings: &Settings) -> Turn {
    let change = facts.upkeep.as_ref().map(|upkeep| upkeep.change.clone());
    let seen = facts.running();
    let endpoint = seen.and_then(|seen| seen.health.endpoint.as_ref());
    let votes = seen.is_some_and(|seen| seen.health.etcd == Etcd::Member);
    Turn {
        machine: facts.machine.name_any(),
        boot: seen.and_then(|seen| seen.boot_id.clone()),
        was_ready: seen.is_some_and(|seen| seen.health.is_good()),
        endpoint_worked: endpoint.is_some_and(|it| it.answer == Answer::Ready),
        change: change.unwrap_or_default(),
        alone: facts.is_control_plane(),
        // Members of etcd change one at a time, even if only their API servers are down. A restored etcd has only one.
        repairs: (!votes || facts.restore_awaits_endpoint) && needs_repair(facts, settings),
    }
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
    status.applied_at = Some(Time(as_stored(facts.now)));
    unstage(status);
    unproven::note(status, facts, update, None);
    let (machine, now) = (&facts.machine, facts.now);
    if health.is_none() && unhealthy(facts, settings).is_none() && !update.differences.is_empty() {
        let (reason, what) = if has_drifted {
            (reason::DRIFT_CORRECTED, "settings were corrected")
        } else {
            (reason::APPLIED, "changed settings were applied")
        };
        let text = format!("{what}: {}", changes(update));
        set_ready(status, machine, true, reason, &text, now);
    }
    // An OK does not mean that the machine keeps running [verify-the-effect].
    report.next = Next::After(settings.watch);
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        configuration: update.rendered.clone(),
        staged: false,
        timeout: None,
        announced: None,
        unanswered: unproven::unanswered(&report.status, facts, update),
        turn: Some(turn(facts, settings)),
        report,
    }))
}

/// `TryingNetwork` and `TryingAPIServer`.
fn try_out<C>(
    facts: &Facts,
    to: C,
    update: &Update,
    timeout: Duration,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let report = report(facts, health, health.is_none(), settings);
    let (announced, report) = tried::begin(facts, update, timeout, report, settings);
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        configuration: update.rendered.clone(),
        staged: false,
        timeout: Some(timeout),
        announced: Some(announced),
        unanswered: None,
        turn: Some(turn(facts, settings)),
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
    let report = staged(facts, update, health, settings);
    let hash = update.rendered.hash();
    let announced = (recorded(facts) != Some(hash)).then(|| {
        let mut status = facts.machine.status.clone().unwrap_or_default();
        // Without a boot ID, the record does not mark the configuration as accepted.
        note_staged(&mut status, facts, hash, None);
        status
    });
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        configuration: update.rendered.clone(),
        staged: true,
        timeout: None,
        announced,
        unanswered: None,
        turn: None,
        report,
    }))
}

/// Builds the report for a machine that has accepted a configuration for its next boot.
fn staged(facts: &Facts, update: &Update, health: Option<&Hold>, settings: &Settings) -> Report {
    let hold = with_health(health, awaited(facts, update, settings));
    let mut report = report(facts, Some(&hold), health.is_none(), settings);
    let boot = facts.running().and_then(|seen| seen.boot_id.clone());
    if boot.is_some() {
        unproven::note(&mut report.status, facts, update, boot.clone());
    }
    note_staged(&mut report.status, facts, update.rendered.hash(), boot);
    let record = report.status.reboot.get_or_insert_default();
    record.automatic = is_automatic(facts).then_some(true);
    report
}

/// A machine that runs the desired configuration needs no reboot.
fn settle(status: &mut TalosMachineStatus, facts: &Facts) {
    let converged = facts.upkeep.as_ref().and_then(Upkeep::converged);
    // After a revert, the staged configuration is replaced when the operation has let go of the machine.
    if converged.is_some() && !facts.is_with_reboot_policy() {
        unstage(status);
    }
}
