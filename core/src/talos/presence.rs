//! Describes what Ichor finds when it dials the address of a machine.

use super::calls::Stage;

/// What responds at the address of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The machine, with its configuration.
    Running {
        /// The machine's boot ID.
        boot_id: Option<String>,
        /// The machine's stage.
        stage: Stage,
        /// The identity that Talos stores in STATE, if it was read.
        node_identity: Option<String>,
    },
    /// The machine, in maintenance mode.
    Maintenance {
        /// The machine's boot ID, if Talos reports it in maintenance mode.
        boot_id: Option<String>,
    },
    /// Another machine.
    Other,
    /// A server with a certificate from another CA. It is another machine, or the expected machine
    /// with another configuration.
    OtherCa,
    /// Nothing responds.
    Silence,
    /// Something that cannot be identified, or that matches only a part of the machine's identity.
    Unclear,
}

impl Presence {
    /// Whether the expected machine does not respond. Another machine may have its address.
    pub fn is_silent(&self) -> bool {
        matches!(self, Self::Silence | Self::Other | Self::OtherCa)
    }
}
