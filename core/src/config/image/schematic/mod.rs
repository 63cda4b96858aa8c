//! A schematic in the format of the Image Factory: the extensions, kernel arguments and overlay of an image.

mod canonical;

use ichor_machineconfig::Typos;
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// ID of the schematic without extensions and kernel arguments.
pub const EMPTY_SCHEMATIC: &str =
    "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba";

/// Words in the name of a kernel argument whose value may be secret.
const SECRET_WORDS: [&str; 6] = ["token", "secret", "passw", "key=", "credential", "auth="];
/// Kernel arguments that carry a configuration or META values, or lead to one.
const SECRET_ARGUMENTS: [&str; 3] = ["talos.config", "talos.environment", "siderolink.api"];

/// Earlier names of extensions in `siderolabs/`, with the names under which an Image Factory also looks for them.
const RENAMED: [(&str, &str); 11] = [
    ("amdgpu-firmware", "amdgpu"),
    ("gasket", "gasket-driver"),
    ("i915-ucode", "i915"),
    ("nonfree-kmod-nvidia", "nonfree-kmod-nvidia-lts"),
    ("nvidia-container-toolkit", "nvidia-container-toolkit-lts"),
    ("nvidia-fabricmanager", "nvidia-fabric-manager-lts"),
    (
        "nvidia-open-gpu-kernel-modules",
        "nvidia-open-gpu-kernel-modules-lts",
    ),
    ("talos-vmtoolsd", "vmtoolsd-guest-agent"),
    ("usb-modem", "usb-modem-drivers"),
    ("v4l-uvc", "v4l-uvc-drivers"),
    ("xe-guest-utilities", "xen-guest-agent"),
];

/// A schematic without secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Schematic {
    owner: Option<String>,
    overlay: Option<Overlay>,
    customization: Option<Customization>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Overlay {
    image: String,
    name: String,
    options: Option<BTreeMap<String, Value>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Customization {
    embedded_machine_configuration: Option<String>,
    extra_kernel_args: Option<Vec<String>>,
    meta: Option<Vec<Value>>,
    system_extensions: Option<Extensions>,
    bootloader: Option<String>,
    secureboot: Option<SecureBoot>,
    disk_image: Option<DiskImage>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Extensions {
    official_extensions: Option<Vec<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct SecureBoot {
    enroll_keys: Option<String>,
    include_well_known_certificates: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct DiskImage {
    sector_size: u32,
}

impl Schematic {
    /// Reads YAML or JSON. The error completes "the schematic …", and repeats no value of the text [never-show-secrets].
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        let options = serde_saphyr::options! { strict_booleans: true };
        let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options)
            .map_err(|error| match error.location() {
                Some(at) => format!("is not valid YAML at line {}", at.line()),
                None => "is not valid YAML".to_owned(),
            })?;
        let mut documents = documents.into_iter().filter(|it| !it.is_null());
        let (Some(document), None) = (documents.next(), documents.next()) else {
            return Err("must be one document of YAML, such as \"customization: {}\"".to_owned());
        };
        if let Some(field) = blank_field(&document) {
            return Err(format!(
                "has nothing below {field}, so machines would lose what they have; fill it in, or remove it if you mean that"
            ));
        }
        let schematic = Self::deserialize(document).map_err(|error| match error.to_string() {
            // After a typo, the name of an unknown field may be a part of a value.
            _ if let Some(typo) = Typos::of(text).first() => format!("has a typo: {typo}"),
            text if text.starts_with("unknown field") => {
                format!("has an {}", crate::common::text::shorten(&text, 256))
            }
            _ => "has a value of the wrong type; compare it with the example in docs/guides/add-extension.md".to_owned(),
        })?;
        let is_name = |name: &String| {
            name.chars()
                .all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it))
        };
        if let Some(index) = schematic.extensions().iter().position(|it| !is_name(it)) {
            return Err(format!(
                "has no plain name such as siderolabs/iscsi-tools in item {} of officialExtensions; check its indentation, and remove commas, spaces and versions",
                index + 1
            ));
        }
        match schematic.secret_part() {
            Some(part) => Err(format!(
                "has {part}, which may be secret. Register it with the Image Factory yourself, and name its installer image instead"
            )),
            None => Ok(schematic),
        }
    }

    /// Returns the ID that an Image Factory gives it: the SHA-256 of its canonical text.
    pub fn id(&self) -> String {
        format!("{:x}", Sha256::digest(self.text()))
    }

    /// Returns the text as the Image Factory writes it.
    pub fn text(&self) -> String {
        canonical::text(self)
    }

    /// Returns the names of its extensions, such as `siderolabs/iscsi-tools`.
    pub fn extensions(&self) -> &[String] {
        let all = self.customization.as_ref();
        let all = all.and_then(|it| {
            it.system_extensions
                .as_ref()?
                .official_extensions
                .as_deref()
        });
        all.unwrap_or_default()
    }

    /// Replaces its extensions. Their order is a part of the ID, so those that it has keep their places.
    #[must_use]
    pub fn with_extensions(mut self, names: &[String]) -> Self {
        let mut all = self.extensions().to_vec();
        all.retain(|name| names.contains(name));
        for name in names {
            if !all.contains(name) {
                all.push(name.clone());
            }
        }
        self.customization.get_or_insert_default().system_extensions = Some(Extensions {
            official_extensions: Some(all),
        });
        self
    }

    /// Returns the name of its overlay, such as `rpi_generic`.
    pub fn overlay(&self) -> Option<&str> {
        let name = self.overlay.as_ref().map(|it| it.name.as_str());
        name.filter(|it| !it.is_empty())
    }

    /// Returns its kernel arguments.
    pub fn kernel_arguments(&self) -> &[String] {
        let all = self.customization.as_ref();
        let all = all.and_then(|it| it.extra_kernel_args.as_deref());
        all.unwrap_or_default()
    }

    /// Returns the words that it adds to the command line. An argument that begins with `-` removes another one.
    pub fn added_arguments(&self) -> Vec<String> {
        let added = self.kernel_arguments().iter();
        let words = added.flat_map(|argument| argument.split_whitespace());
        words
            .filter(|word| !word.starts_with('-'))
            .map(str::to_owned)
            .collect()
    }

    /// Returns its extensions, kernel arguments and options that `new` lacks. Another value is no loss.
    pub fn dropped_by(&self, new: &Self) -> Vec<String> {
        let name = |part: &str| part.split('=').next().unwrap_or(part).to_owned();
        let mut kept: Vec<_> = new.parts().iter().map(|part| name(part)).collect();
        kept.extend(self.overlay().map(|own| format!("overlay {own}")));
        let mut own = self.parts();
        own.retain(|part| !kept.contains(&name(part)));
        own
    }

    /// Names everything that a machine gets from it.
    pub fn parts(&self) -> Vec<String> {
        let extensions = self.extensions().iter();
        let mut parts: Vec<String> = extensions
            .map(|it| it.trim_start_matches("siderolabs/").to_owned())
            .collect();
        parts.extend(self.overlay().map(|it| format!("overlay {it}")));
        let options = self
            .overlay
            .iter()
            .flat_map(|it| it.options.iter().flatten());
        parts.extend(options.map(|(name, value)| format!("overlay option {name}={value}")));
        let arguments = self.kernel_arguments().iter();
        parts.extend(arguments.map(|it| format!("kernel argument {it}")));
        parts
    }

    /// Names its extensions and its overlay that are not among those of a factory.
    pub fn missing(&self, extensions: &[String], overlays: &[String]) -> Vec<String> {
        let is_renamed = |name: &String| {
            RENAMED.iter().any(|(old, new)| {
                *name == format!("siderolabs/{old}")
                    && extensions.contains(&format!("siderolabs/{new}"))
            })
        };
        let mut missing = self.extensions().to_vec();
        missing.retain(|it| !extensions.contains(it) && !is_renamed(it));
        let overlay = self
            .overlay()
            .filter(|own| overlays.iter().all(|it| it != own));
        missing.extend(overlay.map(|it| format!("overlay {it}")));
        missing
    }

    /// Returns the parts that `other` lacks.
    pub(super) fn beyond(&self, other: &Self) -> Vec<String> {
        let (mut own, others) = (self.parts(), other.parts());
        own.retain(|it| !others.contains(it));
        own
    }

    fn secret_part(&self) -> Option<&'static str> {
        let customization = self.customization.as_ref()?;
        let embedded = customization.embedded_machine_configuration.as_ref();
        if embedded.is_some_and(|it| !it.is_empty()) {
            return Some("an embedded configuration");
        }
        if customization.meta.as_ref().is_some_and(|it| !it.is_empty()) {
            return Some("META values");
        }
        let mut arguments = self.kernel_arguments().iter();
        arguments
            .any(|it| may_be_secret(it))
            .then_some("a kernel argument with credentials or a configuration")
    }
}

/// Returns a field whose content is missing, as YAML has it if the items are commented out [refuse-likely-typos]. `customization:` alone is
/// how the Image Factory documents the empty schematic.
fn blank_field(document: &Value) -> Option<&'static str> {
    let paths = [
        "/overlay",
        "/customization/extraKernelArgs",
        "/customization/systemExtensions",
        "/customization/systemExtensions/officialExtensions",
    ];
    let blank = paths
        .into_iter()
        .find(|path| document.pointer(path).is_some_and(Value::is_null))?;
    blank.rsplit('/').next()
}

fn may_be_secret(argument: &str) -> bool {
    let argument = argument.to_lowercase();
    let Some((name, value)) = argument.split_once('=') else {
        return false;
    };
    let has_user = value.contains("://") && value.contains('@');
    has_user
        || SECRET_ARGUMENTS.iter().any(|it| name.starts_with(it))
        || SECRET_WORDS.iter().any(|it| argument.contains(it))
}
