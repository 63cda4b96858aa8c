//! The time sync. Neither the kubelet nor etcd starts before it (read in `services/kubelet.go` and `services/etcd.go`).

use std::net::IpAddr;
use std::time::Instant;

use super::boot::POLL;
use super::{Node, NodeHandle, State};
use crate::config::TimeSync;

/// The server of a machine for which neither its configuration nor DHCP names one.
const DEFAULT_SERVER: &str = "time.cloudflare.com";
/// The server that still responds when a test has switched the time servers off.
const SPARE_SERVER: &str = "spare.example";
/// The server that never responds.
const SILENT_SERVER: &str = "silent.example";
/// The name of the machine's unmet condition while it waits for the time.
const UNMET: &str = "time";

impl Node {
    /// Returns the time settings in use. Talos does not set the clock of a container.
    pub(crate) fn time_sync(&self) -> TimeSync {
        let configured = self.read(|state| Some(state.config.as_ref()?.inputs.time.clone()));
        let mut time = configured.unwrap_or_default();
        time.is_disabled |= self.machine.spec.container;
        if time.servers.is_empty() {
            let from_dhcp = self.machine.spec.dhcp_time_server.as_deref();
            time.servers
                .push(from_dhcp.unwrap_or(DEFAULT_SERVER).to_owned());
            // Read in `controllers/network/timeserver_config.go`.
            time.uses_nts = from_dhcp.is_none() && self.minor_version() >= 14;
        }
        time
    }

    /// Returns Talos's name for the source of the time servers.
    pub(crate) fn time_server_layer(&self) -> &'static str {
        let is_configured = self.read(|state| {
            let config = state.config.as_ref();
            config.is_some_and(|config| !config.inputs.time.servers.is_empty())
        });
        if is_configured {
            "configuration"
        } else if self.machine.spec.dhcp_time_server.is_some() {
            "operator"
        } else {
            "default"
        }
    }

    /// Waits until a time server responds, the sync is switched off, or `bootTimeout` has passed. A configuration that arrives meanwhile
    /// takes effect at once.
    pub(super) async fn await_time(&self) {
        let start = Instant::now();
        let has_time = || {
            let time = self.time_sync();
            // Without NTS, Talos looks up a server with a port as a name (read in `internal/pkg/ntp/ntp.go`).
            let responds = |server: &String| {
                let has_port = server.contains(':') && server.parse::<IpAddr>().is_err();
                (time.uses_nts || !has_port) && self.read(|state| state.reaches_time_server(server))
            };
            time.is_disabled
                || time.servers.iter().any(responds)
                || time
                    .boot_timeout
                    .is_some_and(|timeout| start.elapsed() > timeout)
        };
        if has_time() {
            return;
        }
        let condition = (UNMET.to_owned(), "time is not synced".to_owned());
        self.change(|state| state.unmet.insert(0, condition));
        while !has_time() {
            tokio::time::sleep(POLL).await;
        }
        self.change(|state| state.unmet.retain(|(name, _)| name != UNMET));
    }
}

impl NodeHandle {
    /// Whether the boot of the machine waits for the time.
    pub fn awaits_time(&self) -> bool {
        self.node.read(State::awaits_time)
    }
}

impl State {
    /// Whether a query to this time server gets a response.
    pub(crate) fn reaches_time_server(&self, server: &str) -> bool {
        server == SPARE_SERVER || (!self.lacks_time_server && server != SILENT_SERVER)
    }

    /// Whether the boot waits for the time.
    pub(crate) fn awaits_time(&self) -> bool {
        self.unmet.iter().any(|(name, _)| name == UNMET)
    }
}
