//! Reads the services, load and disks of a machine. All text from the machine is sanitized for
//! display.

use crate::actions::config::ConfigError;
use ichor_core::common::text::remote;
use ichor_talos::{Connection, Diagnostic, Load, Mount, ServiceState, TalosError};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time between the first two readings of the CPU counters. CPU use is computed from their
/// difference.
const FIRST_SAMPLE_INTERVAL: Duration = Duration::from_millis(300);
/// Where EPHEMERAL is mounted.
const EPHEMERAL: &str = "/var";

/// The state of a machine at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Vitals {
    /// The counters of the kernel.
    pub load: Load,
    /// The use of all CPUs since the previous reading, from 0 to 100.
    pub cpu_percent: f64,
    /// The services, sorted by name.
    pub services: Vec<ServiceState>,
    /// The file systems on disks, EPHEMERAL first.
    pub disks: Vec<Mount>,
    /// The problems that Talos has found.
    pub diagnostics: Vec<Diagnostic>,
    /// A message for each part that could not be read.
    pub missing: Vec<String>,
}

/// Reads the vitals of one machine repeatedly.
pub struct Monitor {
    connection: Connection,
    /// The previous reading, from which the CPU use is computed.
    previous_load: Load,
}

impl Monitor {
    /// Takes the first reading of the CPU counters, and waits long enough for the next reading to
    /// show the CPU use.
    pub async fn start(connection: Connection) -> Result<Self, ConfigError> {
        let previous_load = connection.load().await?;
        tokio::time::sleep(FIRST_SAMPLE_INTERVAL).await;
        Ok(Self {
            connection,
            previous_load,
        })
    }

    /// Reads the vitals. Only the load is required, because an unhealthy machine may fail other
    /// calls, such as listing its mounts. Those failures are reported in [`Vitals::missing`].
    pub async fn read(&mut self) -> Result<Vitals, ConfigError> {
        let load = self.connection.load().await?;
        let before = std::mem::replace(&mut self.previous_load, load);
        let mut missing = Vec::new();
        let mut services = list_or_report(
            self.connection.service_states().await,
            "services",
            &mut missing,
        );
        services.sort_by(|left, right| left.id.cmp(&right.id));
        let mounts = list_or_report(self.connection.mounts().await, "disks", &mut missing);
        let diagnostics = list_or_report(
            self.connection.diagnostics().await,
            "diagnostics",
            &mut missing,
        );
        Ok(Vitals {
            load,
            cpu_percent: cpu_percent(&before, &load),
            services: services.iter().map(sanitize_service).collect(),
            disks: own_disks(mounts),
            diagnostics: diagnostics.iter().map(sanitize_diagnostic).collect(),
            missing,
        })
    }
}

/// Whether a service has failed, or fails its health check. A service that has finished is not
/// failing, although Talos marks it as unhealthy.
pub fn is_failing(service: &ServiceState) -> bool {
    match service.state.as_str() {
        "Failed" => true,
        "Finished" | "Skipped" => false,
        _ => service.healthy == Some(false) || service.event.starts_with("Error running"),
    }
}

/// Returns the list that was read. After an error, adds a message to `missing` and returns an empty
/// list.
fn list_or_report<T>(
    read: Result<Vec<T>, TalosError>,
    part: &str,
    missing: &mut Vec<String>,
) -> Vec<T> {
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

fn sanitize_service(service: &ServiceState) -> ServiceState {
    ServiceState {
        id: remote(&service.id),
        state: remote(&service.state),
        event: remote(&service.event),
        ..*service
    }
}

fn sanitize_diagnostic(diagnostic: &Diagnostic) -> Diagnostic {
    Diagnostic {
        id: remote(&diagnostic.id),
        message: remote(&diagnostic.message),
        details: diagnostic
            .details
            .iter()
            .map(|detail| remote(detail))
            .collect(),
    }
}

/// Returns one mount for each of the machine's own disks, with EPHEMERAL first. Volumes of Pods are
/// left out. So are loop devices, which hold images and are always full.
fn own_disks(mut mounts: Vec<Mount>) -> Vec<Mount> {
    mounts.retain(|mount| {
        let is_disk = mount.device.starts_with("/dev/") && !mount.device.starts_with("/dev/loop");
        let is_of_pod = mount.path.starts_with("/var/lib/kubelet/");
        mount.size > 0 && (mount.path == EPHEMERAL || is_disk && !is_of_pod)
    });
    // A device may be mounted several times. Prefer /var, and then the shortest path.
    mounts.sort_by_key(|mount| (mount.path != EPHEMERAL, mount.path.len()));
    let mut by_device = BTreeMap::new();
    for mount in mounts {
        by_device.entry(mount.device.clone()).or_insert(mount);
    }
    let mut disks: Vec<_> = by_device
        .into_values()
        .map(|mount| Mount {
            device: remote(&mount.device),
            path: remote(&mount.path),
            available: mount.available.min(mount.size),
            size: mount.size,
        })
        .collect();
    disks.sort_by_key(|mount| (mount.path != EPHEMERAL, mount.path.clone()));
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
        let paths: Vec<_> = own_disks(mounts.into())
            .into_iter()
            .map(|mount| mount.path)
            .collect();
        assert_eq!(paths, ["/var", "/system/state", "/var/mnt/data"]);
    }

    #[test]
    fn the_use_of_the_processors_is_between_0_and_100() {
        let load = |busy_seconds, idle_seconds| Load {
            busy_seconds,
            idle_seconds,
            ..Load::default()
        };
        // Columns: busy and idle seconds at the second reading, and the expected percentage.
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
        // Columns: the state, the health, the last event, and whether the service is failing.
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
