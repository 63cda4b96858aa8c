//! Finds the installer from which Ichor installed the Talos that a machine runs. Talos reports
//! neither the name nor the registry of its installer, so this relies on the machine's status.

use super::installer::Installer;
use super::source::Source;
use crate::common::version::Minor;
use ichor_crds::{TalosClusterSpec, TalosMachine, TalosMachineStatus};

/// Returns the installer from which Ichor installed the running Talos. Returns `None` if the
/// version or the schematic has changed since then, because the machine was then upgraded outside
/// of Ichor.
pub(super) fn installed_from<'a>(
    machine: &'a TalosMachine,
    cluster: &TalosClusterSpec,
) -> Option<&'a str> {
    if let Some(image) = unrecorded_installer(machine, cluster) {
        return Some(image);
    }
    let status = machine.status.as_ref()?;
    let record = status.image_record.as_ref()?;
    let has_same_schematic = status.running_image.as_ref()?.schematic == record.installed_schematic;
    record
        .installed
        .as_deref()
        .filter(|image| has_same_schematic && has_running_version(image, status))
}

/// Returns an installer that the machine has booted, but that `status.imageRecord` does not have
/// yet. That is the installer of the last upgrade or, if there was no upgrade, of the first
/// configuration.
pub(super) fn unrecorded_installer<'a>(
    machine: &'a TalosMachine,
    cluster: &TalosClusterSpec,
) -> Option<&'a str> {
    let status = machine.status.as_ref()?;
    let record = status.image_record.as_deref();
    let image = match status.installation.as_deref() {
        // The upgrade has failed, or the machine has not rebooted into the new image yet.
        Some(installation)
            if installation.failed.is_some() || installation.boot_id == status.boot_id =>
        {
            return None;
        }
        Some(installation) => installation.image.as_str(),
        // Ichor has not installed this machine, or has already recorded the installer.
        None if machine.spec.adopted || record?.installed.is_some() => return None,
        None => {
            // A patch may have changed the installer in the configuration after the installation.
            // So trust that installer only if the specs name the same repository.
            let configured = record?.configured.as_deref()?;
            let named = Source::of(&machine.spec, cluster).ok()??.identity();
            (Installer::parse(configured).repository == named).then_some(configured)?
        }
    };
    let is_recorded = record.is_some_and(|record| record.installed.as_deref() == Some(image));
    (!is_recorded && has_running_version(image, status)).then_some(image)
}

/// Whether the tag of an image is the version that the machine runs, or is no version at all. The
/// versions differ after Talos has fallen back to its previous installation.
fn has_running_version(image: &str, status: &TalosMachineStatus) -> bool {
    let installer = Installer::parse(image);
    let running_version = status.talos_version.as_deref().unwrap_or_default();
    installer.tag.and_then(Minor::of).is_none() || installer.has_version(running_version)
}
