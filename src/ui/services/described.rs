//! Converts the details of a cluster or a machine to API messages. Hidden characters are escaped.

use super::settings::policies;
use crate::actions::text::rows::visible;
use crate::actions::view::ImageContent;
use crate::ui::summary::{text, time};
use ichor_api as api;
use ichor_core::Parsed;
use ichor_core::cluster::skew::kubernetes_releases;
use ichor_core::config::image::{Schematic, shared_schematic};
use ichor_core::config::patch_text::contract_of;
use ichor_core::last_change::failed_controllers;
use ichor_core::overview::Appointment;
use ichor_crds::{BootImage, HardwareDisk, HardwareLink, TalosCluster, TalosMachine};
use kube::ResourceExt as _;

/// Escapes the hidden characters in each text.
fn escape_all<'a>(values: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    values.into_iter().map(|value| visible(value)).collect()
}

/// Returns the details of a cluster. `agenda` is the work that is scheduled for it.
pub fn cluster(
    cluster: &TalosCluster,
    machines: &[Parsed<TalosMachine>],
    agenda: Vec<Appointment>,
) -> api::ClusterDetails {
    let spec = &cluster.spec;
    let approved: Vec<_> = machines
        .iter()
        .map(Parsed::object)
        .filter(|machine| machine.is_approved())
        .collect();
    let schematic = shared_schematic(spec, &approved);
    let expiries = cluster.status.iter().flat_map(|status| &status.ca_expiry);
    let authorities = expiries.map(|(name, end)| api::Authority {
        name: visible(name),
        end_time: time(Some(end)),
        ..Default::default()
    });
    api::ClusterDetails {
        agenda: agenda.into_iter().map(appointment).collect(),
        policies: policies(spec).into(),
        extensions: escape_all(schematic.iter().flat_map(Schematic::extensions)),
        extensions_refusal: text(schematic.as_ref().err()),
        next_kubernetes: kubernetes_releases(approved.iter().copied())
            .and_then(|[next, _]| next.refusals.is_empty().then(|| next.minor.to_string()))
            .unwrap_or_default(),
        version_contract: visible(contract_of(spec)),
        secret: spec.secrets_bundle_ref.name.clone(),
        authorities: authorities.collect(),
        health_checks: escape_all(spec.health_checks.iter().map(|check| &check.kind)),
        ..Default::default()
    }
}

fn appointment(appointment: Appointment) -> api::Appointment {
    api::Appointment {
        subject: visible(&appointment.subject),
        when_text: visible(appointment.when_in_words()),
        operation: appointment.operation.unwrap_or_default(),
        time: appointment
            .not_before
            .map_or_default(|time| time.to_string()),
        when: visible(&appointment.when),
        ..Default::default()
    }
}

/// Returns the details of a machine.
pub fn machine(machine: &TalosMachine) -> api::MachineDetails {
    let status = machine.status.clone().unwrap_or_default();
    let hardware = status.hardware.unwrap_or_default();
    let boot_image = status
        .running_image
        .as_deref()
        .or(hardware.boot_image.as_ref());
    api::MachineDetails {
        manufacturer: text(hardware.manufacturer.as_ref()),
        product: text(hardware.product.as_ref()),
        serial: visible(&machine.spec.identity.serial),
        image: boot_image.map(image).into(),
        disks: hardware.disks.iter().map(disk).collect(),
        links: hardware.links.iter().map(link).collect(),
        failed_controllers: escape_all(failed_controllers(machine)),
        labels: labels(machine).collect(),
        upgrade_hold: text(machine.spec.upgrade_hold.as_ref()),
        unknown_settings: escape_all(
            status
                .settings
                .iter()
                .flat_map(|settings| &settings.unknown),
        ),
        ..Default::default()
    }
}

/// Returns the labels from a machine's metadata and its spec, each as `key=value`.
pub fn labels(machine: &TalosMachine) -> impl Iterator<Item = String> {
    machine
        .labels()
        .iter()
        .chain(&machine.spec.labels)
        .map(|(key, value)| visible(&format!("{key}={value}")))
}

fn image(boot_image: &BootImage) -> api::Image {
    let content = ImageContent::of(boot_image);
    api::Image {
        platform: text(boot_image.platform.as_ref()),
        secure_boot: boot_image.secure_boot == Some(true),
        schematic: text(boot_image.schematic.as_ref()),
        extensions: escape_all(&content.extensions),
        overlay: text(content.overlay.as_ref()),
        kernel_arguments: escape_all(&content.kernel_arguments),
        ..Default::default()
    }
}

fn disk(disk: &HardwareDisk) -> api::Disk {
    api::Disk {
        path: visible(&disk.path),
        size: disk.size.unwrap_or_default().unsigned_abs(),
        model: text(disk.model.as_ref()),
        serial: text(disk.serial.as_ref()),
        has_talos: disk.system == Some(true),
        contents: escape_all(&disk.contents),
        ..Default::default()
    }
}

fn link(link: &HardwareLink) -> api::Link {
    api::Link {
        name: visible(&link.name),
        mac: visible(&link.mac),
        up: link.up == Some(true),
        ..Default::default()
    }
}
