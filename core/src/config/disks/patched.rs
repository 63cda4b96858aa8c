//! Finds out whether a patch selects the same installation disk as the spec of its machine
//! [one-certain-disk].

use super::{Disk, is_literal, matches};
use crate::MachineExt as _;
use crate::config::lookup::{MAIN, find};
use ichor_crds::{Install, TalosMachine};
use ichor_machineconfig::Config;
use serde_json::json;

/// Whether a configuration installs Talos on the disk in `spec.install`, and could not pick another one.
/// If the disks of the machine are not known, both must name that disk in the same way.
pub(crate) fn selects_confirmed_disk(machine: &TalosMachine, config: &Config) -> bool {
    let (Some(confirmed), Some(choices)) = (&machine.spec.install, choices(config)) else {
        return false;
    };
    let has_same_name = |choice: &Install| {
        (&choice.disk, &choice.disk_selector) == (&confirmed.disk, &confirmed.disk_selector)
    };
    if choices.iter().all(has_same_name) {
        return true;
    }
    let hardware = machine.hardware().into_iter();
    let disks: Vec<Disk> = hardware.flat_map(|it| &it.disks).map(Disk::from).collect();
    let mut chosen = disks
        .iter()
        .filter(|disk| choices.iter().any(|choice| matches(choice, disk)));
    chosen.next().is_some_and(|disk| matches(confirmed, disk)) && chosen.next().is_none()
}

/// Returns the ways in which a configuration names its installation disk. Returns `None` unless each is
/// a serial number, a WWID or a path, because other properties may match a device that Ichor does not list.
fn choices(config: &Config) -> Option<Vec<Install>> {
    if let Some(document) = find(config, "UnattendedInstallConfig", "") {
        let expression = document["provisioning"]["diskSelector"]["match"].as_str()?;
        return expression.split("||").map(parse_condition).collect();
    }
    let install = find(config, MAIN, "/machine/install")?;
    // If both fields are set, Talos uses the selector.
    let choice = match install["diskSelector"].as_object() {
        Some(selector) if selector.len() == 1 => {
            let (property, value) = selector.iter().next()?;
            choice(property, value.as_str()?)
        }
        Some(_) => None,
        None => choice("dev_path", install["disk"].as_str()?),
    };
    Some(vec![choice?])
}

/// Parses a condition such as `disk.serial == "S4"` or `"/dev/disk/by-id/x" in disk.symlinks`.
fn parse_condition(condition: &str) -> Option<Install> {
    let (property, quoted) = if let Some(quoted) = condition.trim().strip_suffix("in disk.symlinks")
    {
        ("dev_path", quoted)
    } else {
        let (name, quoted) = condition.split_once("==")?;
        (name.trim().strip_prefix("disk.")?, quoted)
    };
    choice(property, super::selector::literal(quoted.trim())?)
}

fn choice(property: &str, value: &str) -> Option<Install> {
    let install = match property {
        "dev_path" => json!({"disk": value}),
        "serial" | "wwid" => json!({"diskSelector": {property: value}}),
        _ => return None,
    };
    serde_json::from_value(install)
        .ok()
        .filter(|_| is_literal(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_patch_may_name_the_confirmed_disk_in_its_own_way() {
        let expression = |text: &str| format!("{{apiVersion: v1alpha1, kind: UnattendedInstallConfig, provisioning: {{diskSelector: {{match: '{text}'}}}}}}");
        let by_path = expression(r#"disk.dev_path == "/dev/sda" || "/dev/sda" in disk.symlinks"#);
        // The patch, and whether it passes without and with the disks of the machine.
        for (patch, want) in [
            (expression(r#"disk.serial == "DISK15""#), [true, true]),
            (by_path, [false, true]),
            (expression(r#"disk.serial == "DISK16""#), [false, false]),
            (expression(r#"disk.serial == "DISK15" || disk.serial == "DISK16""#), [false, false]),
            (expression(r#"disk.serial == "DISK15" || disk.rotational"#), [false, false]),
            (expression(r#"disk.serial == "DISK15" && true || "x" == "x""#), [false, false]),
            (expression(r#"disk.transport == "sata""#), [false, false]),
            (expression(r#"disk.serial == "DISK1*""#), [false, false]),
            ("machine: {install: {disk: /dev/sda}}".to_owned(), [false, true]),
            ("machine: {install: {disk: /dev/sdb}}".to_owned(), [false, false]),
            ("machine: {install: {disk: /dev/sdb, diskSelector: {serial: DISK15}}}".to_owned(), [true, true]),
        ] {
            let disks = json!([
                {"path": "/dev/sda", "serial": "DISK15", "transport": "sata"},
                {"path": "/dev/sdb", "serial": "DISK16", "transport": "nvme"},
            ]);
            let passes = [json!({}), json!({"hardware": {"disks": disks}})].map(|status| {
                let spec = json!({"approval": "Approved", "identity": {"uuid": "a"}, "install": {"diskSelector": {"serial": "DISK15"}}});
                let machine = serde_json::from_value(json!({"metadata": {}, "spec": spec, "status": status})).expect("a machine");
                selects_confirmed_disk(&machine, &Config::parse(&patch).expect("a configuration"))
            });
            assert_eq!(passes, want, "{patch}");
        }
    }
}
