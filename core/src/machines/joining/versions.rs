//! Selects the versions for the first configuration of a machine: those that the control planes run. A kubelet may not be newer than the API
//! server, and an edit of the TalosCluster upgrades nothing.

use crate::config::image::{
    Installer, Registration, Source, first_installer, schematic_to_register,
};
use crate::machines::facts::{Facts, configures_machines};
use crate::machines::joining::order::is_new;
use crate::talos::membership::{is_in_maintenance, is_running, ready};
use ichor_crds::{Hardware, MachineRole, TalosCluster, TalosMachine};

/// Returns the lowest Kubernetes version that the other approved control planes of the cluster run. If none of them runs, this is the version in
/// the spec of the cluster. `machines` may contain all machines of the cluster. After a restore they have no status, so the error names a control
/// plane that must be read first.
pub fn kubernetes_version<'a>(
    machine: &TalosMachine,
    cluster: &'a TalosCluster,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Result<&'a str, String> {
    let others: Vec<_> = other_control_planes(machine, machines).collect();
    let lowest = lowest(others.iter().copied().filter_map(version));
    let mut others = others.into_iter();
    if let Some(unread) =
        others.find(|other| ready(other).is_none() || (lowest.is_none() && may_run_unseen(other)))
    {
        let name = unread.label();
        return Err(format!(
            "control plane {name} must be read first, because the machine gets the Kubernetes version that the cluster runs"
        ));
    }
    Ok(lowest.unwrap_or(&cluster.spec.kubernetes_version))
}

impl Facts {
    /// Returns the Kubernetes version for the first configuration of the machine, or why it is not known yet.
    pub fn kubernetes_version<'a>(&'a self, cluster: &'a TalosCluster) -> Result<&'a str, String> {
        let others = self.others.control_planes.iter().map(|other| &***other);
        kubernetes_version(&self.machine, cluster, others)
    }

    /// Returns the installer image for the first configuration of the machine, or why there is none.
    pub fn install_image(&self, cluster: &TalosCluster) -> Result<Option<String>, String> {
        let (machine, spec) = (&self.machine, &cluster.spec);
        let others = self.others.control_planes.iter().map(|other| &***other);
        let Some(seen) = self.waiting() else {
            return install_image(machine, cluster, others);
        };
        let source = Source::of(&machine.spec, spec)?;
        let (booted, runs) = (&seen.talos_version, talos_version(machine, others));
        first_installer(source.as_ref(), &seen.hardware, booted, spec, runs)
    }

    /// Returns the schematic that its factory must learn before the machine gets its first configuration, and the version of the installer.
    pub fn schematic_to_register(&self) -> Option<(Registration, String)> {
        let (seen, cluster) = (self.waiting()?, self.cluster.as_ref().ok()?);
        self.rendered().filter(|_| configures_machines(cluster))?;
        let source = Source::of(&self.machine.spec, &cluster.spec).ok()??;
        let registration = schematic_to_register(source, &seen.hardware)?;
        let image = self.install_image(cluster).ok()??;
        Some((registration, Installer::parse(&image).tag?.to_owned()))
    }
}

/// Returns the installer image for the first configuration of a machine according to its status, or why there is none. `machines` may contain
/// all machines of the cluster.
pub fn install_image<'a>(
    machine: &TalosMachine,
    cluster: &TalosCluster,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Result<Option<String>, String> {
    let (status, unknown) = (machine.status.as_ref(), Hardware::default());
    let hardware = status.and_then(|it| it.hardware.as_ref());
    let booted = status.and_then(|it| it.talos_version.as_deref());
    first_installer(
        Source::of(&machine.spec, &cluster.spec)?.as_ref(),
        hardware.unwrap_or(&unknown),
        booted.unwrap_or_default(),
        &cluster.spec,
        talos_version(machine, machines),
    )
}

/// Returns the lowest Talos version of the other control planes.
fn talos_version<'a>(
    machine: &TalosMachine,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Option<&'a str> {
    // During installation, a machine reports the version that it booted.
    let running = other_control_planes(machine, machines).filter(|other| !is_new(other));
    let running = running.filter(|other| version(other).is_some());
    lowest(running.filter_map(|other| other.status.as_ref()?.talos_version.as_deref()))
}

fn other_control_planes<'a>(
    machine: &TalosMachine,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> impl Iterator<Item = &'a TalosMachine> {
    machines.filter(move |other| {
        let is_control_plane = other.spec.role == Some(MachineRole::ControlPlane);
        is_control_plane && other.is_approved() && other.metadata.name != machine.metadata.name
    })
}

fn version(machine: &TalosMachine) -> Option<&str> {
    machine.status.as_ref()?.kubernetes_version.as_deref()
}

fn lowest<'a>(versions: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    versions.min_by(|one, other| parts(one).cmp(&parts(other)))
}

/// Whether a control plane without a known version may be running. This is ruled out if it is in maintenance mode, or if it has not joined its cluster since
/// its first configuration.
fn may_run_unseen(machine: &TalosMachine) -> bool {
    !is_running(machine) && !is_new(machine) && !is_in_maintenance(machine)
}

/// Returns the parts of a version such as v1.36.0-rc.1, for a comparison. A release follows its pre-releases.
fn parts(version: &str) -> (Vec<u32>, bool, &str) {
    let (release, suffix) = version.split_once('-').unwrap_or((version, ""));
    let numbers = release.trim_start_matches('v').split('.');
    let numbers = numbers.map(|number| number.parse().unwrap_or_default());
    (numbers.collect(), suffix.is_empty(), suffix)
}
