//! Sends a reset with an order that a decision created from a fresh reading of the machine.

use super::failure::{ReadError, answer};
use super::machines::{Machine, Machines};
use super::volumes::separate;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::machine::{Answer, NotCarriedOut, ResetOrder};
use ichor_talos::{Connection, ResetRequest};
use std::time::{Duration, Instant};

/// Maximum age of the reading when the reset is sent. In between, only calls to the API server are made, but these may take minutes.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Proof that a machine was just read. It holds the connection on which the machine was read, and which will carry the reset
/// [same-connection].
#[derive(Debug)]
pub struct Fresh {
    connection: Connection,
    read_at: Instant,
    lock: Option<Fence>,
}

impl Machine {
    /// Reads the labels of the partitions that a reset must wipe together with EPHEMERAL.
    pub async fn separate_partitions(&self) -> Result<Vec<String>, ReadError> {
        let volumes = self.connection.volumes().await?;
        Ok(separate(&volumes).map(str::to_owned).collect())
    }

    /// Completes the reading of the machine. The result is valid for a short time.
    pub fn into_fresh(self) -> Fresh {
        Fresh {
            connection: self.connection,
            read_at: clock::monotonic(),
            lock: self.lock,
        }
    }
}

impl Fresh {
    /// Returns the connection for a request, unless a lease has expired or the reading is too old.
    pub(super) fn into_connection(self, leader: &Fence) -> Result<Connection, Answer> {
        let not_sent = |why: &str| Answer::NotCarriedOut {
            cause: NotCarriedOut::NotWritten,
            why: why.to_owned(),
        };
        let mut fences = std::iter::once(leader).chain(&self.lock);
        if fences.any(|fence| fence.deadline().is_err()) {
            return Err(not_sent("the lease of this controller has expired"));
        }
        // Meanwhile, the request may have been deleted, or another member of etcd may have failed.
        if clock::monotonic().saturating_duration_since(self.read_at) > MAX_AGE {
            return Err(not_sent(
                "the API server was slow, and the last reading of the machine is too old",
            ));
        }
        Ok(self.connection)
    }
}

impl Machines {
    /// Sends the reset, unless a lease has expired or the reading is too old.
    pub async fn reset(&self, order: ResetOrder<Fresh>) -> Answer {
        let (fresh, graceful, wiped) = order.into_parts();
        let connection = match fresh.into_connection(&self.leader) {
            Ok(connection) => connection,
            Err(not_sent) => return not_sent,
        };
        tracing::info!(address = %connection.address(), graceful, "sending the reset");
        self.metrics.reset_sent();
        let sent = connection.reset_with(ResetRequest { graceful }, &wiped);
        answer(sent.await, "the reset")
    }
}
