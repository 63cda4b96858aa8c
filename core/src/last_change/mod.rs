//! Reads from the status of a TalosMachine where its last change of configuration stands.
//! `docs/development/changes.md` explains the states.

mod checks;
mod record;
mod state;
#[cfg(test)]
mod tests;

pub use checks::failed_controllers;
pub(crate) use checks::{ServerKind, controller_warning, has_failed_check};
pub use record::Content;
pub(crate) use record::{Record, Unproven};
pub use state::ChangeState;
pub(crate) use state::{Failure, Release};

use ichor_crds::{
    DeliveryOutcome, RebootRecord, StagePurpose, StagedRecord, TalosMachine, TalosMachineStatus,
    TrialRecord, TryRecord,
};

/// Length of the ID of a change.
pub(crate) const ID_LENGTH: usize = 16;

/// The fields of a machine's status from which the state of its last change follows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LastChange {
    /// The change and its verdict. Only `judge` and `on_send` in `machines::change` alter it, and a
    /// first configuration clears it.
    pub record: Record,
    /// The configuration that was sent in try mode, until Ichor confirms it.
    pub tried: Option<Box<TryRecord>>,
    /// The configuration that Ichor has sent for the next boot.
    pub staged: Option<Box<StagedRecord>>,
    /// The place of the machine in the rollout, for the next leader.
    pub trial: Option<Box<TrialRecord>>,
    /// Whether the change was staged, and the machine has not been seen to reboot since.
    is_on_staging_boot: bool,
    /// Whether the status has `inherited.change`.
    is_inherited: bool,
}

impl LastChange {
    /// Reads the status of a machine.
    pub fn of(machine: &TalosMachine) -> Self {
        machine.status.as_ref().map_or_default(Self::in_status)
    }

    /// Reads a status.
    pub(crate) fn in_status(status: &TalosMachineStatus) -> Self {
        let change = status.unproven_change.as_deref().map(Unproven::from);
        let staged_on = change.as_ref().and_then(|change| change.staged_on.as_ref());
        Self {
            is_on_staging_boot: staged_on.is_some() && staged_on == status.boot_id.as_ref(),
            is_inherited: status.inherited.change == Some(true),
            record: Record {
                change,
                failed: status.failed_change.as_deref().cloned(),
            },
            tried: status.network_try.clone(),
            staged: status.staged.clone(),
            trial: status.trial.clone(),
        }
    }

    /// Returns the change with which the machine has not been healthy yet.
    pub fn unproven(&self) -> Option<&Unproven> {
        self.record.change.as_ref()
    }

    /// Whether the status has a verdict. A correction keeps one until the machine is healthy.
    pub(crate) fn has_verdict(&self) -> bool {
        self.record.failed.is_some()
    }

    /// Returns why Ichor has staged a change, if it has.
    pub(crate) fn stage_purpose(&self) -> Option<StagePurpose> {
        self.staged.as_ref()?.purpose
    }

    /// Whether the unproven change was sent for the next boot. The machine may have booted since.
    pub(crate) fn was_staged(&self) -> bool {
        self.unproven()
            .is_some_and(|change| change.staged_on.is_some())
    }
}

/// Returns the content of a machine's unproven change.
pub fn unproven_content(machine: &TalosMachine) -> Option<Content> {
    let change = machine.status.as_ref()?.unproven_change.as_deref()?;
    Some(Unproven::from(change).content)
}

/// Returns the names of the patches that still have parts of a machine's failed change.
pub(crate) fn failed_patches(machine: &TalosMachine) -> Vec<String> {
    machine
        .status
        .iter()
        .flat_map(|status| &status.failed_change)
        .flat_map(|failed| failed.patches.clone())
        .collect()
}

/// Returns why a machine must not boot the configuration that it has staged.
pub(crate) fn unsafe_to_reboot(machine: &TalosMachine) -> Option<&str> {
    machine.status.as_ref()?.unsafe_to_reboot.as_deref()
}

/// Returns the record of a machine's last try, unless that try was confirmed.
pub(crate) fn try_record(machine: &TalosMachine) -> Option<&TryRecord> {
    machine.status.as_ref()?.network_try.as_deref()
}

/// Whether Talos may still revert the configuration of a machine.
pub fn is_trying(machine: &TalosMachine) -> bool {
    try_record(machine).is_some_and(is_open)
}

/// Whether the last try of a machine has ended without a confirmation.
pub(crate) fn has_failed_try(machine: &TalosMachine) -> bool {
    try_record(machine).is_some_and(|tried| !is_open(tried))
}

fn is_open(tried: &TryRecord) -> bool {
    tried.failed != Some(true)
}

/// Returns the record of the reboot that a machine's pending change needs.
pub fn reboot_record(machine: &TalosMachine) -> Option<&RebootRecord> {
    machine.status.as_ref()?.reboot.as_deref()
}

/// Returns the hash of the configuration that a machine gets with its next reboot by Ichor. A
/// blocked change may have none.
pub fn pending_hash(machine: &TalosMachine) -> Option<&str> {
    reboot_record(machine)?.config_hash.as_deref()
}

/// Whether a change of a machine waits for a reboot, whether something blocks it or not.
pub fn has_pending_change(machine: &TalosMachine) -> bool {
    pending_hash(machine).or(pending_blocker(machine)).is_some()
}

/// Returns why a reboot would go without the pending change of a machine.
pub fn pending_blocker(machine: &TalosMachine) -> Option<&str> {
    reboot_record(machine)?.blocked_by.as_deref()
}

/// Whether a reboot by Ichor is expected to activate a pending change of the machine.
pub fn has_deliverable_change(machine: &TalosMachine) -> bool {
    let is_withheld = machine
        .status
        .iter()
        .flat_map(|status| &status.delivery)
        .any(|delivery| delivery.outcome == DeliveryOutcome::Without);
    pending_hash(machine).is_some() && pending_blocker(machine).is_none() && !is_withheld
}

/// Returns the content of that change.
pub fn deliverable_change(machine: &TalosMachine) -> Option<Content> {
    let reboot = reboot_record(machine).filter(|_| has_deliverable_change(machine))?;
    Some(Content::from_stored(&reboot.parts, None))
}

/// Returns the ID of a machine's pending change, whether something blocks it or not.
pub(crate) fn pending_change_id(machine: &TalosMachine) -> Option<&String> {
    let pending = reboot_record(machine).filter(|_| has_pending_change(machine))?;
    pending.change.as_ref()
}

/// Returns the record of the configuration that Ichor has sent to a machine for its next boot.
pub fn staged_record(machine: &TalosMachine) -> Option<&StagedRecord> {
    machine.status.as_ref()?.staged.as_deref()
}

/// Returns the hash of that configuration.
pub fn staged_hash(machine: &TalosMachine) -> Option<&str> {
    Some(&staged_record(machine)?.config_hash)
}

/// Whether Ichor is draining the machine of this record, or is waiting for its return.
pub(crate) fn is_active(reboot: &RebootRecord) -> bool {
    reboot.drain_started_at.is_some()
}

/// Returns the record of a machine's trial.
pub fn trial_record(machine: &TalosMachine) -> Option<&TrialRecord> {
    machine.status.as_ref()?.trial.as_deref()
}
