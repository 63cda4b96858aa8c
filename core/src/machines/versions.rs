//! Selects the versions for the first configuration of a machine: those that the control planes run. A kubelet may not be newer than the API
//! server, and an edit of the TalosCluster upgrades nothing. Also reports installer images that machines do not have yet for that reason.

use super::facts::{Facts, Running, configures_machines};
use super::order::is_new;
use crate::installation::{installer, same_image, schematic};
use crate::membership::{is_in_maintenance, is_running, ready};
use crate::version::{Minor, is_older, too_old};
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
        let name = unread.metadata.name.as_deref().unwrap_or_default();
        let namespace = unread.metadata.namespace.as_deref().unwrap_or_default();
        return Err(format!(
            "control plane {name} must be read first, because the machine gets the Kubernetes version that the cluster runs. If {name} is gone: \
             ichor node remove {name} --unreachable -n {namespace}"
        ));
    }
    Ok(lowest.unwrap_or(&cluster.spec.kubernetes_version))
}

impl Facts {
    /// Returns the Kubernetes version for the first configuration of the machine, or why it is not known yet.
    pub fn kubernetes_version<'a>(&'a self, cluster: &'a TalosCluster) -> Result<&'a str, String> {
        let others = self.control_planes.iter().map(|other| &***other);
        kubernetes_version(&self.machine, cluster, others)
    }

    /// Returns the installer image for the first configuration of the machine.
    pub fn install_image(&self, cluster: &TalosCluster) -> Option<String> {
        let others = self.control_planes.iter().map(|other| &***other);
        match self.waiting() {
            Some(seen) if wanted_image(&self.machine, cluster).is_none() => as_booted(
                &seen.hardware,
                &seen.talos_version,
                cluster,
                talos_version(&self.machine, others),
            ),
            _ => install_image(&self.machine, cluster, others),
        }
    }
}

/// Returns the installer image for the first configuration of a machine: that of the specs, with the lowest Talos version that the other approved
/// control planes run. `None` if the image of the specs is used as it is: no control plane runs, the tag is not a version, a digest determines the
/// content, or the version does not support the contract of the cluster. If the specs have no image, it is the installer of the image that the
/// machine has booted, according to its status.
pub fn install_image<'a>(
    machine: &TalosMachine,
    cluster: &TalosCluster,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Option<String> {
    let Some(wanted) = wanted_image(machine, cluster) else {
        let status = machine.status.as_ref()?;
        let booted = status.talos_version.as_deref().unwrap_or_default();
        return as_booted(
            status.hardware.as_ref()?,
            booted,
            cluster,
            talos_version(machine, machines),
        );
    };
    let (repository, _) = tagged(wanted)?;
    let lowest = talos_version(machine, machines)?;
    let is_supported = too_old(lowest, &cluster.spec).is_none();
    is_supported.then(|| format!("{repository}:{lowest}"))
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

/// Returns the installer of the image that a machine has booted. If its cluster `runs` a newer version, the installer has that one.
fn as_booted(
    hardware: &Hardware,
    booted: &str,
    cluster: &TalosCluster,
    runs: Option<&str>,
) -> Option<String> {
    let is_installed = hardware.disks.iter().any(|disk| disk.system == Some(true));
    let image = hardware
        .boot_image
        .as_ref()
        .filter(|it| !is_installed && it.platform.as_deref() != Some("container"));
    match image.zip(runs.filter(|runs| is_older(booted, runs))) {
        Some((image, runs)) => same_image(image, runs).ok(),
        None => installer(hardware, booted, &cluster.spec).ok()?,
    }
}

/// Describes how a running machine's installer image differs from the specs, and how to upgrade it.
pub(super) fn other_image(
    machine: &TalosMachine,
    cluster: &TalosCluster,
    seen: &Running,
) -> Option<String> {
    let wanted = wanted_image(machine, cluster).filter(|_| configures_machines(cluster))?;
    let own = seen.configuration.as_ref()?.install_image.as_deref();
    let version = seen.talos_version.as_deref();
    let runs = schematic(wanted).zip(seen.image.as_ref().and_then(|it| it.schematic.as_deref()));
    let is_upgraded = runs.is_some_and(|(wanted, runs)| wanted == runs)
        && tagged(wanted).is_some_and(|it| has_reached(version, it.1));
    if is_upgraded || is_installed(wanted, own, version) {
        return None;
    }
    let (own, address) = (own.unwrap_or("not set"), machine.dial_endpoint()?);
    Some(format!(
        "the installer image of the machine is {own}, but should be {wanted} (ichor upgrade talos installs it; unless it is from an Image \
         Factory, then set it with talosctl edit machineconfig --nodes {address})"
    ))
}

/// Whether the wanted image is installed. An upgrade to another version does not change the image in the machine's configuration.
fn is_installed(wanted: &str, own: Option<&str>, talos_version: Option<&str>) -> bool {
    let both = tagged(wanted).zip(own.and_then(tagged));
    let is_upgraded = both.is_some_and(|((repository, version), (current, _))| {
        repository == current && has_reached(talos_version, version)
    });
    is_upgraded || own == Some(wanted)
}

/// An upgrade ignores the tag in the specs, so that may be older than the machine.
fn has_reached(runs: Option<&str>, tag: &str) -> bool {
    runs.is_some_and(|runs| runs == tag || is_older(tag, runs))
}

fn wanted_image<'a>(machine: &'a TalosMachine, cluster: &'a TalosCluster) -> Option<&'a str> {
    let install = machine.spec.install.as_ref();
    let own = install.and_then(|install| install.image.as_deref());
    own.or(cluster.spec.install_image.as_deref())
}

/// Returns the repository and the tag of an image if only the tag determines the version.
fn tagged(image: &str) -> Option<(&str, &str)> {
    let (repository, tag) = image.rsplit_once(':')?;
    let is_version = !image.contains('@') && Minor::of(tag).is_some();
    is_version.then_some((repository, tag))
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
