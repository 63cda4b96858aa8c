//! Remembers in the status of a machine which image of the specs is no request [keep-what-runs].

use super::installed::new_installation;
use super::source::Source;
use super::upgrade::{Upgrade, running_arguments};
use crate::common::text::field;
use crate::config::install_settings::InstallSettings;
use ichor_crds::BootImage;
use ichor_crds::{ImageRecord, TalosClusterSpec, TalosMachine};

/// Updates the record in the status of a machine after a new reading. `install` is from the configuration that it runs.
///
/// The first record takes the specs as they are, because nobody knows whether a person wrote them for this machine. From then on, other specs are
/// a request until the machine runs their image.
pub fn update_record(
    machine: &mut TalosMachine,
    cluster: &TalosClusterSpec,
    install: &InstallSettings,
) {
    let source = Source::of(&machine.spec, cluster).ok().flatten();
    let named = source.map(|it| it.identity()).unwrap_or_default();
    let ignores_arguments = machine.status.as_ref().and_then(|status| {
        let version = status.talos_version.as_deref()?;
        let ignores = install.ignores_image_args(version, status.running_image.as_deref()?);
        ignores.then_some(true)
    });
    let image = machine
        .status
        .iter()
        .flat_map(|status| &status.running_image);
    let arguments = image.flat_map(|image| running_arguments(image));
    let repeated = arguments.filter(|argument| install.adds(argument));
    let repeated = repeated
        .filter_map(|argument| field(&argument, 256))
        .take(64)
        .collect();
    let record = record_of(machine, &named);
    record.extra_kernel_arguments = install.has_kernel_args.then_some(repeated);
    record.configured = install.image.as_deref().and_then(|it| field(it, 512));
    record.ignores_kernel_arguments = ignores_arguments;
    if let Some(image) = new_installation(machine, cluster).map(str::to_owned) {
        let status = machine.status.as_ref();
        let schematic = status.and_then(|it| it.running_image.as_ref()?.schematic.clone());
        let record = record_of(machine, &named);
        (record.installed, record.installed_schematic) = (Some(image), schematic);
    }
    if runs_source(machine, cluster) {
        record_of(machine, &named).settled.clone_from(&named);
    }
}

/// Whether an image that was read at this stage can be trusted. A machine that boots may list only some of its extensions, but a schematic
/// describes them all.
pub fn is_complete(image: &BootImage, stage: Option<&str>) -> bool {
    stage == Some("running") || (stage == Some("booting") && image.schematic.is_some())
}

fn record_of<'a>(machine: &'a mut TalosMachine, named: &str) -> &'a mut ImageRecord {
    let first = || ImageRecord {
        settled: named.to_owned(),
        ..ImageRecord::default()
    };
    let status = machine.status.get_or_insert_default();
    status.image_record.get_or_insert_with(|| Box::new(first()))
}

fn runs_source(machine: &TalosMachine, cluster: &TalosClusterSpec) -> bool {
    let status = machine.status.as_ref();
    let runs = status.and_then(|it| it.talos_version.as_ref().zip(it.running_image.as_ref()));
    runs.is_some_and(|(version, image)| {
        Upgrade::new(version, None, machine, cluster).is_ok_and(|it| it.runs_source(image))
    })
}
