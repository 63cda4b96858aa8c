//! Reads how a machine is doing, for people. The role os:reader is enough. The texts are those of the machine, and are not escaped.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::proto::{machine, specs};
use crate::resource::Type;
use jiff::Timestamp;

const DIAGNOSTICS: Type = Type {
    namespace: "runtime",
    name: "Diagnostics.runtime.talos.dev",
};
/// Maximum size of an answer, in bytes. It grows with the processors, the events of services, and the mounts of Pods.
const ANSWER_LIMIT: usize = 512 << 10;

/// The counters of the kernel. The use of the processors is the difference between two readings.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Load {
    /// The time of the boot.
    pub booted_at: Option<Timestamp>,
    /// Number of logical processors.
    pub cpus: usize,
    /// Seconds that all processors together have worked since the boot.
    pub busy_seconds: f64,
    /// Seconds that they have been idle, or have waited for disks.
    pub idle_seconds: f64,
    /// Size of the memory, in bytes.
    pub memory: u64,
    /// Bytes that programs can still get, including caches.
    pub memory_available: u64,
}

/// A service of Talos, whether it runs or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceState {
    /// Its name, which is also that of its log.
    pub id: String,
    /// Such as `Running`, `Waiting`, `Finished` or `Failed`.
    pub state: String,
    /// The result of its last health check; `None` without one.
    pub healthy: Option<bool>,
    /// Its last event.
    pub event: String,
    /// The time of that event.
    pub changed_at: Option<Timestamp>,
}

/// A mounted file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// The device, or a type such as `tmpfs`.
    pub device: String,
    /// Where it is mounted.
    pub path: String,
    /// Its size in bytes.
    pub size: u64,
    /// Its free bytes.
    pub available: u64,
}

/// A problem that Talos has found by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostic {
    /// Its name, such as `address-overlap`.
    pub id: String,
    /// The problem.
    pub message: String,
    /// Facts about it.
    pub details: Vec<String>,
}

impl Connection {
    /// The boot time, and the counters of processors and memory.
    pub async fn load(&self) -> Result<Load, TalosError> {
        let mut client = self.machine().max_decoding_message_size(ANSWER_LIMIT);
        let answer = self.call("SystemStat", self.usual(), client.system_stat(()));
        let system = self.message("SystemStat", answer.await?.into_inner().messages)?;
        let answer = self.call("Memory", self.usual(), client.memory(()));
        let memory = self.message("Memory", answer.await?.into_inner().messages)?;
        let memory = memory.meminfo.unwrap_or_default();
        let cpu = system.cpu_total.unwrap_or_default();
        Ok(Load {
            booted_at: i64::try_from(system.boot_time).ok().and_then(time),
            cpus: system.cpu.len(),
            busy_seconds: cpu.user + cpu.nice + cpu.system + cpu.irq + cpu.soft_irq + cpu.steal,
            idle_seconds: cpu.idle + cpu.iowait,
            memory: memory.memtotal.saturating_mul(1024),
            memory_available: memory.memavailable.saturating_mul(1024),
        })
    }

    /// All services. Unlike [`Self::services`], it includes those that wait or have failed.
    pub async fn service_states(&self) -> Result<Vec<ServiceState>, TalosError> {
        let mut client = self.machine().max_decoding_message_size(ANSWER_LIMIT);
        let answer = self.call("ServiceList", self.usual(), client.service_list(()));
        let list = self.message("ServiceList", answer.await?.into_inner().messages)?;
        let state = |service: machine::ServiceInfo| {
            let event = service.events.and_then(|mut it| it.events.pop());
            let event = event.unwrap_or_default();
            ServiceState {
                id: service.id,
                state: service.state,
                healthy: service.health.filter(|it| !it.unknown).map(|it| it.healthy),
                event: event.msg,
                changed_at: event.ts.and_then(|it| time(it.seconds)),
            }
        };
        Ok(list.services.into_iter().map(state).collect())
    }

    /// All mounts, including those of Pods. Talos fails the whole call if it cannot measure one.
    pub async fn mounts(&self) -> Result<Vec<Mount>, TalosError> {
        let mut client = self.machine().max_decoding_message_size(ANSWER_LIMIT);
        let answer = self.call("Mounts", self.usual(), client.mounts(()));
        let list = self.message("Mounts", answer.await?.into_inner().messages)?;
        let mount = |it: machine::MountStat| Mount {
            device: it.filesystem,
            path: it.mounted_on,
            size: it.size,
            available: it.available,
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

fn time(second: i64) -> Option<Timestamp> {
    Timestamp::from_second(second).ok().filter(|_| second > 0)
}
