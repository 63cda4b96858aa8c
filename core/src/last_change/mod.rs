//! The stored form of a machine's last change of configuration.
//!
//! The status of a TalosMachine keeps it in five records and six conditions. [`LastChange`] decodes
//! them into one value, and encodes that value again. No other module reads or writes them, except
//! to display a condition. `docs/development/changes.md` explains the states.

mod codec;
mod earlier;
mod record;
mod state;
mod stated;
#[cfg(test)]
mod tests;

pub use earlier::{
    ID_LENGTH, has_inherited_reboot, has_only_failed_try, inherited_trial, is_staged_on,
    may_have_inherited_change, may_have_inherited_reboot, note_own_change,
};
pub use record::{
    Checks, Content, ControllerWarning, FailedChecks, Failure, Record, ServerKind, Unproven,
    Verdict,
};
pub use state::{ChangeState, Release};
pub use stated::{Stamp, Stated};

use ichor_crds::{RebootRecord, TalosMachine, TalosMachineStatus, TrialRecord, TryRecord};

/// Everything that the status of a machine says about its last change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LastChange {
    /// The change and its verdict. Only `judge` and `on_send` in `machines::change` alter it, and a
    /// first configuration clears it.
    pub record: Record,
    /// What the change has broken on a machine that Talos still reports as ready.
    pub checks: Checks,
    /// Why the machine must not boot the configuration that it has staged.
    pub unsafe_to_reboot: Option<Stated<String>>,
    /// The configuration that was sent in try mode, until Ichor confirms it.
    pub tried: Option<Box<TryRecord>>,
    /// The configuration for the next boot, and the progress of that reboot.
    pub reboot: Option<Box<RebootRecord>>,
    /// The place of the machine in the rollout, for the next leader.
    pub trial: Option<Box<TrialRecord>>,
    /// The ID of the last change after which the machine rebooted by itself.
    pub rebooted_by: Option<String>,
    /// Whether the change was staged, and the machine has not been seen to reboot since.
    is_on_staging_boot: bool,
    /// Whether a release up to 0.9.0 may have staged or tried the change.
    may_be_inherited: bool,
}

impl LastChange {
    /// Decodes the status of a machine.
    pub fn of(machine: &TalosMachine) -> Self {
        machine
            .status
            .as_ref()
            .map(Self::decode)
            .unwrap_or_default()
    }

    /// Decodes a status, lets `edit` alter the result, and encodes it into the same status.
    pub fn edit<T>(status: &mut TalosMachineStatus, edit: impl FnOnce(&mut Self) -> T) -> T {
        let mut last = Self::decode(status);
        let result = edit(&mut last);
        last.encode(status);
        result
    }

    /// Returns the change with which the machine has not been healthy yet.
    pub fn unproven(&self) -> Option<&Unproven> {
        self.record.change.as_ref()
    }

    /// Whether the status has a verdict. A correction keeps one until the machine is healthy.
    pub fn has_verdict(&self) -> bool {
        self.record.verdict.is_some()
    }

    /// Returns the change that waits for the next boot, unless it corrects a failed one.
    pub fn newly_staged(&self) -> Option<&Unproven> {
        if self.state() == ChangeState::Staged && !self.has_verdict() {
            self.unproven()
        } else {
            None
        }
    }

    /// Whether the unproven change was sent for the next boot. The machine may have booted since.
    pub fn was_staged(&self) -> bool {
        self.unproven()
            .is_some_and(|change| change.staged_on.is_some())
    }
}

/// Returns the content of a machine's unproven change.
pub fn unproven_content(machine: &TalosMachine) -> Option<Content> {
    Some(LastChange::of(machine).record.change?.content)
}

/// Returns the names of the patches that still have parts of a machine's failed change.
pub fn failed_patches(machine: &TalosMachine) -> Vec<String> {
    LastChange::of(machine).record.failed_patches().to_vec()
}

/// Returns the record of a machine's last try, unless that try was confirmed.
pub fn try_record(machine: &TalosMachine) -> Option<&TryRecord> {
    machine.status.as_ref()?.network_try.as_deref()
}

/// Whether Talos may still revert the configuration of a machine.
pub fn is_trying(machine: &TalosMachine) -> bool {
    try_record(machine).is_some_and(is_open)
}

/// Whether the last try of a machine has ended without a confirmation.
pub fn has_failed_try(machine: &TalosMachine) -> bool {
    try_record(machine).is_some_and(|tried| !is_open(tried))
}

fn is_open(tried: &TryRecord) -> bool {
    tried.failed != Some(true)
}

/// Returns the record of a machine's staged configuration and of the reboot into it.
pub fn reboot_record(machine: &TalosMachine) -> Option<&RebootRecord> {
    machine.status.as_ref()?.reboot.as_deref()
}

/// Returns the hash of the configuration that Ichor has sent to a machine for its next boot.
pub fn staged_hash(machine: &TalosMachine) -> Option<&str> {
    reboot_record(machine)?.config_hash.as_deref()
}

/// Whether Ichor is draining the machine of this record, or is waiting for its return.
pub fn is_active(reboot: &RebootRecord) -> bool {
    reboot.drain_started_at.is_some()
}

/// Returns the record of a machine's trial.
pub fn trial_record(machine: &TalosMachine) -> Option<&TrialRecord> {
    machine.status.as_ref()?.trial.as_deref()
}
