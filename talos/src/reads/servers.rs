//! Checks whether a machine can reach its name servers and its time servers.

use crate::connection::Connection;
use crate::error::{Kind, TalosError};
use crate::meter::MESSAGE_LIMIT;
use crate::proto::time::TimeRequest;
use crate::proto::time::time_service_client::TimeServiceClient;
use futures::future::join_all;
use serde_json::Value;
use std::net::Ipv6Addr;
use std::time::Duration;

/// Time to wait until Talos has finished its check of a name server.
const DNS_CHECK_DURATION: Duration = Duration::from_millis(2500);
/// Maximum number of time servers that are checked.
const TIME_SERVERS_MAX: usize = 16;

impl Connection {
    /// Whether all name servers fail Talos's health check. Returns false if host DNS is off,
    /// because Talos then checks no name server.
    pub async fn lacks_name_server(&self) -> Result<bool, TalosError> {
        let upstreams = || self.specs("network", "DNSUpstreams.net.talos.dev");
        // Reading the resource starts a check, but returns the result of the previous check. So
        // read twice, and wait in between.
        if upstreams().await?.is_empty() {
            return Ok(false);
        }
        tokio::time::sleep(DNS_CHECK_DURATION).await;
        let checked = upstreams().await?;
        Ok(!checked.is_empty() && checked.iter().all(|server| server["healthy"] == "false"))
    }

    /// Whether the machine still waits for the time. Once it has had the time in a boot, it does not
    /// wait again, even if its time servers stop responding.
    pub async fn awaits_time(&self) -> Result<bool, TalosError> {
        let statuses = self.time_statuses().await?;
        Ok(statuses.iter().any(|status| status["synced"] == false))
    }

    /// Whether time sync is on and no time server responds. Servers that use Network Time Security
    /// (NTS) are skipped, because Talos's call `TimeCheck` does not support it.
    pub async fn lacks_time_server(&self) -> Result<bool, TalosError> {
        if self.is_time_sync_off().await? {
            return Ok(false);
        }
        let lists = self
            .specs("network", "TimeServerStatuses.net.talos.dev")
            .await?;
        let servers = lists
            .iter()
            .filter(|list| list["useNTS"] != true)
            .filter_map(|list| list["timeServers"].as_array())
            .flatten();
        let checks: Vec<_> = servers
            .filter_map(Value::as_str)
            .take(TIME_SERVERS_MAX)
            .map(|server| self.time_server_responds(server))
            .collect();
        let results = join_all(checks).await;
        if results.is_empty() || results.iter().any(|result| matches!(result, Ok(true))) {
            return Ok(false);
        }
        let mut has_timed_out = false;
        for error in results.into_iter().filter_map(Result::err) {
            if error.kind() != Kind::Deadline {
                return Err(error);
            }
            has_timed_out = true;
        }
        // `TimeCheck` looks a name up without a deadline, so silent name servers make the call time
        // out. A boot gives up on such a name after five seconds (`ntp.go`). Another call shows
        // that the timeout is not due to the machine or the connection.
        if has_timed_out {
            self.time_statuses().await?;
        }
        Ok(true)
    }

    /// Whether time sync is on and uses Talos's default server without NTS, which is the case before
    /// Talos 1.14 unless the configuration, DHCP, the platform or a kernel argument names a server.
    pub async fn has_default_ntp_server(&self) -> Result<bool, TalosError> {
        if self.is_time_sync_off().await? {
            return Ok(false);
        }
        let lists = self
            .specs("network", "TimeServerSpecs.net.talos.dev")
            .await?;
        Ok(lists
            .iter()
            .any(|list| list["layer"] == "default" && list["useNTS"] != true))
    }

    async fn is_time_sync_off(&self) -> Result<bool, TalosError> {
        let statuses = self.time_statuses().await?;
        Ok(statuses.iter().all(|status| status["syncDisabled"] == true))
    }

    async fn time_statuses(&self) -> Result<Vec<Value>, TalosError> {
        self.specs("runtime", "TimeStatuses.v1alpha1.talos.dev")
            .await
    }

    async fn time_server_responds(&self, server: &str) -> Result<bool, TalosError> {
        if !is_usable_at_boot(server) {
            return Ok(false);
        }
        let mut client = TimeServiceClient::with_origin(self.wire(), self.origin())
            .max_decoding_message_size(MESSAGE_LIMIT);
        let request = TimeRequest {
            server: server.to_owned(),
        };
        let check = async {
            match client.time_check(request).await {
                Ok(_) => Ok(true),
                Err(status) if shows_dead_server(status.message()) => Ok(false),
                Err(status) => Err(status),
            }
        };
        self.call("TimeCheck", self.usual(), check).await
    }

    /// Returns the spec of each resource of a type, parsed from its YAML.
    pub(super) async fn specs(
        &self,
        namespace: &'static str,
        name: &'static str,
    ) -> Result<Vec<Value>, TalosError> {
        let resources = self.resources_as_yaml(namespace, name).await?;
        resources
            .iter()
            .map(|(_, text)| serde_saphyr::from_str(text))
            .collect::<Result<_, _>>()
            .map_err(|_| self.invalid_answer(name))
    }
}

/// Whether a boot without NTS can use a time server. `TimeCheck` accepts a port and brackets, but a
/// boot looks up the whole text as a name (`resolveServers` in Talos's `ntp.go`).
fn is_usable_at_boot(server: &str) -> bool {
    let without_zone = server.split_once('%').map_or(server, |(ip, _)| ip);
    let is_device = server.starts_with("/dev/");
    is_device || !server.contains([':', '[']) || without_zone.parse::<Ipv6Addr>().is_ok()
}

/// Whether an error of `TimeCheck` says that Talos got no valid response from the time server. A
/// kiss of death proves nothing: servers send it to limit their rate, and Talos then only asks less
/// often (`Run` in `ntp.go`).
fn shows_dead_server(message: &str) -> bool {
    let is_about_server =
        message.contains("error querying") || message.contains("error validating");
    is_about_server && !message.contains("kiss of death")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boot_cannot_use_a_time_server_with_a_port() {
        for (server, want) in [
            ("ntp.example", true),
            ("192.0.2.1", true),
            ("2001:db8::123", true),
            ("fe80::1%eth0", true),
            ("/dev/ptp0", true),
            ("ntp.example:123", false),
            ("192.0.2.1:123", false),
            ("[2001:db8::1]:123", false),
            ("[2001:db8::1]", false),
        ] {
            assert_eq!(is_usable_at_boot(server), want, "{server}");
        }
    }

    #[test]
    fn a_kiss_of_death_does_not_show_a_dead_server() {
        for (message, want) in [
            ("error querying NTP server \"a\": i/o timeout", true),
            (
                "error validating NTP response: invalid stratum in response",
                true,
            ),
            (
                "error validating NTP response: kiss of death received",
                false,
            ),
            ("internal error", false),
        ] {
            assert_eq!(shows_dead_server(message), want, "{message}");
        }
    }
}
