//! Finds the installer from which Ichor has installed what a machine runs. Talos reports neither its name nor its registry.

use super::installer::Installer;
use super::source::Source;
use crate::common::version::Minor;
use ichor_crds::{TalosClusterSpec, TalosMachine, TalosMachineStatus};

/// Returns that installer. Another version or schematic than after the installation shows that somebody else has upgraded the machine since.
pub(super) fn installed_from<'a>(
    machine: &'a TalosMachine,
    cluster: &TalosClusterSpec,
) -> Option<&'a str> {
    if let Some(image) = new_installation(machine, cluster) {
        return Some(image);
    }
    let status = machine.status.as_ref()?;
    let record = status.image_record.as_ref()?;
    let has_same_schematic = status.running_image.as_ref()?.schematic == record.installed_schematic;
    let image = record.installed.as_deref();
    image.filter(|it| has_same_schematic && has_running_version(it, status))
}

/// Returns the installer of the last upgrade, or else that of the first configuration, if the machine has booted it and its record lacks it.
pub(super) fn new_installation<'a>(
    machine: &'a TalosMachine,
    cluster: &TalosClusterSpec,
) -> Option<&'a str> {
    let status = machine.status.as_ref()?;
    let record = status.image_record.as_deref();
    let image = match status.installation.as_deref() {
        Some(it) if it.failed.is_some() || it.boot_id == status.boot_id => return None,
        Some(it) => it.image.as_str(),
        None if machine.spec.adopted || record?.installed.is_some() => return None,
        None => {
            // A patch can change the configuration later, so it counts only if the specs agree.
            let configured = record?.configured.as_deref()?;
            let named = Source::of(&machine.spec, cluster).ok()??.identity();
            (Installer::parse(configured).repository == named).then_some(configured)?
        }
    };
    let is_known = record.is_some_and(|it| it.installed.as_deref() == Some(image));
    (!is_known && has_running_version(image, status)).then_some(image)
}

/// Whether the tag of an image does not contradict the version that a machine runs, as it does after a fallback.
fn has_running_version(image: &str, status: &TalosMachineStatus) -> bool {
    let installer = Installer::parse(image);
    let runs = status.talos_version.as_deref().unwrap_or_default();
    installer.tag.and_then(Minor::of).is_none() || installer.has_version(runs)
}
