//! Finds out which configuration a boot will have, so that the checks judge that one
//! [send-with-reboot].

use crate::last_change::{
    ChangeState, Content, deliverable_change, has_deliverable_change, is_trying, pending_hash,
    staged_hash, staged_record, unproven_content,
};
use ichor_crds::{DeliveryOutcome, StagePurpose, StageState, TalosMachine};

/// Where the configuration of a boot comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootSource {
    /// The operation stages the pending configuration before the reboot.
    Pending,
    /// The machine boots what is on its disk now.
    Disk,
    /// Ichor withdraws its stage before the reboot, which leaves the running configuration.
    Running,
}

impl BootSource {
    /// Returns the source for a reboot or an upgrade by Ichor. Any other boot is from the disk.
    ///
    /// Until the machine has responded to the operation, this is a forecast. The checks run again
    /// if the response differs.
    pub fn of_reboot(machine: &TalosMachine) -> Self {
        // An operation does not ask a machine in try mode for its change.
        if is_trying(machine) {
            return Self::Disk;
        }
        let is_confirmed = machine
            .status
            .iter()
            .flat_map(|status| &status.delivery)
            .any(|delivery| delivery.outcome == DeliveryOutcome::Staged);
        let boots_earlier_stage = is_confirmed && staged_hash(machine) != pending_hash(machine);
        if has_deliverable_change(machine) && !boots_earlier_stage {
            return Self::Pending;
        }
        let is_withdrawn = staged_record(machine).is_some_and(|staged| {
            let stays = is_confirmed || staged.purpose == Some(StagePurpose::Repair);
            staged.state == StageState::Withdrawing || !stays
        });
        if is_withdrawn {
            Self::Running
        } else {
            Self::Disk
        }
    }

    /// Returns the hash of the configuration, if the boot activates a change of Ichor.
    pub(super) fn config_hash(self, machine: &TalosMachine) -> Option<&str> {
        match self {
            Self::Pending => pending_hash(machine),
            Self::Disk => staged_hash(machine),
            Self::Running => None,
        }
    }

    /// Whether the status shows that the boot changes a setting whose path passes `is_wanted`.
    pub(super) fn changes(self, machine: &TalosMachine, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.change(machine)
            .is_some_and(|change| change.paths().iter().any(|path| is_wanted(path)))
    }

    fn change(self, machine: &TalosMachine) -> Option<Content> {
        match self {
            Self::Pending => deliverable_change(machine),
            Self::Disk if ChangeState::of(machine) == ChangeState::Staged => {
                unproven_content(machine)
            }
            Self::Disk | Self::Running => None,
        }
    }
}
