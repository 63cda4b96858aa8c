//! Reads the load, services, mounts and diagnostics of a machine, for display to users.
//!
//! The role os:reader is enough. Texts are returned as the machine wrote them, and are not escaped.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::proto::{machine, specs};
use crate::resource::Type;
use jiff::Timestamp;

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
        let mut client = self.machine().max_decoding_message_size(RESPONSE_LIMIT);
        let answer = self.call("ServiceList", self.usual(), client.service_list(()));
        let list = self.message("ServiceList", answer.await?.into_inner().messages)?;
        let state = |service: machine::ServiceInfo| {
            let event = service
                .events
                .and_then(|mut history| history.events.pop())
                .unwrap_or_default();
            ServiceState {
                id: service.id,
                state: service.state,
                healthy: service
                    .health
                    .filter(|health| !health.unknown)
                    .map(|health| health.healthy),
                event: event.msg,
                changed_at: event.ts.and_then(|timestamp| known_time(timestamp.seconds)),
            }
        };
        Ok(list.services.into_iter().map(state).collect())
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

/// Converts seconds since the Unix epoch. Zero and negative values count as unknown.
fn known_time(second: i64) -> Option<Timestamp> {
    if second <= 0 {
        return None;
    }
    Timestamp::from_second(second).ok()
}
