//! Keeps `status.reboot`: the configuration that a machine has staged, and the progress of the operation that reboots it for that.
//!
//! Releases up to 0.3.0 have rebooted machines without an operation. Such an inherited record keeps others waiting until the machine is back.

use super::tries::running_hash;
use crate::cluster::disruption::Transition;
use crate::config::configuration::Update;
use crate::machines::RebootProgress;
use crate::machines::Settings;
use crate::machines::facts::Facts;
use crate::machines::facts::Trial;
use ichor_crds::{RebootRecord, TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

pub(crate) fn record(machine: &TalosMachine) -> Option<&RebootRecord> {
    machine.status.as_ref()?.reboot.as_deref()
}

/// Returns the hash of the configuration that Ichor sent for the next boot.
pub(crate) fn recorded(facts: &Facts) -> Option<&str> {
    record(&facts.machine)?.config_hash.as_deref()
}

/// Returns the hash of the configuration for the next boot. Talos 1.9 does not return it, so the record stands in.
pub(crate) fn next_hash(facts: &Facts) -> Option<&str> {
    let read = facts
        .upkeep
        .as_ref()
        .and_then(|upkeep| upkeep.staged.as_deref());
    read.or(recorded(facts)).or(running_hash(facts))
}

/// Whether Ichor is draining the machine or waiting for it to return.
pub(crate) fn is_active(record: &RebootRecord) -> bool {
    record.drain_started_at.is_some()
}

/// Returns the time of the last step of a reboot.
pub fn reboot_since(machine: &TalosMachine) -> Option<Timestamp> {
    let record = record(machine).filter(|record| is_active(record))?;
    let at = record.recorded_at.as_ref();
    at.or(record.drain_started_at.as_ref()).map(|at| at.0)
}

fn has_rebooted(record: &RebootRecord, facts: &Facts) -> bool {
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    record.recorded_at.is_some() && boot.is_some_and(|boot| Some(boot) != record.boot_id.as_ref())
}

/// Whether a reboot was requested on this boot. It is not requested again [at-most-once].
pub(crate) fn was_requested(facts: &Facts) -> bool {
    record(&facts.machine).is_some_and(|it| it.recorded_at.is_some() && !has_rebooted(it, facts))
}

/// Whether the machine is rebooting at Ichor's request, and is not overdue.
pub(crate) fn is_rebooting(facts: &Facts, settings: &Settings) -> bool {
    match &facts.policy_reboot {
        RebootProgress::Current { entry, .. } => entry.recorded_at.is_some(),
        _ => awaits_inherited(facts, settings),
    }
}

fn is_inherited(record: &RebootRecord) -> bool {
    record.operation.is_none() && is_active(record) && record.recorded_at.is_some()
}

/// Whether the machine has an inherited reboot, whether that has ended or not.
pub(crate) fn has_inherited(facts: &Facts) -> bool {
    record(&facts.machine).is_some_and(is_inherited)
}

/// Whether an inherited reboot goes on: the machine has yet to stop, to come back, or to pass its trial [dead-machines-do-not-block].
pub(crate) fn awaits_inherited(facts: &Facts, settings: &Settings) -> bool {
    let has_ended = match facts.running() {
        Some(_) if was_requested(facts) => facts.reboot_for >= settings.observe,
        Some(_) => facts.trial == Trial::Passed,
        None => false,
    };
    has_inherited(facts) && !has_ended && facts.reboot_for < settings.overdue
}

/// Repeats the progress of the operation in the record, or ends that. The machine is due only if [`note_staged`] says so again.
pub(crate) fn note_progress(status: &mut TalosMachineStatus, facts: &Facts, settings: &Settings) {
    let Some(record) = &mut status.reboot else {
        return;
    };
    record.automatic = None;
    if let RebootProgress::Current {
        operation, entry, ..
    } = &facts.policy_reboot
    {
        record.operation = Some(operation.clone());
        record.drain_started_at.get_or_insert(Time(facts.now));
        record.cordoned = entry.cordoned;
        let is_requested = entry.recorded_at.is_some() && entry.boot_id == record.boot_id;
        if is_requested || entry.refusals.is_some() {
            record.recorded_at.clone_from(&entry.recorded_at);
            record.accepted_at.clone_from(&entry.accepted_at);
        }
    } else if !awaits_inherited(facts, settings) {
        record.operation = None;
        record.drain_started_at = None;
        record.cordoned = None;
        if has_rebooted(record, facts) {
            status.reboot = None;
        }
    }
}

/// Records the configuration for the next boot. `boot` is the one on which the machine has accepted it.
pub(crate) fn note_staged(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    hash: &str,
    boot: Option<String>,
) {
    let change = staged_change(facts, hash);
    let record = status.reboot.get_or_insert_default();
    if record.recorded_at.is_none() || has_rebooted(record, facts) {
        record.boot_id = boot;
        record.recorded_at = None;
        record.accepted_at = None;
    }
    record.config_hash = Some(hash.to_owned());
    record.change = change;
    record.automatic = None;
}

/// Returns the ID of the change that has led to a configuration. An edit that leaves the configuration as it is staged is no new change.
pub(crate) fn staged_change(facts: &Facts, hash: &str) -> Option<String> {
    let same = record(&facts.machine).filter(|it| it.config_hash.as_deref() == Some(hash));
    let new = facts.update().map(Update::id);
    same.and_then(|it| it.change.clone()).or(new)
}

/// Records that no configuration is staged for the next boot.
pub(crate) fn unstage(status: &mut TalosMachineStatus) {
    status
        .reboot
        .take_if(|it| !is_active(it) && it.recorded_at.is_none());
    if let Some(record) = &mut status.reboot {
        record.config_hash = None;
        record.change = None;
        record.automatic = None;
    }
}

/// Keeps the reboot policy away from a machine that gets, or waits for, another change.
pub(crate) fn postpone(status: &mut TalosMachineStatus) {
    if let Some(record) = &mut status.reboot {
        record.automatic = None;
    }
}

impl Transition for TalosMachine {
    /// Returns the cluster during an inherited reboot.
    fn cluster(&self) -> Option<String> {
        let is_away = record(self).is_some_and(is_inherited);
        let cluster = self.spec.cluster_ref.as_ref().filter(|_| is_away)?;
        Some(cluster.name.clone())
    }

    fn may_be_in_transition(status: &Value) -> bool {
        let record = &status["reboot"];
        record["operation"].is_null()
            && !record["drainStartedAt"].is_null()
            && !record["recordedAt"].is_null()
    }

    fn selector(cluster: &str) -> Option<String> {
        Some(format!("spec.clusterRef.name={cluster}"))
    }
}
