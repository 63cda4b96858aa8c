//! The services, load and disks of a machine. Its texts are made fit to be shown.

use crate::actions::config::ConfigError;
use ichor_core::common::text::remote;
use ichor_talos::{Connection, Diagnostic, Load, Mount, ServiceState, TalosError};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time between the first two readings of the processors.
const SAMPLE: Duration = Duration::from_millis(300);
/// Where EPHEMERAL is mounted.
const EPHEMERAL: &str = "/var";

/// How a machine is at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Vitals {
    /// The counters of the kernel.
    pub load: Load,
    /// The use of all processors since the last reading, from 0 to 100.
    pub cpu_percent: f64,
    /// The services, by name.
    pub services: Vec<ServiceState>,
    /// The file systems on disks, EPHEMERAL first.
    pub disks: Vec<Mount>,
    /// The problems that Talos has found.
    pub diagnostics: Vec<Diagnostic>,
    /// Why parts are missing.
    pub missing: Vec<String>,
}

/// Reads the vitals of one machine, again and again.
pub struct Monitor {
    connection: Connection,
    last: Load,
}

impl Monitor {
    /// Makes the first reading of the processors, and waits until a second one is meaningful.
    pub async fn start(connection: Connection) -> Result<Self, ConfigError> {
        let last = connection.load().await?;
        tokio::time::sleep(SAMPLE).await;
        Ok(Self { connection, last })
    }

    /// Reads the machine. A sick one may fail to list its mounts, so only the load is required.
    pub async fn read(&mut self) -> Result<Vitals, ConfigError> {
        let load = self.connection.load().await?;
        let before = std::mem::replace(&mut self.last, load);
        let mut missing = Vec::new();
        let mut services = or_note(
            self.connection.service_states().await,
            "services",
            &mut missing,
        );
        services.sort_by(|one, other| one.id.cmp(&other.id));
        let mounts = or_note(self.connection.mounts().await, "disks", &mut missing);
        let diagnostics = or_note(
            self.connection.diagnostics().await,
            "diagnostics",
            &mut missing,
        );
        Ok(Vitals {
            load,
            cpu_percent: cpu_percent(&before, &load),
            services: services.iter().map(service).collect(),
            disks: disks(mounts),
            diagnostics: diagnostics.iter().map(diagnostic).collect(),
            missing,
        })
    }
}

/// Whether a service has failed, or fails its health check. Talos marks one that has ended as unhealthy, too.
pub fn is_failing(service: &ServiceState) -> bool {
    match service.state.as_str() {
        "Failed" => true,
        "Finished" | "Skipped" => false,
        _ => service.healthy == Some(false) || service.event.starts_with("Error running"),
    }
}

fn or_note<T>(read: Result<Vec<T>, TalosError>, part: &str, missing: &mut Vec<String>) -> Vec<T> {
    read.unwrap_or_else(|error| {
        missing.push(format!(
            "The {part} cannot be read: {}",
            error.describe(remote)
        ));
        Vec::new()
    })
}

fn cpu_percent(before: &Load, now: &Load) -> f64 {
    let busy = now.busy_seconds - before.busy_seconds;
    let percent = 100.0 * busy / (busy + now.idle_seconds - before.idle_seconds);
    if percent.is_finite() {
        percent.clamp(0.0, 100.0)
    } else {
        0.0
    }
}

fn service(service: &ServiceState) -> ServiceState {
    ServiceState {
        id: remote(&service.id),
        state: remote(&service.state),
        event: remote(&service.event),
        ..*service
    }
}

fn diagnostic(diagnostic: &Diagnostic) -> Diagnostic {
    Diagnostic {
        id: remote(&diagnostic.id),
        message: remote(&diagnostic.message),
        details: diagnostic.details.iter().map(|it| remote(it)).collect(),
    }
}

/// Keeps one mount of each device of the machine itself. Loop devices hold images, which are always full.
fn disks(mut mounts: Vec<Mount>) -> Vec<Mount> {
    mounts.retain(|it| {
        let is_disk = it.device.starts_with("/dev/") && !it.device.starts_with("/dev/loop");
        let is_of_pod = it.path.starts_with("/var/lib/kubelet/");
        it.size > 0 && (it.path == EPHEMERAL || is_disk && !is_of_pod)
    });
    mounts.sort_by_key(|it| (it.path != EPHEMERAL, it.path.len()));
    let mut by_device = BTreeMap::new();
    for mount in mounts {
        by_device.entry(mount.device.clone()).or_insert(mount);
    }
    let shown = by_device.into_values().map(|it| Mount {
        device: remote(&it.device),
        path: remote(&it.path),
        available: it.available.min(it.size),
        size: it.size,
    });
    let mut disks: Vec<_> = shown.collect();
    disks.sort_by_key(|it| (it.path != EPHEMERAL, it.path.clone()));
    disks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_disk_is_listed_once() {
        let mounts = [
            ("/dev/loop0", "/"),
            ("tmpfs", "/run"),
            ("/dev/sda6", "/opt"),
            ("/dev/sda5", "/system/state"),
            ("/dev/sda6", "/var"),
            ("/dev/sdb1", "/var/mnt/data/inner"),
            ("/dev/sdb1", "/var/mnt/data"),
            ("/dev/longhorn/pvc-1", "/var/lib/kubelet/pods/1/volumes/a"),
        ];
        let mounts = mounts.map(|(device, path)| Mount {
            device: device.to_owned(),
            path: path.to_owned(),
            size: 10,
            available: 5,
        });
        let paths: Vec<_> = disks(mounts.into()).into_iter().map(|it| it.path).collect();
        assert_eq!(paths, ["/var", "/system/state", "/var/mnt/data"]);
    }

    #[test]
    fn the_use_of_the_processors_is_between_0_and_100() {
        let load = |busy_seconds, idle_seconds| Load {
            busy_seconds,
            idle_seconds,
            ..Load::default()
        };
        for (busy, idle, want) in [
            (11.0, 13.0, "25"),
            (10.0, 10.0, "0"),
            (12.0, 9.0, "100"),
            (f64::NAN, 11.0, "0"),
        ] {
            let percent = cpu_percent(&load(10.0, 10.0), &load(busy, idle));
            assert_eq!(format!("{percent:.0}"), want);
        }
    }

    #[test]
    fn a_service_that_waits_or_has_finished_is_not_failing() {
        for (state, healthy, event, want) in [
            ("Running", Some(true), "", false),
            ("Running", None, "", false),
            ("Waiting", None, "Waiting for volumes", false),
            ("Finished", Some(false), "", false),
            ("Running", Some(false), "", true),
            ("Waiting", None, "Error running Containerd(ext-a)", true),
            ("Failed", None, "", true),
        ] {
            let service = ServiceState {
                state: state.to_owned(),
                healthy,
                event: event.to_owned(),
                ..ServiceState::default()
            };
            assert_eq!(is_failing(&service), want, "{service:?}");
        }
    }
}
