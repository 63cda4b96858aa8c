//! Reads what Ichor's own checks have found since a change, on a machine that Talos still reports as
//! ready.

use ichor_crds::{ControllerWarning, ServersRecord, TalosMachine, TalosMachineStatus};

/// The servers that a machine needs, but without which Talos stays ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    /// Name servers.
    Name,
    /// NTP servers and PTP devices.
    Time,
}

impl ServerKind {
    /// All kinds. Name servers come first, because their silence also silences a time server that
    /// has a host name.
    pub const ALL: [Self; 2] = [Self::Name, Self::Time];

    /// Whether all servers of this kind have stopped responding with one of Ichor's changes.
    pub(crate) fn is_lost_on(self, machine: &TalosMachine) -> bool {
        self.record(machine).lost == Some(true)
    }

    /// Whether silent servers count against the machine's last change of them. A change of time
    /// servers is blamed only if a check before it is recorded.
    pub(crate) fn may_have_worked_on(self, machine: &TalosMachine) -> bool {
        let silent_before = self.record(machine).silent_before;
        match self {
            Self::Name => silent_before != Some(true),
            Self::Time => silent_before == Some(false),
        }
    }

    /// Returns the field of a status for this kind.
    pub(crate) fn record_in(self, status: &mut TalosMachineStatus) -> &mut ServersRecord {
        match self {
            Self::Name => &mut status.name_servers,
            Self::Time => &mut status.time_servers,
        }
    }

    fn record(self, machine: &TalosMachine) -> ServersRecord {
        match (self, &machine.status) {
            (Self::Name, Some(status)) => status.name_servers,
            (Self::Time, Some(status)) => status.time_servers,
            (Self::Name | Self::Time, None) => ServersRecord::default(),
        }
    }
}

/// Returns the controllers of Talos that Ichor's changes have broken since the machine was last
/// healthy.
pub fn failed_controllers(machine: &TalosMachine) -> &[String] {
    machine
        .status
        .as_ref()
        .map_or(&[], |status| &status.failed_controllers)
}

/// Returns the fault of Talos's controllers for which no change is blamed.
pub fn controller_warning(machine: &TalosMachine) -> Option<&ControllerWarning> {
    machine.status.as_ref()?.controller_warning.as_deref()
}

/// Whether the status has a fault that the log of Talos's controllers may explain.
pub fn has_failed_check(machine: &TalosMachine) -> bool {
    !failed_controllers(machine).is_empty()
        || ServerKind::Name.is_lost_on(machine)
        || controller_warning(machine).is_some()
}
