//! Reads the installer image and the kernel arguments that a configuration sets for the next
//! installation or upgrade.

use crate::common::text::hash;
use crate::common::version::Feature;
use ichor_crds::BootImage;
use serde_json::Value;

/// The settings of the installer image, by the kind of their document.
pub(super) const INSTALL_IMAGE: [(&str, &str); 2] = [
    ("v1alpha1", "/machine/install/image"),
    ("UnattendedInstallConfig", "/installer/image"),
];

/// The settings of a configuration that affect the installer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstallSettings {
    /// The installer image.
    pub image: Option<String>,
    /// Whether the installer adds kernel arguments from the configuration.
    pub has_kernel_args: bool,
    /// Whether the installer gives GRUB the kernel arguments of its image.
    pub has_image_args: bool,
    /// Whether the configuration has no `machine.install`.
    lacks_section: bool,
    /// The hashes of the kernel arguments from the configuration. The arguments may be secret.
    kernel_args: Vec<String>,
}

impl InstallSettings {
    /// Reads the settings from the text of a configuration, which may have fields that Ichor does
    /// not know. Returns `None` if the text is not YAML.
    pub fn of(text: &str) -> Option<Self> {
        let documents: Vec<Value> = serde_saphyr::from_multiple(text).ok()?;
        let of_kind = |kind: &str| {
            documents
                .iter()
                .filter(|document| document.is_object())
                .find(|document| document["kind"].as_str().unwrap_or("v1alpha1") == kind)
        };
        let install = of_kind("v1alpha1").map_or(&Value::Null, |main| &main["machine"]["install"]);
        let grub_uses_image_args = install["grubUseUKICmdline"] == true;
        let image = INSTALL_IMAGE
            .iter()
            .filter_map(|(kind, field)| of_kind(kind)?.pointer(field)?.as_str())
            .find(|image| !image.is_empty());
        let arguments = install["extraKernelArgs"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .flat_map(str::split_whitespace);
        Some(Self {
            kernel_args: arguments.map(hash).collect(),
            image: image.map(str::to_owned),
            lacks_section: install.is_null(),
            has_kernel_args: install["extraKernelArgs"].get(0).is_some() && !grub_uses_image_args,
            has_image_args: grub_uses_image_args || of_kind("UnattendedInstallConfig").is_some(),
        })
    }

    /// Whether the installer adds this argument from the configuration.
    pub fn adds(&self, argument: &str) -> bool {
        self.has_kernel_args && self.kernel_args.contains(&hash(argument))
    }

    /// Whether an upgrade would ignore the kernel arguments of the new image. `version` and
    /// `running` are the Talos version and the image that the machine runs now.
    ///
    /// The installer decides that from the configuration (`cmd/installer/cmd/installer/install.go`).
    pub(crate) fn ignores_image_args(&self, version: &str, running: &BootImage) -> bool {
        let always_uses_image_args = self.lacks_section && Feature::ImageArguments.is_in(version);
        // A unified kernel image (UKI) contains its arguments, so only GRUB can ignore them.
        running.uki != Some(true) && !self.has_image_args && !always_uses_image_args
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grub_gets_the_arguments_of_an_image_only_if_it_is_told_to() {
        let legacy = "machine: {newer: 1, install: {extraKernelArgs: [quiet]}}";
        for (text, version, uki, has_kernel_args, ignores) in [
            ("machine: {install: {}}", "v1.13.9", false, false, true),
            ("machine: {install: {}}", "v1.13.9", true, false, false),
            ("machine: {install: {}}", "v1.14.8", false, false, true),
            ("machine: {}", "v1.13.9", false, false, true),
            ("machine: {}", "v1.14.0", false, false, false),
            (
                "machine: {install: {extraKernelArgs: []}}",
                "v1.13.9",
                false,
                false,
                true,
            ),
            (legacy, "v1.14.0", false, true, true),
            (
                "machine: {install: {extraKernelArgs: [quiet], grubUseUKICmdline: true}}",
                "v1.12.9",
                false,
                false,
                false,
            ),
            (
                "machine: {}\n---\nkind: UnattendedInstallConfig",
                "v1.13.9",
                false,
                false,
                false,
            ),
        ] {
            let settings = InstallSettings::of(text).expect("YAML");
            let running = BootImage {
                uki: Some(uki),
                ..BootImage::default()
            };
            let found = (
                settings.has_kernel_args,
                settings.ignores_image_args(version, &running),
            );
            assert_eq!(
                (settings.adds("quiet"), settings.adds("other")),
                (has_kernel_args, false)
            );
            assert_eq!(found, (has_kernel_args, ignores), "{text} {version}");
        }
        assert_eq!(InstallSettings::of("machine: {"), None);
    }
}
