//! What answers at the address of a machine.

use super::calls::Stage;

/// What answers at the address of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The machine, with its configuration.
    Running {
        /// Its boot ID.
        boot_id: Option<String>,
        /// Its stage.
        stage: Stage,
        /// The identity that Talos stores in STATE, if it was read.
        node_identity: Option<String>,
    },
    /// The machine, in maintenance mode.
    Maintenance {
        /// Its boot ID, if maintenance mode reports one.
        boot_id: Option<String>,
    },
    /// Another machine.
    Other,
    /// A server with a certificate from another CA: another machine, or this one with another configuration.
    OtherCa,
    /// Nothing.
    Silence,
    /// Something that does not show what it is, or that has only a part of its identity.
    Unclear,
}

impl Presence {
    /// Whether the machine does not answer. Another one may have its address.
    pub fn is_silent(&self) -> bool {
        matches!(self, Self::Silence | Self::Other | Self::OtherCa)
    }
}
