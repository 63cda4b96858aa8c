//! Lets a machine ask its name servers and time servers.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::meter::MESSAGE_LIMIT;
use crate::proto::time::TimeRequest;
use crate::proto::time::time_service_client::TimeServiceClient;
use futures::future::join_all;
use serde_json::Value;
use std::time::Duration;

/// Time in which Talos's check of a name server ends.
const NAME_CHECK: Duration = Duration::from_millis(2500);
/// Maximum number of time servers that are asked.
const TIME_SERVERS_MAX: usize = 16;

impl Connection {
    /// Whether all name servers fail Talos's check. Without host DNS, Talos checks none.
    pub async fn lacks_name_server(&self) -> Result<bool, TalosError> {
        let upstreams = || self.specs("network", "DNSUpstreams.net.talos.dev");
        // A read starts a check, and returns the result of the previous one.
        if upstreams().await?.is_empty() {
            return Ok(false);
        }
        tokio::time::sleep(NAME_CHECK).await;
        let checked = upstreams().await?;
        Ok(!checked.is_empty() && checked.iter().all(|server| server["healthy"] == "false"))
    }

    /// Whether time sync is on, and no time server responds. `TimeCheck` cannot use NTS, so such servers are not asked.
    pub async fn lacks_time_server(&self) -> Result<bool, TalosError> {
        let statuses = self
            .specs("runtime", "TimeStatuses.v1alpha1.talos.dev")
            .await?;
        if statuses.iter().all(|status| status["syncDisabled"] == true) {
            return Ok(false);
        }
        let lists = self
            .specs("network", "TimeServerStatuses.net.talos.dev")
            .await?;
        let plain = lists.iter().filter(|list| list["useNTS"] != true);
        let servers = plain
            .filter_map(|list| list["timeServers"].as_array())
            .flatten();
        let checks: Vec<_> = servers
            .filter_map(Value::as_str)
            .take(TIME_SERVERS_MAX)
            .map(|server| self.has_time(server))
            .collect();
        let results = join_all(checks).await;
        if results.is_empty() || results.iter().any(|result| matches!(result, Ok(true))) {
            return Ok(false);
        }
        results
            .into_iter()
            .find_map(Result::err)
            .map_or(Ok(true), Err)
    }

    async fn has_time(&self, server: &str) -> Result<bool, TalosError> {
        let mut client = TimeServiceClient::with_origin(self.wire(), self.origin())
            .max_decoding_message_size(MESSAGE_LIMIT);
        let request = TimeRequest {
            server: server.to_owned(),
        };
        let check = async {
            match client.time_check(request).await {
                Ok(_) => Ok(true),
                Err(status)
                    if ["error querying", "error validating"]
                        .iter()
                        .any(|text| status.message().contains(text)) =>
                {
                    Ok(false)
                }
                Err(status) => Err(status),
            }
        };
        self.call("TimeCheck", self.usual(), check).await
    }

    pub(super) async fn specs(
        &self,
        namespace: &'static str,
        name: &'static str,
    ) -> Result<Vec<Value>, TalosError> {
        let resources = self.resources_as_yaml(namespace, name).await?;
        let specs = resources
            .iter()
            .map(|(_, text)| serde_saphyr::from_str(text));
        specs
            .collect::<Result<_, _>>()
            .map_err(|_| self.invalid_answer(name))
    }
}
