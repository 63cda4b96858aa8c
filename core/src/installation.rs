//! What the first configuration of a machine needs from its hardware: an installer image, and a selector that finds its link.
//!
//! Neither changes a configured machine [same-input-same-bytes]. It keeps the installer image in its configuration, and only its spec
//! determines the selector.

use crate::text::listed;
use crate::version::Minor;
use ichor_crds::{BootImage, Hardware, HardwareLink, TalosClusterSpec, TalosMachineSpec};

const FACTORY: &str = "factory.talos.dev";
/// The schematic without extensions and kernel arguments.
const EMPTY_SCHEMATIC: &str = "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba";
/// The first version whose installers are built for each platform.
const BY_PLATFORM: Minor = Minor::new(1, 10);
/// The first version that may install nothing without an installer image.
const WITHOUT_DEFAULT: Minor = Minor::new(1, 14);

/// Returns the installer of the image that a machine has booted [install-what-was-booted]; `None` if it needs none. `booted` is its version of
/// Talos, which v1.9 does not report. The error says why the installer cannot be derived.
pub fn installer(
    hardware: &Hardware,
    booted: &str,
    cluster: &TalosClusterSpec,
) -> Result<Option<String>, String> {
    let is_installed = hardware.disks.iter().any(|disk| disk.system == Some(true));
    let Some(image) = hardware.boot_image.as_ref().filter(|_| !is_installed) else {
        return Ok(None);
    };
    if image.platform.as_deref() == Some("container") {
        return Ok(None);
    }
    let version = Minor::of(booted).map_or(cluster.talos_version.as_str(), |_| booted);
    let has_default = Minor::of(version).is_some_and(|it| it < WITHOUT_DEFAULT);
    let is_stock =
        image.schematic.is_none() && image.secure_boot != Some(true) && image.extensions.is_empty();
    if has_default && is_stock {
        return Ok(None);
    }
    same_image(image, version).map(Some)
}

/// Returns the installer of this version with the schematic, the platform and the Secure Boot variant of an image.
pub fn same_image(image: &BootImage, version: &str) -> Result<String, String> {
    let is_older = |than| Minor::of(version).is_some_and(|it| it < than);
    let schematic = match &image.schematic {
        Some(schematic) => schematic.as_str(),
        None if image.secure_boot == Some(true) => {
            return Err("it uses Secure Boot, but its image is not from an Image Factory, so its signing keys are not known".to_owned());
        }
        None if !image.extensions.is_empty() => {
            return Err(format!(
                "its image is not from an Image Factory, and a default installer would drop its extensions ({})",
                listed(&image.extensions)
            ));
        }
        None => EMPTY_SCHEMATIC,
    };
    let factory = image.factory.as_deref().unwrap_or(FACTORY);
    let name = name(image, is_older(BY_PLATFORM))?;
    let parts = [factory, &name, schematic, version];
    if !parts.into_iter().all(is_part_of_image) {
        return Err("what it reports about its image is not a valid name".to_owned());
    }
    Ok(format!("{factory}/{name}/{schematic}:{version}"))
}

/// Returns the schematic in the name of an installer from an Image Factory.
pub fn schematic(installer: &str) -> Option<&str> {
    let (_, last) = installer.rsplit_once('/')?;
    let id = last.split([':', '@']).next()?;
    (id.len() == EMPTY_SCHEMATIC.len() && id.bytes().all(|it| it.is_ascii_hexdigit())).then_some(id)
}

/// Returns the schematic that a machine runs. An image of Talos itself counts as the empty one.
pub fn running_schematic(image: &BootImage) -> Option<&str> {
    let stock = image.extensions.is_empty().then_some(EMPTY_SCHEMATIC);
    image.schematic.as_deref().or(stock)
}

/// `metal-installer-secureboot`
fn name(image: &BootImage, is_generic: bool) -> Result<String, &'static str> {
    let suffix = match image.secure_boot {
        Some(true) => "-secureboot",
        Some(false) => "",
        None => return Err("it does not report whether it uses Secure Boot"),
    };
    match &image.platform {
        _ if is_generic => Ok(format!("installer{suffix}")),
        Some(platform) => Ok(format!("{}-installer{suffix}", platform.to_lowercase())),
        None => Err("it does not report its platform"),
    }
}

fn is_part_of_image(text: &str) -> bool {
    let is_valid = |it: char| it.is_ascii_alphanumeric() || ".-_:[]".contains(it);
    text.chars().all(is_valid)
}

/// Returns the link of `spec.network` if it has no permanent MAC address. Talos then finds it only with `currentMAC`.
pub fn link_with_current_mac<'a>(
    machine: &TalosMachineSpec,
    hardware: &'a Hardware,
) -> Option<&'a HardwareLink> {
    let interface = &machine.network.as_ref()?.interface;
    let ((Some(mac), _) | (None, [mac])) = (interface, machine.identity.macs.as_slice()) else {
        return None;
    };
    let mut links = hardware.links.iter();
    links.find(|link| link.current_mac == Some(true) && link.mac.eq_ignore_ascii_case(mac))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns the installer of a machine without Secure Boot on metal, after these changes of its image.
    fn chosen(changes: &Value, booted: &str, is_installed: bool) -> Result<Option<String>, String> {
        let mut image = json!({"platform": "metal", "secureBoot": false});
        for (key, value) in changes.as_object().into_iter().flatten() {
            image[key] = value.clone();
        }
        let disks = json!([{"path": "/dev/sda", "system": is_installed}]);
        let hardware = json!({"bootImage": image, "disks": disks});
        let cluster = json!({
            "endpoint": "https://10.5.0.1:6443", "talosVersion": "v1.9.6", "kubernetesVersion": "v1.32.1",
            "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle", "bootstrap": true,
        });
        let hardware = serde_json::from_value(hardware).expect("hardware");
        let cluster = serde_json::from_value(cluster).expect("a spec");
        installer(&hardware, booted, &cluster)
    }

    /// [install-what-was-booted]
    #[test]
    fn the_installer_is_that_of_the_booted_image() {
        let stock = format!("factory.talos.dev/metal-installer/{EMPTY_SCHEMATIC}:v1.14.0");
        for (image, booted, want) in [
            (json!({}), "v1.14.0", Some(stock.as_str())),
            // Talos has a default.
            (json!({}), "v1.13.9", None),
            (json!({"platform": "container"}), "v1.14.0", None),
            (
                json!({"schematic": "a1", "extensions": ["iscsi-tools"]}),
                "v1.13.9",
                Some("factory.talos.dev/metal-installer/a1:v1.13.9"),
            ),
            (
                json!({"schematic": "a1", "secureBoot": true, "platform": "equinixMetal", "factory": "f.example:8443"}),
                "v1.14.0-rc.1",
                Some("f.example:8443/equinixmetal-installer-secureboot/a1:v1.14.0-rc.1"),
            ),
            (
                json!({"schematic": "a1", "secureBoot": true}),
                "",
                Some("factory.talos.dev/installer-secureboot/a1:v1.9.6"),
            ),
        ] {
            let want = Ok(want.map(str::to_owned));
            assert_eq!(chosen(&image, booted, false), want, "{image} {booted}");
            assert_eq!(chosen(&image, booted, true), Ok(None), "{image} {booted}");
        }
    }

    #[test]
    fn an_installer_is_not_guessed() {
        for (image, want) in [
            (json!({"secureBoot": true}), "signing keys"),
            (json!({"extensions": ["zfs"]}), "its extensions (zfs)"),
            (json!({"secureBoot": null}), "whether it uses Secure Boot"),
            (json!({"platform": null}), "its platform"),
            (json!({"schematic": "a1/../b"}), "not a valid name"),
        ] {
            let why = chosen(&image, "v1.14.0", false).expect_err(want);
            assert!(why.contains(want), "{why}");
            assert_eq!(chosen(&image, "v1.14.0", true), Ok(None), "{image}");
        }
    }

    #[test]
    fn only_the_configured_link_needs_a_permanent_mac() {
        let (first, second) = ("02:00:00:00:00:0a", "02:00:00:00:00:0b");
        let links = json!([{"name": "eth0", "mac": first, "currentMAC": true}, {"name": "eth1", "mac": second}]);
        let hardware = serde_json::from_value(json!({"links": links})).expect("hardware");
        for (macs, network, want) in [
            (vec![first], json!(null), false),
            (vec![first], json!({}), true),
            (vec![first, second], json!({}), false),
            (vec![], json!({"interface": first.to_uppercase()}), true),
            (vec![first, second], json!({"interface": second}), false),
        ] {
            let spec = json!({"approval": "Approved", "identity": {"uuid": "a", "macs": macs}, "network": network});
            let spec = serde_json::from_value(spec).expect("a spec");
            let found = link_with_current_mac(&spec, &hardware);
            assert_eq!(found.is_some(), want, "{macs:?} {network}");
        }
    }
}
