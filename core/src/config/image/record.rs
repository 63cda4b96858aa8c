//! Maintains `status.imageRecord` of a machine. The record lets an upgrade tell whether the image
//! in the specs was edited, and so is a request [keep-what-runs].

use super::installed::unrecorded_installer;
use super::source::Source;
use super::upgrade::{Upgrade, running_arguments};
use crate::MachineExt as _;
use crate::common::text::field;
use crate::config::install_settings::InstallSettings;
use ichor_crds::{BootImage, ImageRecord, TalosClusterSpec, TalosMachine};

/// Updates `status.imageRecord` after the machine was read. `install` comes from the configuration
/// that the machine runs.
///
/// The field `settled` has the image of the specs that does not count as a request. It starts as
/// the image that the specs name, because Ichor cannot know whether the specs were written for this
/// machine. If the specs name another image later, that is a request until the machine runs the new
/// image, which then becomes `settled`.
pub fn update_record(
    machine: &mut TalosMachine,
    cluster: &TalosClusterSpec,
    install: &InstallSettings,
) {
    let source = Source::of(&machine.spec, cluster).ok().flatten();
    let source_identity = source.map_or_default(|source| source.identity());
    let ignores_arguments = machine.status.as_ref().and_then(|status| {
        let version = status.talos_version.as_deref()?;
        let ignores = install.ignores_image_args(version, status.running_image.as_deref()?);
        ignores.then_some(true)
    });
    // The kernel arguments of the running schematic that `machine.install.extraKernelArgs` repeats.
    // The numbers here and below limit the size of the status.
    let repeated = machine
        .running_image()
        .map_or_default(running_arguments)
        .into_iter()
        .filter(|argument| install.adds(argument))
        .filter_map(|argument| field(&argument, 256))
        .take(64)
        .collect();
    let record = record_or_insert(machine, &source_identity);
    record.extra_kernel_arguments = install.has_kernel_args.then_some(repeated);
    record.configured = install.image.as_deref().and_then(|image| field(image, 512));
    record.ignores_kernel_arguments = ignores_arguments;
    if let Some(image) = unrecorded_installer(machine, cluster).map(str::to_owned) {
        let schematic = machine
            .running_image()
            .and_then(|running| running.schematic.clone());
        let record = record_or_insert(machine, &source_identity);
        record.installed = Some(image);
        record.installed_schematic = schematic;
    }
    if runs_source(machine, cluster) {
        record_or_insert(machine, &source_identity)
            .settled
            .clone_from(&source_identity);
    }
}

/// Whether the image that a machine reported at `stage` is complete. A booting machine may list
/// only some of its extensions, so its report counts only if it has a schematic, which covers them
/// all.
pub fn is_complete(image: &BootImage, stage: Option<&str>) -> bool {
    stage == Some("running") || (stage == Some("booting") && image.schematic.is_some())
}

/// Returns the record of a machine. A missing record is created with `source_identity` as settled.
fn record_or_insert<'a>(
    machine: &'a mut TalosMachine,
    source_identity: &str,
) -> &'a mut ImageRecord {
    let first = || ImageRecord {
        settled: source_identity.to_owned(),
        ..ImageRecord::default()
    };
    let status = machine.status.get_or_insert_default();
    status.image_record.get_or_insert_with(|| Box::new(first()))
}

/// Whether a machine runs the image that the specs name, apart from the version.
fn runs_source(machine: &TalosMachine, cluster: &TalosClusterSpec) -> bool {
    let (Some(version), Some(image)) = (machine.talos_version(), machine.running_image()) else {
        return false;
    };
    Upgrade::new(version, None, machine, cluster).is_ok_and(|upgrade| upgrade.runs_source(image))
}
