//! Maintains `status.reboot`, which records the configuration that a machine has staged, and the
//! progress of the operation that reboots the machine into it.
//!
//! An inherited reboot is a stored one that has no operation. It keeps other machines waiting until
//! the machine is back.

use super::tries::running_hash;
use crate::cluster::disruption::Transition;
use crate::config::configuration::Update;
use crate::earlier::change::{has_inherited_reboot, may_have_inherited_reboot};
use crate::last_change::{is_active, reboot_record, staged_hash};
use crate::machines::{Facts, RebootProgress, Settings, Trial};
use ichor_crds::{RebootRecord, TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// Returns the hash of the configuration that Ichor sent for the next boot.
pub(crate) fn recorded_staged_hash(facts: &Facts) -> Option<&str> {
    staged_hash(&facts.machine)
}

/// Returns the hash of the configuration for the next boot. If Talos has not returned it, as Talos
/// 1.9 never does, this falls back to the recorded hash, and then to the running configuration.
pub(crate) fn next_hash(facts: &Facts) -> Option<&str> {
    facts
        .upkeep
        .as_ref()
        .and_then(|upkeep| upkeep.staged.as_deref())
        .or(recorded_staged_hash(facts))
        .or(running_hash(facts))
}

/// Returns the time of the latest step of a reboot in progress: the request, or else the start of
/// the drain.
pub fn reboot_since(machine: &TalosMachine) -> Option<Timestamp> {
    let record = reboot_record(machine).filter(|record| is_active(record))?;
    record
        .recorded_at
        .as_ref()
        .or(record.drain_started_at.as_ref())
        .map(|time| time.0)
}

/// Whether a reboot was requested, and the machine has had another boot ID since.
fn has_rebooted(record: &RebootRecord, facts: &Facts) -> bool {
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    record.recorded_at.is_some() && boot.is_some_and(|boot| Some(boot) != record.boot_id.as_ref())
}

/// Whether a reboot was already requested on the current boot. Ichor never requests it twice
/// [at-most-once].
pub(crate) fn was_requested(facts: &Facts) -> bool {
    reboot_record(&facts.machine)
        .is_some_and(|record| record.recorded_at.is_some() && !has_rebooted(record, facts))
}

/// Whether the machine is rebooting at Ichor's request, and is not overdue.
pub(crate) fn is_rebooting(facts: &Facts, settings: &Settings) -> bool {
    match &facts.requests.policy_reboot {
        RebootProgress::Current { entry, .. } => entry.recorded_at.is_some(),
        _ => awaits_inherited_reboot(facts, settings),
    }
}

/// Whether the machine has an inherited reboot, whether that has ended or not.
pub(crate) fn has_inherited_record(facts: &Facts) -> bool {
    has_inherited_reboot(&facts.machine)
}

/// Whether an inherited reboot is still in progress: the machine has yet to stop, to come back, or
/// to pass its trial. An overdue reboot no longer counts [dead-machines-do-not-block].
pub(crate) fn awaits_inherited_reboot(facts: &Facts, settings: &Settings) -> bool {
    let has_ended = match facts.running() {
        Some(_) if was_requested(facts) => facts.ages.reboot >= settings.observe,
        Some(_) => facts.trial == Trial::Passed,
        None => false,
    };
    has_inherited_record(facts) && !has_ended && facts.ages.reboot < settings.overdue
}

/// Copies the progress of the reboot policy's operation into the record, or clears the progress
/// when no reboot is under way.
///
/// This always clears `automatic`, which lets the reboot policy reboot the machine. A reconcile
/// that finds the change still staged and due sets it again afterwards.
pub(crate) fn note_progress(status: &mut TalosMachineStatus, facts: &Facts, settings: &Settings) {
    let Some(record) = &mut status.reboot else {
        return;
    };
    record.automatic = None;
    if let RebootProgress::Current {
        operation, entry, ..
    } = &facts.requests.policy_reboot
    {
        record.operation = Some(operation.clone());
        record.drain_started_at.get_or_insert(Time(facts.now));
        record.cordoned = entry.cordoned;
        let is_requested = entry.recorded_at.is_some() && entry.boot_id == record.boot_id;
        if is_requested || entry.refusals.is_some() {
            record.recorded_at.clone_from(&entry.recorded_at);
            record.accepted_at.clone_from(&entry.accepted_at);
        }
    } else if !awaits_inherited_reboot(facts, settings) {
        record.operation = None;
        record.drain_started_at = None;
        record.cordoned = None;
        if has_rebooted(record, facts) {
            status.reboot = None;
        }
    }
}

/// Records the configuration for the next boot. `boot` is the ID of the boot on which Talos has
/// accepted it, or `None` before the call.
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

/// Returns the ID of the change behind the configuration with this hash. If that configuration is
/// staged already, the recorded ID stays, because an edit that does not alter it is no new change.
pub(crate) fn staged_change(facts: &Facts, hash: &str) -> Option<String> {
    let new = facts.update().map(Update::id);
    reboot_record(&facts.machine)
        .filter(|record| record.config_hash.as_deref() == Some(hash))
        .and_then(|record| record.change.clone())
        .or(new)
}

/// Records that no configuration is staged for the next boot.
pub(crate) fn unstage(status: &mut TalosMachineStatus) {
    status
        .reboot
        .take_if(|record| !is_active(record) && record.recorded_at.is_none());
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
    /// Returns the name of the machine's cluster if the machine has an inherited reboot.
    fn cluster(&self) -> Option<String> {
        if !has_inherited_reboot(self) {
            return None;
        }
        let cluster = self.spec.cluster_ref.as_ref()?;
        Some(cluster.name.clone())
    }

    fn may_be_in_transition(status: &Value) -> bool {
        may_have_inherited_reboot(status)
    }

    fn selector(cluster: &str) -> Option<String> {
        Some(format!("spec.clusterRef.name={cluster}"))
    }
}
