//! Judges what has become of a machine since a call to it was recorded [verify-the-effect]. An answer of Talos proves nothing: a reset that
//! was accepted may wipe nothing, and a shutdown that fails becomes a reboot.

use super::calls::Stage;
use super::presence::Presence;
use ichor_crds::{MachineOperationStatus, ResetRecord};

/// What was known about a machine when a call to it was recorded.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// Its boot ID. Without one, the machine did not answer, and any answer is a new boot (record 0067, decision 4).
    pub boot_id: Option<&'a str>,
    /// The identity that Talos stored in STATE.
    pub node_identity: Option<&'a str>,
}

/// What has become of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It runs on the same boot, and shows no sign of the call.
    NotBegun,
    /// It runs on the same boot, at a stage such as `resetting`.
    Begun(Stage),
    /// It does not answer. Another machine may have its address.
    Away,
    /// Something answers, but does not show what it is.
    Unknown,
    /// It runs on a new boot, with a configuration.
    Rebooted {
        /// Its stage.
        stage: Stage,
        /// Whether STATE was wiped, so that the configuration is a new one; `None` if this is unknown.
        wiped: Option<bool>,
    },
    /// It is in maintenance mode, on a new boot.
    Wiped,
    /// It is in maintenance mode, but has not rebooted.
    StillInMaintenance,
}

impl Call<'_> {
    /// Compares the record with what answers now.
    pub fn judge(self, presence: &Presence) -> Effect {
        match presence {
            Presence::Running {
                boot_id,
                stage,
                node_identity,
            } => {
                let is_other = boot_id.is_some() && boot_id.as_deref() != self.boot_id;
                let identities = self.node_identity.zip(node_identity.as_deref());
                match stage {
                    _ if is_other || self.boot_id.is_none() => Effect::Rebooted {
                        stage: *stage,
                        wiped: identities.map(|(before, now)| before != now),
                    },
                    // Calls are recorded at these stages [reset-when-booting-or-running].
                    Stage::Running | Stage::Booting => Effect::NotBegun,
                    stage => Effect::Begun(*stage),
                }
            }
            // Older versions of Talos do not report the boot ID in maintenance mode, which begins with a new boot.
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
    /// Whether the machine answers on another boot.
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
