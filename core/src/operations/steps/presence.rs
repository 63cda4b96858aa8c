//! What answers at the address of a machine.

use crate::node::calls::Stage;

/// What answers at the address of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The machine, with its configuration.
    Running {
        /// Its boot ID.
        boot_id: Option<String>,
        /// Its stage.
        stage: Stage,
    },
    /// The machine, in maintenance mode.
    Maintenance {
        /// Its boot ID, if maintenance mode reports one.
        boot_id: Option<String>,
    },
    /// Another machine.
    Other,
    /// Nothing.
    Silence,
    /// Something that does not show what it is, or that has only a part of its identity.
    Unclear,
}

impl Presence {
    /// Whether the machine does not answer. Another one may have its address.
    pub fn is_silent(&self) -> bool {
        matches!(self, Self::Silence | Self::Other)
    }

    /// Whether the machine answers on another boot than `recorded`, or answers at all if none was recorded (record 0067, decision 4).
    pub fn is_new_boot(&self, recorded: Option<&str>) -> bool {
        match self {
            Self::Running { boot_id, .. } => {
                recorded.is_none() || (boot_id.is_some() && boot_id.as_deref() != recorded)
            }
            // Older versions of Talos do not report the boot ID in maintenance mode, which begins with a new boot.
            Self::Maintenance { boot_id } => recorded.is_none() || boot_id.as_deref() != recorded,
            _ => false,
        }
    }
}
