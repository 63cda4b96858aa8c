//! Chooses the installer in the first configuration of a machine [install-what-was-booted]. A configured machine keeps the one in its
//! configuration [same-input-same-bytes].

use super::installer::{
    Installer, Origin, check_signed, on_platform, other_platform, running_schematic, same_image,
    with_schematic,
};
use super::schematic::{EMPTY_SCHEMATIC, Schematic};
use super::source::{Registration, Source};
use crate::common::version::{Minor, is_older, too_old};
use ichor_crds::{BootImage, Hardware, TalosClusterSpec};

/// The first version that may install nothing without an installer image.
const WITHOUT_DEFAULT: Minor = Minor::new(1, 14);

/// Returns the installer for a machine in maintenance mode; `None` if it needs none. `booted` is its version of Talos, which v1.9 does not
/// report. `runs` is the version of the control planes, because an edit of the TalosCluster upgrades nothing. The error says why there is no
/// installer.
pub fn first_installer(
    source: Option<&Source>,
    hardware: &Hardware,
    booted: &str,
    cluster: &TalosClusterSpec,
    runs: Option<&str>,
) -> Result<Option<String>, String> {
    let image = to_install(hardware);
    let supported = runs.filter(|it| too_old(it, cluster).is_none());
    let version = supported.unwrap_or(&cluster.talos_version);
    match (source, image) {
        (Some(Source::Image(named)), _) => named_image(named, image, supported, version).map(Some),
        (Some(Source::Schematic(it)), Some(image)) => {
            check_overlay(&it.schematic, image)?;
            with_schematic(image, it.registry(), &it.schematic.id(), version).map(Some)
        }
        (None, Some(image)) => as_booted(image, booted, cluster, runs),
        (_, None) => Ok(None),
    }
}

/// Refuses the installer in a first configuration, which a patch may have set, if the machine would not start, would get an unknown version, or
/// would lose what it has booted.
pub fn check_first(image: &str, hardware: &Hardware) -> Result<(), String> {
    let Some(booted) = to_install(hardware) else {
        return Ok(());
    };
    let installer = Installer::parse(image);
    if installer.is_untagged() {
        return Err(format!(
            "the installer image {image} has no tag, so Talos would install the latest version. Add the tag to the patch"
        ));
    }
    check_signed(image, booted)?;
    let loss = if other_platform(image, booted, installer.tag.unwrap_or_default()).is_some() {
        "is for another platform than the machine has booted"
    } else if installer.origin() == Origin::Stock
        && running_schematic(booted) != Some(EMPTY_SCHEMATIC)
    {
        "lacks the extensions or the schematic that the machine has booted"
    } else {
        return Ok(());
    };
    Err(format!(
        "the installer image {image} {loss}. Remove it from the patch"
    ))
}

/// Refuses a schematic without the overlay of a board, which would not boot from its disk.
fn check_overlay(schematic: &Schematic, booted: &BootImage) -> Result<(), String> {
    let booted = booted
        .definition
        .as_deref()
        .and_then(|it| Schematic::parse(it).ok());
    match booted.as_ref().and_then(Schematic::overlay) {
        Some(overlay) if schematic.overlay().is_none() => Err(format!(
            "it has booted with the overlay {overlay}, which the schematic in the specs lacks"
        )),
        _ => Ok(()),
    }
}

/// Returns the schematic that the factory must learn before a machine gets its first configuration.
pub fn schematic_to_register(source: Source, hardware: &Hardware) -> Option<Registration> {
    let (Source::Schematic(registration), Some(booted)) = (source, to_install(hardware)) else {
        return None;
    };
    (!registration.has_built(booted)).then_some(*registration)
}

/// Returns the image that a machine has booted, unless it runs no installer: Talos is on its disk already, or it is a container.
fn to_install(hardware: &Hardware) -> Option<&BootImage> {
    let is_installed = hardware.disks.iter().any(|disk| disk.system == Some(true));
    let image = hardware.boot_image.as_ref().filter(|_| !is_installed);
    image.filter(|it| it.platform.as_deref() != Some("container"))
}

/// Returns the image of a spec with the version of the control planes and the platform of the machine.
fn named_image(
    named: &str,
    booted: Option<&BootImage>,
    runs: Option<&str>,
    version: &str,
) -> Result<String, String> {
    let installer = Installer::parse(named);
    let image = if installer.is_untagged() || runs.is_some() {
        let image = installer.at_version(version);
        image.unwrap_or_else(|_| named.to_owned())
    } else {
        named.to_owned()
    };
    let Some(booted) = booted else {
        return Ok(image);
    };
    check_signed(&image, booted)?;
    let tag = Installer::parse(&image).tag;
    let version = tag.filter(|it| Minor::of(it).is_some()).unwrap_or(version);
    let changes_platform = other_platform(&image, booted, version).is_some();
    match installer.origin() {
        // It is the default of talosctl, so nobody has chosen it over the image that they have built.
        Origin::Stock if changes_platform || running_schematic(booted) != Some(EMPTY_SCHEMATIC) => {
            same_image(booted, None, version)
        }
        _ if changes_platform => on_platform(&image, booted, version)
            .ok_or_else(|| format!("{image} is for another platform than the machine has booted")),
        _ => Ok(image),
    }
}

/// Returns the installer of the image that a machine has booted. If its cluster `runs` a newer version, the installer has that one.
fn as_booted(
    image: &BootImage,
    booted: &str,
    cluster: &TalosClusterSpec,
    runs: Option<&str>,
) -> Result<Option<String>, String> {
    if let Some(newer) = runs.filter(|runs| is_older(booted, runs)) {
        return same_image(image, None, newer).map(Some);
    }
    let version = Minor::of(booted).map_or(cluster.talos_version.as_str(), |_| booted);
    let has_default = Minor::of(version).is_some_and(|it| it < WITHOUT_DEFAULT);
    let is_stock =
        image.schematic.is_none() && image.secure_boot != Some(true) && image.extensions.is_empty();
    if has_default && is_stock {
        return Ok(None);
    }
    same_image(image, None, version).map(Some)
}
