//! Reboots machines and switches them off, with orders that a decision created from a fresh reading of the machine.

use super::failure::answer;
use super::machines::Machines;
use super::reset::Fresh;
use ichor_core::machine::Answer;
use ichor_core::operations::{Power, PowerOrder};

impl Machines {
    /// Sends the request, unless a lease has expired or the reading is too old.
    pub async fn power(&self, order: PowerOrder<Fresh>) -> Answer {
        let (fresh, request) = order.into_parts();
        let connection = match fresh.into_connection(&self.leader) {
            Ok(connection) => connection,
            Err(not_sent) => return not_sent,
        };
        tracing::info!(address = %connection.address(), ?request, "stopping the machine");
        match request {
            Power::Reboot => answer(connection.reboot().await, "the reboot"),
            Power::Shutdown { force } => answer(connection.shutdown(force).await, "the shutdown"),
        }
    }
}
