//! Judges what has become of a machine since a call to it was recorded [verify-the-effect].
//!
//! Ichor records a call, such as a reboot or a reset, in a status before it sends the call.
//! Talos's response to the call proves nothing: an accepted reset may wipe nothing, and a shutdown
//! that fails becomes a reboot.

use super::calls::Stage;
use super::presence::Presence;
use ichor_crds::{MachineOperationStatus, ResetRecord};

/// What was known about a machine when a call to it was recorded.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The machine's boot ID. `None` means that the machine did not respond, so any later response
    /// counts as a new boot (record 0067, decision 4).
    pub boot_id: Option<&'a str>,
    /// The identity that Talos stored in STATE.
    pub node_identity: Option<&'a str>,
}

/// What has become of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The machine has not rebooted, and shows no sign of the call.
    NotBegun,
    /// The machine has not rebooted yet, but is at a stage such as `resetting`.
    Begun(Stage),
    /// The machine does not respond. Another machine may have its address.
    Away,
    /// Something responds at the address, but cannot be identified.
    Unknown,
    /// The machine has rebooted, and has a configuration.
    Rebooted {
        /// The machine's stage.
        stage: Stage,
        /// Whether the partition STATE was wiped, which means that the configuration is new. `None`
        /// if this is unknown.
        wiped: Option<bool>,
    },
    /// The machine has rebooted into maintenance mode.
    Wiped,
    /// The machine is in maintenance mode, but has not rebooted.
    StillInMaintenance,
}

impl Call<'_> {
    /// Compares what was known at the call with what responds at the machine's address now.
    pub fn judge(self, presence: &Presence) -> Effect {
        match presence {
            Presence::Running {
                boot_id,
                stage,
                node_identity,
            } => {
                let has_other_boot_id = boot_id.is_some() && boot_id.as_deref() != self.boot_id;
                let is_new_boot = has_other_boot_id || self.boot_id.is_none();
                let identities = self.node_identity.zip(node_identity.as_deref());
                match stage {
                    _ if is_new_boot => Effect::Rebooted {
                        stage: *stage,
                        wiped: identities.map(|(before, now)| before != now),
                    },
                    // The machine was already at one of these stages when the call was recorded
                    // [reset-when-booting-or-running].
                    Stage::Running | Stage::Booting => Effect::NotBegun,
                    stage => Effect::Begun(*stage),
                }
            }
            // Entering maintenance mode takes a reboot, so only an unchanged boot ID shows that
            // there was none. Older versions of Talos report no boot ID in maintenance mode.
            Presence::Maintenance {
                boot_id: Some(boot),
            } if Some(boot.as_str()) == self.boot_id => Effect::StillInMaintenance,
            Presence::Maintenance { .. } => Effect::Wiped,
            Presence::Other | Presence::OtherCa | Presence::Silence => Effect::Away,
            Presence::Unclear => Effect::Unknown,
        }
    }
}

impl Effect {
    /// Whether the machine responds, and has rebooted since the call.
    pub fn is_new_boot(self) -> bool {
        matches!(self, Self::Rebooted { .. } | Self::Wiped)
    }
}

impl<'a> From<&'a MachineOperationStatus> for Call<'a> {
    fn from(entry: &'a MachineOperationStatus) -> Self {
        Self {
            boot_id: entry.boot_id.as_deref(),
            node_identity: entry.node_identity.as_deref(),
        }
    }
}

impl<'a> From<&'a ResetRecord> for Call<'a> {
    fn from(record: &'a ResetRecord) -> Self {
        Self {
            boot_id: record.boot_id.as_deref(),
            node_identity: record.node_identity.as_deref(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_boot_shows_an_effect_and_only_another_identity_a_wipe() {
        let call = Call {
            boot_id: Some("boot-1"),
            node_identity: Some("old"),
        };
        let running = |boot: Option<&str>, stage, identity: Option<&str>| Presence::Running {
            boot_id: boot.map(str::to_owned),
            stage,
            node_identity: identity.map(str::to_owned),
        };
        let maintenance = |boot: Option<&str>| Presence::Maintenance {
            boot_id: boot.map(str::to_owned),
        };
        let stage = Stage::Running;
        let rebooted = |wiped| Effect::Rebooted { stage, wiped };
        for (presence, want) in [
            (running(Some("boot-1"), stage, None), Effect::NotBegun),
            (running(None, stage, Some("new")), Effect::NotBegun),
            (
                running(Some("boot-1"), Stage::Resetting, None),
                Effect::Begun(Stage::Resetting),
            ),
            (
                running(Some("boot-2"), stage, Some("old")),
                rebooted(Some(false)),
            ),
            (
                running(Some("boot-2"), stage, Some("new")),
                rebooted(Some(true)),
            ),
            (running(Some("boot-2"), stage, None), rebooted(None)),
            (maintenance(Some("boot-1")), Effect::StillInMaintenance),
            (maintenance(Some("boot-2")), Effect::Wiped),
            (maintenance(None), Effect::Wiped),
            (Presence::OtherCa, Effect::Away),
            (Presence::Unclear, Effect::Unknown),
        ] {
            assert_eq!(call.judge(&presence), want, "{presence:?}");
        }
    }
}
