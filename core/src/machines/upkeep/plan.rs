//! Turns the next step for a running machine into a plan.

use super::network;
use super::obstacle::{Obstacle, report_obstacle, with_health};
use super::record::RebootPlan;
use super::rules::{Step, changes, converged, needs_repair, reboot_required, step};
use super::turn::Turn;
use crate::Next;
use crate::config::configuration::{Rendered, Update};
use crate::machines::hold::Hold;
use crate::machines::readiness::unhealthy;
use crate::machines::reboot::{ended, record, recorded, suspend, unstage};
use crate::machines::record::as_stored;
use crate::machines::report::{Report, report};
use crate::machines::status::set_ready;
use crate::machines::{Facts, Settings, Upkeep};
use crate::node::health::Etcd;
use crate::node::membership::has_joined;
use crate::node::readyz::Answer;
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::machine as reason;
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
    /// Take the next step of a reboot.
    Reboot(Box<RebootPlan<C>>),
    /// End a reboot.
    EndReboot(Box<EndPlan>),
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
    /// The turn that the machine needs for a change that takes effect at once.
    pub turn: Option<Turn>,
    /// The report to write if the machine accepts the configuration.
    pub report: Report,
}

/// The end of a reboot.
#[derive(Debug)]
pub struct EndPlan {
    /// Whether the Node of the machine may have Ichor's cordon.
    pub uncordon: bool,
    /// The report to write afterwards.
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
        Step::Apply(update) if update.risks.network.is_some() => {
            try_out(facts, to, update, health, settings)
        }
        Step::Apply(update) => apply(facts, to, update, health, settings),
        Step::Stage(update) => stage(facts, to, update, health, settings),
        Step::Reboot(update) => Change::Reboot(Box::new(RebootPlan::new(
            to,
            update.rendered.clone(),
            facts,
            turn(facts, true, settings),
        ))),
        Step::EndReboot => Change::EndReboot(Box::new(end_reboot(facts, settings))),
        Step::Turn(waited) => {
            let waits = report_obstacle(facts, Obstacle::Turn(waited), settings);
            Change::None(Box::new(waits))
        }
        Step::Wait(hold) => {
            let hold = with_health(health, hold);
            Change::None(Box::new(draft(facts, Some(&hold), runs, settings)))
        }
        Step::Nothing => {
            let mut report = draft(facts, health, runs, settings);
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

/// Builds the report for a machine that will not reboot now.
fn draft(facts: &Facts, hold: Option<&Hold>, runs: bool, settings: &Settings) -> Report {
    let mut report = report(facts, hold, runs, settings);
    suspend(&mut report.status, facts);
    report
}

/// Whether a new configuration might repair an unhealthy machine. In its first boot, a machine is left alone until it is stuck.
fn may_be_repaired(facts: &Facts, settings: &Settings) -> bool {
    let stage = facts.running().and_then(|seen| seen.stage.as_deref());
    let is_joining = !has_joined(&facts.machine) && facts.stopped_for < settings.settle;
    !is_joining && matches!(stage, Some("running" | "booting"))
}

fn turn(facts: &Facts, reboots: bool, settings: &Settings) -> Turn {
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
        alone: reboots || facts.is_control_plane(),
        // Members of etcd change one at a time, even if only their API servers are down. A restored etcd has only one.
        repairs: !reboots
            && (!votes || facts.restore_awaits_endpoint)
            && needs_repair(facts, settings),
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
    let mut report = draft(facts, health, health.is_none(), settings);
    let status = &mut report.status;
    let hash = update.rendered.hash();
    let has_drifted = status.applied_hash.as_deref() == Some(hash);
    status.applied_hash = Some(hash.to_owned());
    status.applied_at = Some(Time(as_stored(facts.now)));
    unstage(status, facts);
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
        turn: Some(turn(facts, false, settings)),
        report,
    }))
}

/// `TryingNetwork`.
fn try_out<C>(
    facts: &Facts,
    to: C,
    update: &Update,
    health: Option<&Hold>,
    settings: &Settings,
) -> Change<C> {
    let report = draft(facts, health, health.is_none(), settings);
    let (announced, report) = network::begin(facts, update, report, settings);
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        configuration: update.rendered.clone(),
        staged: false,
        timeout: Some(settings.try_timeout),
        announced: Some(announced),
        turn: Some(turn(facts, false, settings)),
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
    let hold = with_health(health, reboot_required(facts, update, settings));
    let mut report = draft(facts, Some(&hold), health.is_none(), settings);
    let boot = facts.running().and_then(|seen| seen.boot_id.clone());
    let hash = update.rendered.hash();
    note_staged(&mut report.status, hash, boot);
    let announced = (recorded(facts) != Some(hash)).then(|| {
        let mut status = facts.machine.status.clone().unwrap_or_default();
        // Without a boot ID, the record does not mark the configuration as accepted.
        note_staged(&mut status, hash, None);
        status
    });
    Change::Apply(Box::new(ApplyPlan {
        connection: to,
        configuration: update.rendered.clone(),
        staged: true,
        timeout: None,
        announced,
        turn: None,
        report,
    }))
}

/// Records the configuration for the next boot, and the boot on which it was accepted.
fn note_staged(status: &mut TalosMachineStatus, hash: &str, boot: Option<String>) {
    let record = status.reboot.get_or_insert_default();
    record.config_hash = Some(hash.to_owned());
    if record.recorded_at.is_none() {
        record.boot_id = boot;
    }
}

/// Ends a reboot, whether it took place or not.
pub fn end_reboot(facts: &Facts, settings: &Settings) -> EndPlan {
    let record = record(&facts.machine);
    let mut status = facts.machine.status.clone().unwrap_or_default();
    status.reboot = ended(facts).map(Box::new);
    EndPlan {
        uncordon: record.is_some_and(|record| record.cordoned == Some(true)),
        report: Report::unread(status, settings.watch),
    }
}

/// A machine that runs the desired configuration needs no reboot.
fn settle(status: &mut TalosMachineStatus, facts: &Facts) {
    let converged = facts.upkeep.as_ref().and_then(Upkeep::converged);
    if converged.is_some() {
        unstage(status, facts);
    }
}
