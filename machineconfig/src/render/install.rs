//! The installer image and the disk to install Talos on.

use super::draft::Draft;
use super::{Input, RenderError};
use crate::parse::leaf::size_comparison;
use crate::talos::features::Feature;
use crate::talos::schema::MAIN;
use ichor_crds::Install;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) fn fill(draft: &mut Draft, input: &Input<'_>) -> Result<(), RenderError> {
    let install = input.machine.install.as_ref();
    let install = install.ok_or(RenderError::Machine {
        field: "spec.install",
        problem: "is required: the disk to install Talos on, one of status.hardware.disks",
    })?;
    let specs = install
        .image
        .as_ref()
        .or(input.cluster.spec.install_image.as_ref());
    let image = input.running.installer(specs.map(String::as_str));
    let disk = disk_expression(install)?;
    if !draft.has(Feature::UnattendedInstall) {
        if let Some(image) = image {
            draft.set(MAIN, "/machine/install", "image", image);
        }
        if let Some(disk) = &install.disk {
            draft.set(MAIN, "/machine/install", "disk", disk.as_str());
        } else if let Some(fields) = draft.fields(MAIN, "/machine/install") {
            fields.remove("disk");
            fields.insert("diskSelector".to_owned(), json!(install.disk_selector));
        }
        return Ok(());
    }
    if let Some(image) = image {
        draft.set("UnattendedInstallConfig", "/installer", "image", image);
    }
    let place = "/provisioning/diskSelector";
    draft.set("UnattendedInstallConfig", place, "match", disk);
    Ok(())
}

/// The disk to install Talos on, as the CEL expression of an `UnattendedInstallConfig`.
pub fn disk_expression(install: &Install) -> Result<String, RenderError> {
    match (&install.disk, &install.disk_selector) {
        // `dev_path` is the name that the kernel gave the disk, and all other names are links to it.
        (Some(disk), _) if disk.starts_with("/dev/disk/") => {
            Ok(format!("{} in disk.symlinks", literal(disk)))
        }
        (Some(disk), _) => Ok(format!("disk.dev_path == {}", literal(disk))),
        (None, Some(selector)) if !selector.is_empty() => select(selector),
        _ => Err(RenderError::Machine {
            field: "spec.install",
            problem: "requires disk or diskSelector",
        }),
    }
}

/// The meaning of a disk selector in the main document (Talos: `InstallConfig.DiskMatchExpression`).
fn select(selector: &BTreeMap<String, String>) -> Result<String, RenderError> {
    let conditions = selector.iter().map(|(key, value)| {
        let pattern = |field| Some(format!("glob({}, disk.{field})", literal(value)));
        let condition = match (key.as_str(), value.as_str()) {
            ("size", size) => {
                size_comparison(size).map(|(operator, bytes)| format!("disk.size {operator} {bytes}u"))
            }
            ("type", "nvme") => Some("disk.transport == \"nvme\"".to_owned()),
            ("type", "sd") => Some("disk.transport == \"mmc\"".to_owned()),
            ("type", "hdd") => Some("disk.rotational".to_owned()),
            ("type", "ssd") => Some("!disk.rotational".to_owned()),
            ("busPath", _) => pattern("bus_path"),
            ("model" | "modalias" | "serial" | "uuid" | "wwid", _) => pattern(key),
            _ => None,
        };
        condition.ok_or(RenderError::Machine {
            field: "spec.install.diskSelector",
            problem: "has a value that Talos does not support; select the disk by size, model, serial, modalias, uuid, wwid, busPath or type (nvme, ssd, hdd or sd)",
        })
    });
    let mut conditions = conditions.collect::<Result<Vec<_>, _>>()?;
    let usable = ["disk.transport != \"\"", "!disk.readonly", "!disk.cdrom"];
    conditions.extend(usable.map(str::to_owned));
    Ok(conditions.join(" && "))
}

/// A string literal of CEL, whose escapes include those of JSON.
fn literal(text: &str) -> String {
    Value::from(text).to_string()
}
