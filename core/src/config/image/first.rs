//! Chooses the installer image for the first configuration of a machine [install-what-was-booted].
//! A machine that is already configured keeps the installer in its configuration
//! [same-input-same-bytes].

use super::installer::{
    Installer, Origin, check_signed, installer_like_running, on_platform, other_platform,
    running_schematic, with_schematic,
};
use super::schematic::{EMPTY_SCHEMATIC, Schematic};
use super::source::{Registration, Source};
use crate::common::version::Feature;
use crate::common::version::{Minor, is_older, too_old};
use ichor_crds::{BootImage, Hardware, TalosClusterSpec};

/// Returns the version of Talos that `image` writes to a machine in maintenance mode; `None` if the machine
/// runs no installer, or the image names no version.
pub fn installed_version<'a>(image: &'a str, hardware: &Hardware) -> Option<&'a str> {
    booted_image_if_installing(hardware).and(Installer::parse(image).tag)
}

/// Returns the installer for a machine in maintenance mode, or `None` if the machine needs none.
/// The error says why no installer can be chosen.
///
/// `booted` is the Talos version that the machine has booted, which v1.9 does not report.
/// `control_plane_version` is the version of the control planes. It takes precedence over
/// `spec.talosVersion`, because editing the TalosCluster upgrades nothing.
pub fn first_installer(
    source: Option<&Source>,
    hardware: &Hardware,
    booted: &str,
    cluster: &TalosClusterSpec,
    control_plane_version: Option<&str>,
) -> Result<Option<String>, String> {
    let image = booted_image_if_installing(hardware);
    let supported = control_plane_version.filter(|version| too_old(version, cluster).is_none());
    let version = supported.unwrap_or(&cluster.talos_version);
    match (source, image) {
        (Some(Source::Image(named)), _) => {
            adapt_named_installer(named, image, supported, version).map(Some)
        }
        (Some(Source::Schematic(registration)), Some(image)) => {
            check_overlay(&registration.schematic, image)?;
            with_schematic(
                image,
                registration.registry(),
                &registration.schematic.id(),
                version,
            )
            .map(Some)
        }
        (None, Some(image)) => {
            installer_for_booted_image(image, booted, cluster, control_plane_version)
        }
        (_, None) => Ok(None),
    }
}

/// Checks the installer in a first configuration, which a patch may have set. Fails if the machine
/// would not boot, would get an unknown Talos version, or would lose the platform or the extensions
/// that it has booted with.
pub fn check_first(image: &str, hardware: &Hardware) -> Result<(), String> {
    let Some(booted) = booted_image_if_installing(hardware) else {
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

/// Refuses a schematic without an overlay for a board that has booted with an overlay. The board
/// would not boot from its disk.
fn check_overlay(schematic: &Schematic, booted: &BootImage) -> Result<(), String> {
    let booted_schematic = booted
        .definition
        .as_deref()
        .and_then(|definition| Schematic::parse(definition).ok());
    match booted_schematic.as_ref().and_then(Schematic::overlay) {
        Some(overlay) if schematic.overlay().is_none() => Err(format!(
            "it has booted with the overlay {overlay}, which the schematic in the specs lacks"
        )),
        _ => Ok(()),
    }
}

/// Returns the schematic to register with the Image Factory before a machine gets its first
/// configuration. Returns `None` if the factory has built the booted image from that schematic.
pub fn schematic_to_register(source: Source, hardware: &Hardware) -> Option<Registration> {
    let (Source::Schematic(registration), Some(booted)) =
        (source, booted_image_if_installing(hardware))
    else {
        return None;
    };
    (!registration.has_built(booted)).then_some(*registration)
}

/// Returns the image that a machine has booted, if the machine will run an installer. No installer
/// runs if Talos is already on a disk, or if the machine is a container.
pub(super) fn booted_image_if_installing(hardware: &Hardware) -> Option<&BootImage> {
    let is_installed = hardware.disks.iter().any(|disk| disk.system == Some(true));
    if is_installed {
        return None;
    }
    hardware
        .boot_image
        .as_ref()
        .filter(|image| image.platform.as_deref() != Some("container"))
}

/// Adapts the installer that a spec names to the version of the control planes and the platform of
/// the machine. If the version of the control planes (`control_plane_version`) is unknown, an
/// installer with a tag keeps that tag.
fn adapt_named_installer(
    named: &str,
    booted: Option<&BootImage>,
    control_plane_version: Option<&str>,
    version: &str,
) -> Result<String, String> {
    let installer = Installer::parse(named);
    let image = if installer.is_untagged() || control_plane_version.is_some() {
        installer
            .at_version(version)
            .unwrap_or_else(|_| named.to_owned())
    } else {
        named.to_owned()
    };
    let Some(booted) = booted else {
        return Ok(image);
    };
    check_signed(&image, booted)?;
    let tag = Installer::parse(&image).tag;
    let version = tag
        .filter(|tag| Minor::of(tag).is_some())
        .unwrap_or(version);
    let changes_platform = other_platform(&image, booted, version).is_some();
    match installer.origin() {
        // The stock installer is the default of talosctl, so it is probably not a deliberate
        // choice. Prefer the image that the user has built and booted.
        Origin::Stock if changes_platform || running_schematic(booted) != Some(EMPTY_SCHEMATIC) => {
            installer_like_running(booted, None, version)
        }
        _ if changes_platform => on_platform(&image, booted, version)
            .ok_or_else(|| format!("{image} is for another platform than the machine has booted")),
        _ => Ok(image),
    }
}

/// Returns the installer for the image that a machine has booted, or `None` if the default
/// installer of Talos is enough. If the control planes run a newer version
/// (`control_plane_version`), the installer has that version.
fn installer_for_booted_image(
    image: &BootImage,
    booted: &str,
    cluster: &TalosClusterSpec,
    control_plane_version: Option<&str>,
) -> Result<Option<String>, String> {
    if let Some(newer) = control_plane_version
        .filter(|control_plane_version| is_older(booted, control_plane_version))
    {
        return installer_like_running(image, None, newer).map(Some);
    }
    let version = if Minor::of(booted).is_some() {
        booted
    } else {
        cluster.talos_version.as_str()
    };
    let has_default = Feature::OnlyFactoryInstallers.is_missing_in(version);
    let is_stock =
        image.schematic.is_none() && image.secure_boot != Some(true) && image.extensions.is_empty();
    if has_default && is_stock {
        return Ok(None);
    }
    installer_like_running(image, None, version).map(Some)
}
