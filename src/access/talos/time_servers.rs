//! Lets a machine query its time servers [ask-talos-about-use].

use super::machines::Machine;
use ichor_core::machines::Servers;
use ichor_talos::{Connection, TalosError};
use std::time::Duration;
use tokio::time::timeout;

/// Number of failed queries after which a time server is dead. NTP uses UDP, so a query may get lost.
pub(super) const TIME_QUERIES: usize = 3;
/// Time between two queries. Public time servers limit clients that ask more often.
const TIME_QUERY_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for the check of the time servers. It must allow each query to use the whole ten
/// seconds of a call, as it does if the name servers are silent.
pub(super) const TIME_CHECK_TIMEOUT: Duration = Duration::from_secs(40);

impl Machine {
    /// Checks whether the machine reaches a time server. One query is enough for servers that
    /// `were_silent` at the last check.
    pub(crate) async fn time_servers(&self, were_silent: bool) -> Servers {
        let queries = if were_silent { 1 } else { TIME_QUERIES };
        match timeout(TIME_CHECK_TIMEOUT, stay_silent(&self.connection, queries)).await {
            Ok(Ok(true)) => Servers::Silent,
            Ok(Ok(false)) => Servers::Responding,
            Ok(Err(_)) | Err(_) => Servers::Unreadable,
        }
    }
}

/// Whether no time server of the machine responds to any of a number of queries.
pub(super) async fn stay_silent(
    connection: &Connection,
    queries: usize,
) -> Result<bool, TalosError> {
    for query in 0..queries {
        if query > 0 {
            tokio::time::sleep(TIME_QUERY_INTERVAL).await;
        }
        if !connection.lacks_time_server().await? {
            return Ok(false);
        }
    }
    Ok(true)
}
