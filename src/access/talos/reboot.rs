//! Reboots a machine with an order that a decision created, after the record of the reboot was stored.

use super::apply::Applied;
use super::failure::answer;
use super::machines::{Machine, Machines};
use crate::runtime::fence::Fence;
use ichor_core::machine::{Answer, NotCarriedOut};
use ichor_core::machines::RebootOrder;
use tokio::time::timeout_at;

impl Machines {
    /// Sends the configuration for the next boot, then reboots the machine. Nothing is sent after the disruption `lock` may have expired
    /// [fenced-by-lease].
    pub async fn reboot(&self, order: RebootOrder<Machine>, lock: &Fence) -> Applied {
        let RebootOrder {
            connection: machine,
            configuration,
        } = order;
        let Applied { answer, warnings } = machine.apply(&configuration, true).await;
        let answer = match answer {
            Answer::Accepted => request(machine, lock).await,
            Answer::Unknown => not_sent("it did not answer to its new configuration"),
            refused @ Answer::NotCarriedOut { .. } => refused,
        };
        Applied { answer, warnings }
    }
}

async fn request(machine: Machine, lock: &Fence) -> Answer {
    let Ok(until) = lock.deadline() else {
        return not_sent("the disruption lock has expired");
    };
    let connection = machine.connection;
    tracing::info!(address = %connection.address(), "requesting the reboot");
    let requested = timeout_at(until.into(), connection.reboot());
    match requested.await {
        Ok(requested) => answer(requested, "the reboot"),
        Err(_) => Answer::Unknown,
    }
}

fn not_sent(why: &str) -> Answer {
    Answer::NotCarriedOut {
        cause: NotCarriedOut::NotWritten,
        why: why.to_owned(),
    }
}
