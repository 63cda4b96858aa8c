//! Reads the load, services, mounts and diagnostics of a machine, mostly for display to users.
//!
//! The role os:reader is enough. Texts are returned as the machine wrote them, and are not escaped.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::proto::{machine, specs};
use crate::resource::Type;
use jiff::Timestamp;
use std::time::Duration;

const DIAGNOSTICS: Type = Type {
    namespace: "runtime",
    name: "Diagnostics.runtime.talos.dev",
};
/// Maximum size of a response, in bytes. Responses grow with the number of processors, service
/// events and mounts of Pods.
const RESPONSE_LIMIT: usize = 512 << 10;

/// The kernel's counters for processors and memory. To get the processor usage, take the difference
/// between two readings.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Load {
    /// The time of the boot.
    pub booted_at: Option<Timestamp>,
    /// Number of logical processors.
    pub cpus: usize,
    /// Seconds that all processors together have worked since the boot.
    pub busy_seconds: f64,
    /// Seconds that all processors together have been idle, or have waited for disks.
    pub idle_seconds: f64,
    /// Size of the memory, in bytes.
    pub memory: u64,
    /// Bytes that programs can still get, including caches.
    pub memory_available: u64,
}

/// A service of Talos, whether it runs or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceState {
    /// The name of the service, which is also the name of its log.
    pub id: String,
    /// The state, such as `Running`, `Waiting`, `Finished` or `Failed`.
    pub state: String,
    /// The result of the last health check, or `None` if there is no result.
    pub healthy: Option<bool>,
    /// The message of the last event.
    pub event: String,
    /// The time of the last event.
    pub changed_at: Option<Timestamp>,
    /// For how long the service has kept exiting without passing a health check. Zero unless it waits for
    /// its restart.
    pub exiting_for: Duration,
}

impl ServiceState {
    /// For how long the service has kept exiting, or has been `Failed`. Talos does not start a failed
    /// service again, as after a forbidden argument of etcd (`Start` in `system/system.go`).
    pub fn failing_for(&self, now: Timestamp) -> Duration {
        match self.changed_at {
            Some(since) if self.state == "Failed" => {
                since.duration_until(now).try_into().unwrap_or_default()
            }
            Some(_) | None => self.exiting_for,
        }
    }
}

/// A mounted file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// The device, or a type such as `tmpfs`.
    pub device: String,
    /// The mount point.
    pub path: String,
    /// The size of the file system, in bytes.
    pub size: u64,
    /// The free space, in bytes.
    pub available: u64,
}

/// A problem that Talos has found by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostic {
    /// The name of the problem, such as `address-overlap`.
    pub id: String,
    /// A description of the problem.
    pub message: String,
    /// Further details about the problem.
    pub details: Vec<String>,
}

impl Connection {
    /// The boot time, and the counters of processors and memory.
    pub async fn load(&self) -> Result<Load, TalosError> {
        let mut client = self.machine().max_decoding_message_size(RESPONSE_LIMIT);
        let answer = self.call("SystemStat", self.usual(), client.system_stat(()));
        let system = self.message("SystemStat", answer.await?.into_inner().messages)?;
        let answer = self.call("Memory", self.usual(), client.memory(()));
        let memory = self
            .message("Memory", answer.await?.into_inner().messages)?
            .meminfo
            .unwrap_or_default();
        let cpu = system.cpu_total.unwrap_or_default();
        Ok(Load {
            booted_at: i64::try_from(system.boot_time).ok().and_then(known_time),
            cpus: system.cpu.len(),
            busy_seconds: cpu.user + cpu.nice + cpu.system + cpu.irq + cpu.soft_irq + cpu.steal,
            idle_seconds: cpu.idle + cpu.iowait,
            // The kernel counts memory in KiB.
            memory: memory.memtotal.saturating_mul(1024),
            memory_available: memory.memavailable.saturating_mul(1024),
        })
    }

    /// Returns all services. Unlike [`Self::services`], this includes services that are waiting or
    /// have failed.
    pub async fn service_states(&self) -> Result<Vec<ServiceState>, TalosError> {
        let state = |service: machine::ServiceInfo| {
            let mut events = service.events.unwrap_or_default().events;
            let exiting_for = exiting_for(&events);
            let event = events.pop().unwrap_or_default();
            ServiceState {
                id: service.id,
                state: service.state,
                healthy: service
                    .health
                    .filter(|health| !health.unknown)
                    .map(|health| health.healthy),
                event: event.msg,
                changed_at: event.ts.and_then(|timestamp| known_time(timestamp.seconds)),
                exiting_for,
            }
        };
        Ok(self.service_list().await?.into_iter().map(state).collect())
    }

    /// Returns when the process of a service has exited by itself since the service was last started,
    /// by the clock of the node, the oldest first. Talos keeps 64 events, which are about 20 exits.
    pub async fn service_exits(&self, id: &str) -> Result<Vec<Timestamp>, TalosError> {
        let services = self.service_list().await?;
        let history = services
            .into_iter()
            .find(|service| service.id == id)
            .and_then(|service| service.events)
            .unwrap_or_default();
        Ok(exits(&history.events))
    }

    async fn service_list(&self) -> Result<Vec<machine::ServiceInfo>, TalosError> {
        let mut client = self.machine().max_decoding_message_size(RESPONSE_LIMIT);
        let answer = self.call("ServiceList", self.usual(), client.service_list(()));
        let list = self.message("ServiceList", answer.await?.into_inner().messages)?;
        Ok(list.services)
    }

    /// Returns all mounts, including those of Pods. The whole call fails if Talos cannot read the
    /// size of any mount.
    pub async fn mounts(&self) -> Result<Vec<Mount>, TalosError> {
        let mut client = self.machine().max_decoding_message_size(RESPONSE_LIMIT);
        let answer = self.call("Mounts", self.usual(), client.mounts(()));
        let list = self.message("Mounts", answer.await?.into_inner().messages)?;
        let mount = |stat: machine::MountStat| Mount {
            device: stat.filesystem,
            path: stat.mounted_on,
            size: stat.size,
            available: stat.available,
        };
        Ok(list.stats.into_iter().map(mount).collect())
    }

    /// The problems that Talos reports.
    pub async fn diagnostics(&self) -> Result<Vec<Diagnostic>, TalosError> {
        let diagnostic = |id, spec: specs::Diagnostic| Diagnostic {
            id,
            message: spec.message,
            details: spec.details,
        };
        self.list(DIAGNOSTICS, diagnostic).await
    }
}

/// Finds the exits in the events of a service. Each start of a service passes the state `Preparing`
/// (`system/service_runner.go`). After an exit, only the process starts again, and the service is
/// `Waiting` meanwhile (`system/runner/restart/restart.go`).
fn exits(events: &[machine::ServiceEvent]) -> Vec<Timestamp> {
    let since_start = events
        .rsplit(|event| event.state == "Preparing")
        .next()
        .unwrap_or_default();
    since_start
        .iter()
        .filter(|event| is_exit(event))
        .filter_map(|event| known_time(event.ts?.seconds))
        .collect()
}

fn is_exit(event: &machine::ServiceEvent) -> bool {
    event.state == "Waiting" && event.msg.contains("going to restart")
}

/// Returns the time between the first and the last exit since the service has last passed a health check.
fn exiting_for(events: &[machine::ServiceEvent]) -> Duration {
    let since_healthy = events
        .rsplit(|event| event.msg == "Health check successful")
        .next()
        .unwrap_or_default();
    match exits(since_healthy).as_slice() {
        [first, .., last] if events.last().is_some_and(is_exit) => {
            first.duration_until(*last).unsigned_abs()
        }
        _ => Duration::ZERO,
    }
}

/// Converts seconds since the Unix epoch. Zero and negative values count as unknown.
fn known_time(second: i64) -> Option<Timestamp> {
    if second <= 0 {
        return None;
    }
    Timestamp::from_second(second).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exits_since_the_last_start_of_a_service_count() {
        // Columns: events, one second apart; the times of the exits; for how long it keeps exiting.
        for (letters, want, seconds_exiting) in [
            ("", vec![], 0),
            ("wprh", vec![], 0),
            ("wprkrhrer", vec![4, 8], 0),
            ("krkr", vec![1, 3], 0),
            ("prkrkwpr", vec![], 0),
            ("prkwprk", vec![7], 0),
            ("pskshkse", vec![3, 6, 8], 5),
            ("psksrksk", vec![3, 6, 8], 2),
            ("psksks", vec![3, 5], 0),
        ] {
            let event = |(letter, seconds)| {
                let (state, message) = match letter {
                    'w' => ("Waiting", "Waiting for time sync"),
                    'p' => ("Preparing", "Running pre state"),
                    's' => ("Running", "Started task"),
                    'r' => ("Running", "Health check successful"),
                    'h' => ("Running", "Health check failed: connection refused"),
                    'k' => ("Waiting", "Error running a, going to restart forever: 137"),
                    'e' => ("Waiting", "a exited without error, going to restart it"),
                    other => panic!("{other}"),
                };
                machine::ServiceEvent {
                    msg: message.to_owned(),
                    state: state.to_owned(),
                    ts: Some(prost_types::Timestamp { seconds, nanos: 0 }),
                }
            };
            let events: Vec<_> = letters.chars().zip(1..).map(event).collect();
            let seconds: Vec<_> = exits(&events)
                .into_iter()
                .map(Timestamp::as_second)
                .collect();
            assert_eq!(seconds, want, "{letters}");
            assert_eq!(exiting_for(&events).as_secs(), seconds_exiting, "{letters}");
        }
    }
}
