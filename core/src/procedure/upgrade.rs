//! The goal of an upgrade of Talos.

use crate::configuration::InstallSettings;
use crate::installation::{running_schematic, same_image, schematic};
use crate::version::Minor;
use ichor_crds::BootImage;

/// What a machine must run after its upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The version of Talos.
    pub version: String,
    /// The installer from the request or the specs; `None` to keep the image that the machine runs.
    pub image: Option<String>,
}

impl Upgrade {
    /// Returns the installer for a machine that runs this image. The error says why there is none.
    pub fn installer(&self, runs: &BootImage) -> Result<String, String> {
        if let Some(image) = &self.image
            && runs.secure_boot == Some(true)
            && schematic(image).is_some()
            && !image.contains("-secureboot/")
        {
            return Err(format!(
                "the machine uses Secure Boot, and would not boot {image}. Use the image whose name ends with installer-secureboot"
            ));
        }
        let same = || same_image(runs, &self.version);
        let installer = self.image.clone().map_or_else(same, Ok);
        installer.map_err(|why| format!("Ichor cannot choose an installer, because {why}. Set spec.install.image of the TalosMachine"))
    }

    /// Says why a machine cannot be upgraded as it is now. It may have changed since the request was admitted.
    pub(super) fn check(
        &self,
        runs: &str,
        image: &BootImage,
        settings: &InstallSettings,
    ) -> Result<(), String> {
        let version = &self.version;
        if let Some((own, target)) = Minor::of(runs).zip(Minor::of(version))
            && (target < own || own.skips_minor(target))
        {
            return Err(format!(
                "the machine runs {runs}, so {version} is an older minor release or skips one. Delete the operation"
            ));
        }
        let is_own = |it: &&String| schematic(it).is_none() && !it.contains("siderolabs/installer");
        match settings.image.as_ref().filter(is_own) {
            Some(own) if self.image.is_none() && image.schematic.is_none() => Err(format!(
                "the machine was installed from {own}, which an image of the Image Factory would replace. Set spec.install.image of the TalosMachine"
            )),
            _ => Ok(()),
        }
    }

    /// Returns the schematic that the machine gets instead of its own.
    pub(super) fn other_schematic(&self, runs: &BootImage) -> Option<&str> {
        let wanted = self.image.as_deref().and_then(schematic);
        wanted.filter(|wanted| Some(*wanted) != running_schematic(runs))
    }

    /// Whether the machine may get other extensions: it gets another schematic, or it has extensions and gets an image without a schematic.
    pub fn changes_image(&self, runs: &BootImage) -> bool {
        let is_plain = self
            .image
            .as_deref()
            .is_some_and(|it| schematic(it).is_none());
        self.other_schematic(runs).is_some() || (is_plain && !runs.extensions.is_empty())
    }

    /// Whether a machine runs the version and the schematic.
    pub fn is_reached(&self, version: &str, runs: &BootImage) -> bool {
        version == self.version && self.other_schematic(runs).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_machineconfig::Config;
    use serde_json::json;

    #[test]
    fn a_machine_is_not_upgraded_to_what_it_cannot_run() {
        let factory = format!("f.example/metal-installer/{}:v1.13.9", "ab".repeat(32));
        let signed = factory.replace("installer", "installer-secureboot");
        let (factory, signed, custom) = (
            Some(factory.as_str()),
            Some(signed.as_str()),
            "r.example/own:v1",
        );
        for (runs, secure_boot, configured, image, want) in [
            (
                "v1.12.0",
                false,
                "ghcr.io/siderolabs/installer:v1.12.0",
                None,
                "",
            ),
            ("v1.13.11", false, "", factory, ""),
            ("v1.14.0", false, "", factory, "older minor release"),
            ("v1.11.5", false, "", factory, "skips one"),
            ("v1.12.0", true, "", factory, "Secure Boot"),
            ("v1.12.0", true, "", signed, ""),
            (
                "v1.12.0",
                false,
                custom,
                None,
                "installed from r.example/own:v1",
            ),
            ("v1.12.0", false, custom, factory, ""),
        ] {
            let (version, image) = ("v1.13.9".to_owned(), image.map(str::to_owned));
            let (upgrade, mut settings) = (Upgrade { version, image }, InstallSettings::default());
            let booted =
                serde_json::from_value(json!({"platform": "metal", "secureBoot": secure_boot}))
                    .expect("an image");
            settings.image = Some(configured.to_owned()).filter(|it| !it.is_empty());
            let why = upgrade
                .installer(&booted)
                .and(upgrade.check(runs, &booted, &settings))
                .err()
                .unwrap_or_default();
            assert!(
                why.contains(want) && why.is_empty() == want.is_empty(),
                "{runs} {configured}: {why}"
            );
        }
    }

    #[test]
    fn kernel_arguments_count_unless_the_image_brings_its_own() {
        for (install, want) in [
            ("{}", false),
            ("{extraKernelArgs: []}", false),
            ("{extraKernelArgs: [quiet]}", true),
            ("{extraKernelArgs: [quiet], grubUseUKICmdline: true}", false),
        ] {
            let config = Config::parse(&format!(
                "version: v1alpha1\nmachine: {{install: {install}}}\n"
            ))
            .expect("a configuration");
            assert_eq!(
                InstallSettings::of(&config).has_kernel_args,
                want,
                "{install}"
            );
        }
    }
}
