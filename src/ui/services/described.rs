//! The details of a cluster and of a machine as data. Hidden characters are escaped.

use super::settings::policies;
use crate::actions::text::rows::visible;
use crate::ui::summary::{text, time};
use ichor_api as api;
use ichor_core::Parsed;
use ichor_core::cluster::skew::kubernetes_releases;
use ichor_core::config::image::{Schematic, shared_schematic};
use ichor_core::config::patch_text::contract_of;
use ichor_core::overview::Appointment;
use ichor_crds::{BootImage, HardwareDisk, HardwareLink, TalosCluster, TalosMachine};
use kube::ResourceExt as _;

fn texts<'a>(all: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    all.into_iter().map(|one| visible(one)).collect()
}

pub fn cluster(
    cluster: &TalosCluster,
    machines: &[Parsed<TalosMachine>],
    agenda: Vec<Appointment>,
) -> api::ClusterDetails {
    let spec = &cluster.spec;
    let approved = machines.iter().map(|machine| &**machine);
    let approved: Vec<_> = approved.filter(|machine| machine.is_approved()).collect();
    let schematic = shared_schematic(spec, &approved);
    let ends = cluster.status.iter().flat_map(|status| &status.ca_expiry);
    let authorities = ends.map(|(name, end)| api::Authority {
        name: visible(name),
        end_time: time(Some(end)),
        ..Default::default()
    });
    api::ClusterDetails {
        agenda: agenda.into_iter().map(appointment).collect(),
        policies: policies(spec).into(),
        extensions: texts(schematic.iter().flat_map(Schematic::extensions)),
        extensions_refusal: text(schematic.as_ref().err()),
        next_kubernetes: kubernetes_releases(approved.iter().copied())
            .and_then(|[next, _]| next.refusals.is_empty().then(|| next.minor.to_string()))
            .unwrap_or_default(),
        version_contract: visible(contract_of(spec)),
        secret: spec.secrets_bundle_ref.name.clone(),
        authorities: authorities.collect(),
        health_checks: texts(spec.health_checks.iter().map(|check| &check.kind)),
        ..Default::default()
    }
}

fn appointment(appointment: Appointment) -> api::Appointment {
    api::Appointment {
        subject: visible(&appointment.subject),
        operation: appointment.operation.unwrap_or_default(),
        time: appointment
            .not_before
            .map(|time| time.to_string())
            .unwrap_or_default(),
        when: visible(&appointment.when),
        ..Default::default()
    }
}

pub fn machine(machine: &TalosMachine) -> api::MachineDetails {
    let status = machine.status.clone().unwrap_or_default();
    let hardware = status.hardware.unwrap_or_default();
    let runs = status
        .running_image
        .as_deref()
        .or(hardware.boot_image.as_ref());
    let labels = machine.labels().iter().chain(&machine.spec.labels);
    api::MachineDetails {
        manufacturer: text(hardware.manufacturer.as_ref()),
        product: text(hardware.product.as_ref()),
        serial: visible(&machine.spec.identity.serial),
        image: runs.map(image).into(),
        disks: hardware.disks.iter().map(disk).collect(),
        links: hardware.links.iter().map(link).collect(),
        labels: labels
            .map(|(key, value)| visible(&format!("{key}={value}")))
            .collect(),
        upgrade_hold: text(machine.spec.upgrade_hold.as_ref()),
        unknown_settings: texts(status.settings.iter().flat_map(|record| &record.unknown)),
        ..Default::default()
    }
}

fn image(runs: &BootImage) -> api::Image {
    let definition = runs.definition.as_deref();
    let schematic = definition.and_then(|text| Schematic::parse(text).ok());
    api::Image {
        platform: text(runs.platform.as_ref()),
        secure_boot: runs.secure_boot == Some(true),
        schematic: text(runs.schematic.as_ref()),
        // Talos lists the index of kernel modules as an extension.
        extensions: texts(runs.extensions.iter().filter(|name| *name != "modules.dep")),
        overlay: visible(
            schematic
                .as_ref()
                .and_then(Schematic::overlay)
                .unwrap_or_default(),
        ),
        kernel_arguments: texts(schematic.iter().flat_map(Schematic::kernel_arguments)),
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
        contents: texts(&disk.contents),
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
