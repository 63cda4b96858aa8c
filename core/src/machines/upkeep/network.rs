//! Tries a change of links, routes or the firewall [try-network-changes]. It is recorded, and sent in Talos's mode TRY. It becomes permanent when
//! Ichor confirms it on a new connection; otherwise Talos reverts it.
//!
//! While the record is open, the machine is not compared and gets no other call: it shows the tried configuration, and even a dry run would cancel
//! the rollback.

use super::rules::changes;
use crate::Next;
use crate::config::configuration::Update;
use crate::machines::reboot::{postpone, unstage};
use crate::machines::record::as_stored;
use crate::machines::status::set_ready;
use crate::machines::tries::{running_hash, runs_tried};
use crate::machines::{Facts, Report, Settings, rules};
use crate::node::address::record_address;
use crate::support::time::elapsed;
use ichor_crds::conditions::machine as reason;
use ichor_crds::{TalosMachineStatus, TryRecord};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// The confirmation of a tried configuration, with `C` as the new connection [same-connection].
#[derive(Debug)]
pub struct ConfirmPlan<C> {
    /// The connection.
    pub connection: C,
    /// Hash of the configuration, which the machine runs and gets again.
    pub hash: String,
    /// The report to write if the machine accepts it.
    pub report: Report,
}

/// Returns the status with the record of a try, and the report for after it was sent.
pub(super) fn begin(
    facts: &Facts,
    update: &Update,
    mut report: Report,
    settings: &Settings,
) -> (TalosMachineStatus, Report) {
    let now = as_stored(facts.now);
    let record = Box::new(TryRecord {
        config_hash: Some(update.rendered.hash().to_owned()),
        network_hash: update.risks.network.clone(),
        address: update.risks.moves_to.map(|it| it.to_string()),
        recorded_at: Some(Time(now)),
        deadline: now.checked_add(settings.try_timeout).ok().map(Time),
        failed: None,
    });
    let mut announced = facts.machine.status.clone().unwrap_or_default();
    announced.network_try = Some(record.clone());
    postpone(&mut announced);
    report.status.network_try = Some(record);
    let text = format!(
        "the machine is trying these settings, and Talos reverts them unless Ichor can still connect: {}",
        changes(update)
    );
    let (status, reason) = (&mut report.status, reason::TRYING_NETWORK);
    set_ready(status, &facts.machine, false, reason, &text, facts.now);
    report.next = Next::After(settings.try_delay);
    (announced, report)
}

/// Confirms the try if the machine runs it on a connection that was made after Talos had time to change the network.
pub(in crate::machines) fn confirm<C>(
    facts: &Facts,
    connection: C,
    settings: &Settings,
) -> Option<ConfirmPlan<C>> {
    if !runs_tried(facts) || facts.tried_for < settings.try_delay {
        return None;
    }
    let (machine, now, hash) = (&facts.machine, facts.now, running_hash(facts)?.to_owned());
    let mut status = machine.status.clone().unwrap_or_default();
    let reason = if status.applied_hash.as_ref() == Some(&hash) {
        reason::DRIFT_CORRECTED
    } else {
        reason::APPLIED
    };
    status.network_try = None;
    status.applied_hash = Some(hash.clone());
    status.applied_at = Some(Time(as_stored(now)));
    unstage(&mut status);
    if let Some(address) = facts.moved_to {
        record_address(&mut status, machine, address);
    }
    let text = "a new connection works, so the changed network settings are now permanent";
    match rules::outage(facts, settings) {
        None => set_ready(&mut status, machine, true, reason, text, now),
        Some(hold) => set_ready(&mut status, machine, false, hold.reason, &hold.message, now),
    }
    let mut report = Report::unread(status, settings.watch);
    report.needs_person = false;
    Some(ConfirmPlan {
        connection,
        hash,
        report,
    })
}

/// Builds the report for an open try that cannot be confirmed now. It has failed when Talos has certainly reverted it.
pub(in crate::machines) fn wait(facts: &Facts, settings: &Settings) -> Report {
    let mut status = facts.machine.status.clone().unwrap_or_default();
    let record = status.network_try.get_or_insert_default();
    let times = record.recorded_at.as_ref().zip(record.deadline.as_ref());
    let timeout = times.map_or(Duration::ZERO, |(from, to)| elapsed(from.0, to.0));
    if facts.tried_for >= timeout + settings.try_delay {
        // The next reading shows what has become of the machine.
        record.failed = Some(true);
    }
    let reason = reason::TRYING_NETWORK;
    let text = "the machine is trying a change of its network, and Talos reverts it unless Ichor can still connect";
    let mut conditions = status.conditions.iter();
    if !conditions.any(|one| one.reason == reason) {
        set_ready(&mut status, &facts.machine, false, reason, text, facts.now);
    }
    let until = settings.try_delay.checked_sub(facts.tried_for);
    let mut report = Report::unread(status, until.unwrap_or(settings.watch));
    report.needs_person = false;
    report
}
