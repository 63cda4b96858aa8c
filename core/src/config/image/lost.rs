//! Finds the extensions that a new machine has booted, and that its first installation would
//! remove [install-what-was-booted]. The cluster's image usually comes from its control planes,
//! which may lack an extension that the workers need.

use super::first::booted_image_if_installing;
use super::installer::{Installer, Origin, installer_like_running, running_schematic};
use super::schematic::{EMPTY_SCHEMATIC, Schematic};
use super::source::Source;
use crate::MachineExt as _;
use ichor_crds::{BootImage, TalosClusterSpec, TalosMachine};

/// The extensions that a machine has booted, and that its installer lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostExtensions {
    /// The names of the extensions, such as `iscsi-tools`.
    pub names: Vec<String>,
    /// False if the content of the installer is unknown, so that it may have the extensions.
    pub is_certain: bool,
    /// How the machine can keep the extensions.
    pub remedy: KeepExtensions,
}

/// How a new machine can keep its extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeepExtensions {
    /// Set `spec.install.image` to this installer of the booted image.
    SetImage(String),
    /// Set `spec.install.image` to an installer that only the user knows.
    NameImage,
    /// Edit the patch that sets the installer, because a patch overrides the specs.
    EditPatch,
}

impl LostExtensions {
    /// Compares what a machine has booted with the installer that it gets from its cluster, or
    /// from a patch (`patched_image`). An image or a schematic in the machine's own spec was
    /// chosen for this machine, so it counts as no loss.
    pub fn of(
        machine: &TalosMachine,
        cluster: &TalosClusterSpec,
        patched_image: Option<&str>,
    ) -> Option<Self> {
        let booted = booted_image_if_installing(machine.hardware()?)?;
        let mut install = machine.spec.install.iter();
        let has_own_image = install.any(|own| own.image.is_some() || own.schematic.is_some());
        let source = match patched_image {
            Some(image) => Source::Image(image.to_owned()),
            None if has_own_image => return None,
            None => Source::of_cluster(cluster).ok()??,
        };
        let mut names = booted_extensions(booted);
        let mut mirror = None;
        let is_certain = match &source {
            Source::Schematic(registration) => {
                let kept = short_names(&registration.schematic);
                names.retain(|name| !kept.contains(name));
                true
            }
            Source::Image(image) => {
                let installer = Installer::parse(image);
                if keeps_booted_image(&installer, booted) {
                    return None;
                }
                mirror = installer.own_registry();
                installer.schematic() == Some(EMPTY_SCHEMATIC)
            }
        };
        let remedy = if patched_image.is_some() {
            KeepExtensions::EditPatch
        } else {
            installer_like_running(booted, mirror, &cluster.talos_version)
                .map_or(KeepExtensions::NameImage, KeepExtensions::SetImage)
        };
        (!names.is_empty()).then_some(Self {
            names,
            is_certain,
            remedy,
        })
    }
}

/// Whether a machine ends up with what it has booted if its configuration is to name `installer`.
fn keeps_booted_image(installer: &Installer<'_>, booted: &BootImage) -> bool {
    match installer.origin() {
        // `first_installer` replaces the stock installer, and `check_first` refuses it in a patch.
        Origin::Stock => true,
        Origin::Factory { schematic, .. } => running_schematic(booted) == Some(schematic),
        // A boot medium that no factory has built is taken to belong to the private installer.
        Origin::Private => booted.schematic.is_none(),
    }
}

/// Returns the extensions of a booted image. It prefers the names in the schematic, because
/// an extension may report another name than the Image Factory has for it.
fn booted_extensions(booted: &BootImage) -> Vec<String> {
    let definition = booted.definition.as_deref();
    match definition.and_then(|text| Schematic::parse(text).ok()) {
        Some(schematic) => short_names(&schematic),
        None => booted.extensions.clone(),
    }
}

fn short_names(schematic: &Schematic) -> Vec<String> {
    schematic
        .extensions()
        .iter()
        .map(|name| name.trim_start_matches("siderolabs/").to_owned())
        .collect()
}
