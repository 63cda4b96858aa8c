//! Tells a boot that will not end from a slow one. A slow boot may take half an hour, but a service that
//! keeps exiting needs another configuration or another Talos.

use super::health::API_SERVER_LOG;

use crate::common::text::namespace_flag;
use ichor_crds::TalosMachine;
use std::time::Duration;

/// The services without which no machine works. Those of extensions may exit until they get their settings.
const REQUIRED_SERVICES: [&str; 4] = ["containerd", "cri", "etcd", "kubelet"];
/// Talos's events of a service show at most about 150 seconds of exits.
const VISIBLE_MAX: Duration = Duration::from_mins(2);

/// What keeps exiting on a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exits {
    /// The services of Talos, each with the time for which it has kept exiting, or has been given up.
    pub services: Vec<(String, Duration)>,
    /// Whether the API server has kept exiting, or has not started, for minutes.
    pub has_api_server: bool,
}

impl Exits {
    /// Names what has kept exiting for the settle time, and where its log is.
    pub(crate) fn crash_loop(&self, machine: &TalosMachine, settle: Duration) -> Option<String> {
        let has_lasted = |name: &&str| {
            self.services.iter().any(|(service, duration)| {
                service == name && !duration.is_zero() && *duration >= settle.min(VISIBLE_MAX)
            })
        };
        if let Some(service) = REQUIRED_SERVICES.into_iter().find(has_lasted) {
            return Some(format!(
                "its service {service} has failed to start. The log has the cause: ichor machine logs {}{} {service}",
                machine.label(),
                namespace_flag(machine.metadata.namespace.as_deref())
            ));
        }
        self.has_api_server
            .then(|| format!("its API server does not start. {API_SERVER_LOG}"))
    }
}
