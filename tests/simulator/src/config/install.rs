//! The disk to install Talos on: a path or selector in `.machine.install`, or a CEL expression in `UnattendedInstallConfig`.

use regex::Regex;
use serde_json::Value;

use crate::spec::DiskSpec;

/// How a configuration installs Talos.
#[derive(Clone, Debug)]
pub enum Install {
    /// `.machine.install`: if there is no such disk, the installation fails.
    Path(String),
    /// `.machine.install.diskSelector`, as an expression. It fails in the same way.
    Selector(String),
    /// `UnattendedInstallConfig`: if no disk matches, the machine waits for one.
    Expression {
        /// `provisioning.diskSelector.match`
        text: String,
        /// Whether it names an installer image. If not, Talos derives one from the schematic of the image that it has booted.
        has_image: bool,
        /// Whether the machine reboots after the installation.
        reboots: bool,
    },
}

impl Install {
    /// Extracts the installation from `.machine.install` and from the document.
    pub(super) fn read(section: &Value, document: &Value) -> Option<Self> {
        if let Some(fields) = section["diskSelector"].as_object() {
            // Only the fields that are patterns are simulated.
            let conditions = fields.iter().map(|(field, pattern)| {
                format!(
                    "glob({pattern}, disk.{})",
                    field.replace("busPath", "bus_path")
                )
            });
            return Some(Self::Selector(conditions.collect::<Vec<_>>().join(" && ")));
        }
        if let Some(disk) = section["disk"].as_str() {
            return Some(Self::Path(disk.to_owned()));
        }
        let text = document["provisioning"]["diskSelector"]["match"].as_str()?;
        let image = document["installer"]["image"].as_str();
        let has_image = image.is_some_and(|image| !image.is_empty());
        let reboots = document["reboot"].as_bool();
        Some(Self::Expression {
            text: text.to_owned(),
            has_image,
            reboots: reboots.unwrap_or(has_image),
        })
    }

    /// Returns the name of the first disk that matches and can be written.
    pub fn disk(&self, disks: &[DiskSpec]) -> Option<String> {
        let fits = |disk: &&DiskSpec| match self {
            Self::Path(path) => is_path(disk, path),
            Self::Selector(text) | Self::Expression { text, .. } => matches(text, disk),
        };
        let mut writable = disks.iter().filter(|disk| !disk.readonly);
        writable.find(fits).map(|disk| disk.name.clone())
    }
}

fn is_path(disk: &DiskSpec, path: &str) -> bool {
    path == format!("/dev/{}", disk.name) || disk.links().iter().any(|link| link == path)
}

/// Returns whether a disk matches an expression. Only simple conditions that are joined by `&&` are simulated; no disk matches another one.
pub(super) fn matches(expression: &str, disk: &DiskSpec) -> bool {
    let mut conditions = expression.split(" && ");
    conditions.all(|condition| holds(condition.trim(), disk) == Some(true))
}

fn holds(condition: &str, disk: &DiskSpec) -> Option<bool> {
    if let Some(other) = condition.strip_prefix('!') {
        return holds(other, disk).map(|holds| !holds);
    }
    if let Some(arguments) = condition.strip_prefix("glob(") {
        let (pattern, field) = arguments.strip_suffix(')')?.rsplit_once(", ")?;
        let pattern = regex::escape(&literal(pattern)?).replace(r"\*", ".*");
        let pattern = Regex::new(&format!("(?s)^{pattern}$")).ok()?;
        return Some(pattern.is_match(&text(disk, field)?));
    }
    if let Some(link) = condition.strip_suffix(" in disk.symlinks") {
        return Some(disk.links().contains(&literal(link)?));
    }
    let words: Vec<&str> = condition.splitn(3, ' ').collect();
    match words[..] {
        ["disk.readonly"] => Some(disk.readonly),
        ["disk.rotational"] => Some(disk.rotational),
        ["disk.cdrom"] => Some(false),
        ["system_disk"] => Some(disk.system),
        ["disk.size", operator, bytes] => {
            let bytes: u64 = bytes.trim_end_matches('u').parse().ok()?;
            compare(operator, disk.size.cmp(&bytes))
        }
        [field, operator, value] => compare(operator, text(disk, field)?.cmp(&literal(value)?)),
        _ => None,
    }
}

fn compare(operator: &str, order: std::cmp::Ordering) -> Option<bool> {
    match operator {
        "==" => Some(order.is_eq()),
        "!=" => Some(order.is_ne()),
        ">" => Some(order.is_gt()),
        ">=" => Some(order.is_ge()),
        "<" => Some(order.is_lt()),
        "<=" => Some(order.is_le()),
        _ => None,
    }
}

fn text(disk: &DiskSpec, field: &str) -> Option<String> {
    match field {
        "disk.dev_path" => Some(format!("/dev/{}", disk.name)),
        "disk.model" => Some(disk.model.clone()),
        "disk.serial" => Some(disk.serial.clone()),
        "disk.bus_path" => Some(disk.bus_path.clone()),
        "disk.transport" => Some(disk.transport().to_owned()),
        "disk.wwid" => Some(disk.wwid.clone()),
        "disk.uuid" | "disk.modalias" => Some(String::new()),
        _ => None,
    }
}

fn literal(text: &str) -> Option<String> {
    serde_json::from_str(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn disk(name: &str, serial: &str, readonly: bool) -> DiskSpec {
        DiskSpec {
            name: name.to_owned(),
            size: 100,
            model: "QEMU HARDDISK".to_owned(),
            serial: serial.to_owned(),
            readonly,
            ..DiskSpec::default()
        }
    }

    #[test]
    fn the_disk_of_an_installation_is_found() {
        let disks = [disk("sda", "A", true), disk("sdb", "B", false)];
        for (text, want) in [
            (r#"disk.dev_path == "/dev/sdb""#, Some("sdb")),
            (r#"disk.dev_path == "/dev/sda""#, None),
            (
                r#""/dev/disk/by-id/virtio-B" in disk.symlinks"#,
                Some("sdb"),
            ),
            (r#""/dev/disk/by-id/virtio-C" in disk.symlinks"#, None),
            (
                r#"disk.size >= 100u && glob("QEMU*", disk.model) && disk.transport != "" && !disk.cdrom"#,
                Some("sdb"),
            ),
            ("disk.size > 100u", None),
            (r#"glob("QEMU", disk.model)"#, None),
            ("disk.size > 1u * GB", None),
        ] {
            let document = json!({"provisioning": {"diskSelector": {"match": text}}});
            let install = Install::read(&Value::Null, &document).expect("an installation");
            assert_eq!(install.disk(&disks).as_deref(), want, "{text}");
        }
        for (path, want) in [
            ("/dev/sdb", Some("sdb")),
            ("/dev/disk/by-id/virtio-B", Some("sdb")),
            ("/dev/sdc", None),
        ] {
            let install = Install::read(&json!({"disk": path}), &Value::Null);
            let found = install.expect("an installation").disk(&disks);
            assert_eq!(found.as_deref(), want, "{path}");
        }
    }

    #[test]
    fn a_machine_reboots_after_the_installation_of_an_image() {
        for (image, reboot, want) in [
            (json!(null), json!(null), false),
            (
                json!("ghcr.io/siderolabs/installer:v1.14.0"),
                json!(null),
                true,
            ),
            (json!(null), json!(true), true),
            (
                json!("ghcr.io/siderolabs/installer:v1.14.0"),
                json!(false),
                false,
            ),
        ] {
            let document = json!({
                "installer": {"image": image}, "reboot": reboot,
                "provisioning": {"diskSelector": {"match": "!disk.cdrom"}},
            });
            match Install::read(&Value::Null, &document) {
                Some(Install::Expression { reboots, .. }) => {
                    assert_eq!(reboots, want, "{document}");
                }
                other => panic!("{document}: {other:?}"),
            }
        }
    }
}
