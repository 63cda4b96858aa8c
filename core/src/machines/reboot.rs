//! Determines the phase of a machine's reboot from `status.reboot`. This record lasts from the start of the drain until the machine is running again.

use super::Settings;
use super::facts::Facts;
use crate::cluster::disruption::Transition;
use ichor_crds::{RebootRecord, TalosMachine, TalosMachineStatus};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// The phase of a reboot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No reboot is in progress. A changed configuration may be staged for the next boot.
    None,
    /// Pods are being evicted.
    Draining,
    /// It was recorded, and the machine is still running.
    Requested,
    /// It was recorded on this boot, and the machine kept running. It is not requested again before the next boot [at-most-once].
    Ignored,
    /// The machine has rebooted, or Ichor has stopped waiting for it. Its Node may be cordoned.
    Over,
}

impl Phase {
    pub(super) fn of(facts: &Facts) -> Self {
        let Some(record) = record(&facts.machine) else {
            return Self::None;
        };
        let is_left_cordoned = !is_active(record) && record.cordoned == Some(true);
        if has_rebooted(record, facts) || is_left_cordoned {
            return Self::Over;
        }
        match (is_active(record), record.recorded_at.is_some()) {
            (true, false) => Self::Draining,
            (true, true) => Self::Requested,
            (false, true) => Self::Ignored,
            (false, false) => Self::None,
        }
    }

    /// Whether no reboot has begun.
    pub(super) fn is_idle(self) -> bool {
        matches!(self, Self::None | Self::Ignored)
    }
}

pub(super) fn record(machine: &TalosMachine) -> Option<&RebootRecord> {
    machine.status.as_ref()?.reboot.as_deref()
}

/// Whether Ichor is draining the machine or waiting for it to return.
pub(super) fn is_active(record: &RebootRecord) -> bool {
    record.drain_started_at.is_some()
}

fn has_rebooted(record: &RebootRecord, facts: &Facts) -> bool {
    let boot = facts.running().map(|seen| &seen.boot_id);
    record.recorded_at.is_some() && boot.is_some_and(|boot| *boot != record.boot_id)
}

/// Returns the record after the end of a reboot. If the machine has not rebooted, its configuration may still be staged for the next boot.
pub(super) fn ended(facts: &Facts) -> Option<RebootRecord> {
    let record = record(&facts.machine)?;
    (!has_rebooted(record, facts)).then(|| RebootRecord {
        drain_started_at: None,
        cordoned: None,
        ..record.clone()
    })
}

/// Returns the time of the last step of a reboot.
pub fn reboot_since(machine: &TalosMachine) -> Option<Timestamp> {
    let record = record(machine).filter(|record| is_active(record))?;
    let at = record.recorded_at.as_ref();
    at.or(record.drain_started_at.as_ref()).map(|at| at.0)
}

/// Whether a reboot has begun.
pub(super) fn has_begun(facts: &Facts) -> bool {
    !Phase::of(facts).is_idle()
}

/// Whether the machine is rebooting at Ichor's request, and is not overdue.
pub(super) fn is_rebooting(facts: &Facts, settings: &Settings) -> bool {
    let record = record(&facts.machine);
    let is_requested = record.is_some_and(|it| is_active(it) && it.recorded_at.is_some());
    is_requested && facts.reboot_for < settings.overdue
}

/// Ends the drain of a machine that will not reboot now. Its Node stays cordoned until the machine runs.
pub(super) fn suspend(status: &mut TalosMachineStatus, facts: &Facts) {
    if Phase::of(facts) == Phase::Draining
        && let Some(record) = &mut status.reboot
    {
        record.drain_started_at = None;
    }
}

/// Stops waiting for a machine that does not come back, so that others may reboot [dead-machines-do-not-block]. Its Node stays cordoned until it
/// runs.
pub(super) fn expire(status: &mut TalosMachineStatus, facts: &Facts, settings: &Settings) {
    if facts.reboot_for >= settings.overdue
        && let Some(record) = &mut status.reboot
    {
        record.drain_started_at = None;
    }
}

/// Records that no configuration is staged for the next boot.
pub(super) fn unstage(status: &mut TalosMachineStatus, facts: &Facts) {
    if Phase::of(facts) == Phase::None {
        status.reboot = None;
    } else if let Some(record) = &mut status.reboot {
        record.config_hash = None;
    }
}

/// Returns the hash of the configuration that Ichor sent for the next boot.
pub(super) fn recorded(facts: &Facts) -> Option<&str> {
    record(&facts.machine)?.config_hash.as_deref()
}

impl Transition for TalosMachine {
    /// Returns the cluster while a recorded reboot is in progress, until the machine is running again.
    fn cluster(&self) -> Option<String> {
        let is_away = record(self).is_some_and(|it| is_active(it) && it.recorded_at.is_some());
        let cluster = self.spec.cluster_ref.as_ref().filter(|_| is_away)?;
        Some(cluster.name.clone())
    }

    fn may_be_in_transition(status: &Value) -> bool {
        let record = &status["reboot"];
        !record["drainStartedAt"].is_null() && !record["recordedAt"].is_null()
    }

    fn selector(cluster: &str) -> Option<String> {
        Some(format!("spec.clusterRef.name={cluster}"))
    }
}
