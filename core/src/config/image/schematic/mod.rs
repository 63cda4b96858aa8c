//! Parses and compares Image Factory schematics. A schematic lists the extensions, kernel arguments
//! and overlay of an image.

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
/// Kernel arguments that contain a machine configuration or META values, or that say where to fetch
/// a configuration.
const SECRET_ARGUMENTS: [&str; 3] = ["talos.config", "talos.environment", "siderolink.api"];

/// Extensions in `siderolabs/` that were renamed, as pairs of old and new name. An Image Factory
/// also looks for an old name under the new name.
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
    /// Parses a schematic from YAML or JSON. The error is worded to follow "the schematic", and
    /// never quotes a value from the text [never-show-secrets].
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        let options = serde_saphyr::options! { strict_booleans: true };
        let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options)
            .map_err(|error| match error.location() {
                Some(at) => format!("is not valid YAML at line {}", at.line()),
                None => "is not valid YAML".to_owned(),
            })?;
        let mut documents = documents.into_iter().filter(|document| !document.is_null());
        let (Some(document), None) = (documents.next(), documents.next()) else {
            return Err("must be one document of YAML, such as \"customization: {}\"".to_owned());
        };
        if let Some(field) = blank_field(&document) {
            return Err(format!(
                "has nothing below {field}, so machines would lose what they have; fill it in, or remove it if you mean that"
            ));
        }
        let schematic = Self::deserialize(document).map_err(|error| match error.to_string() {
            // Report a typo first. A typo can turn part of a value into the name of an unknown
            // field, and the error must not quote a value.
            _ if let Some(typo) = Typos::of(text).first() => format!("has a typo: {typo}"),
            text if text.starts_with("unknown field") => {
                format!("has an {}", crate::common::text::shorten(&text, 256))
            }
            _ => "has a value of the wrong type; compare it with the example in docs/guides/add-extension.md".to_owned(),
        })?;
        let is_name = |name: &String| {
            name.chars()
                .all(|character| character.is_ascii_alphanumeric() || "/._-".contains(character))
        };
        if let Some(index) = schematic
            .extensions()
            .iter()
            .position(|name| !is_name(name))
        {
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

    /// Returns the ID that an Image Factory gives the schematic: the SHA-256 of [`Self::text`].
    pub fn id(&self) -> String {
        hex::encode(Sha256::digest(self.text()))
    }

    /// Returns the text as the Image Factory writes it.
    pub fn text(&self) -> String {
        canonical::text(self)
    }

    /// Returns the names of the extensions, such as `siderolabs/iscsi-tools`.
    pub fn extensions(&self) -> &[String] {
        self.customization
            .as_ref()
            .and_then(|customization| customization.system_extensions.as_ref())
            .and_then(|extensions| extensions.official_extensions.as_deref())
            .unwrap_or_default()
    }

    /// Replaces the extensions with `names`. Their order affects the ID, so extensions that stay
    /// keep their order, and new ones are appended.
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

    /// Returns the name of the overlay, such as `rpi_generic`.
    pub fn overlay(&self) -> Option<&str> {
        self.overlay
            .as_ref()
            .map(|overlay| overlay.name.as_str())
            .filter(|name| !name.is_empty())
    }

    /// Returns `customization.extraKernelArgs`.
    pub fn kernel_arguments(&self) -> &[String] {
        self.customization
            .as_ref()
            .and_then(|customization| customization.extra_kernel_args.as_deref())
            .unwrap_or_default()
    }

    /// Returns the arguments that the schematic adds to the kernel command line. An argument that
    /// begins with `-` removes an argument, so it is left out.
    pub(crate) fn added_arguments(&self) -> Vec<String> {
        self.kernel_arguments()
            .iter()
            .flat_map(|argument| argument.split_whitespace())
            .filter(|word| !word.starts_with('-'))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the extensions, kernel arguments and overlay options of this schematic that `new`
    /// lacks. An argument or option that only gets another value is not dropped. The overlay itself
    /// is never listed.
    pub(crate) fn dropped_by(&self, new: &Self) -> Vec<String> {
        let name = |part: &str| part.split('=').next().unwrap_or(part).to_owned();
        let mut kept: Vec<_> = new.parts().iter().map(|part| name(part)).collect();
        kept.extend(self.overlay().map(|own| format!("overlay {own}")));
        let mut own = self.parts();
        own.retain(|part| !kept.contains(&name(part)));
        own
    }

    /// Describes each extension, overlay, overlay option and kernel argument of the schematic.
    pub fn parts(&self) -> Vec<String> {
        let mut parts: Vec<String> = self
            .extensions()
            .iter()
            .map(|extension| extension.trim_start_matches("siderolabs/").to_owned())
            .collect();
        parts.extend(self.overlay().map(|overlay| format!("overlay {overlay}")));
        let options = self
            .overlay
            .iter()
            .flat_map(|overlay| overlay.options.iter().flatten());
        parts.extend(options.map(|(name, value)| format!("overlay option {name}={value}")));
        let arguments = self.kernel_arguments().iter();
        parts.extend(arguments.map(|argument| format!("kernel argument {argument}")));
        parts
    }

    /// Returns the extensions and the overlay of this schematic that a factory does not offer.
    /// `extensions` and `overlays` are the names that the factory offers.
    pub fn missing(&self, extensions: &[String], overlays: &[String]) -> Vec<String> {
        let is_renamed = |name: &String| {
            RENAMED.iter().any(|(old, new)| {
                *name == format!("siderolabs/{old}")
                    && extensions.contains(&format!("siderolabs/{new}"))
            })
        };
        let mut missing = self.extensions().to_vec();
        missing.retain(|name| !extensions.contains(name) && !is_renamed(name));
        let overlay = self
            .overlay()
            .filter(|own| overlays.iter().all(|offered| offered != own));
        missing.extend(overlay.map(|name| format!("overlay {name}")));
        missing
    }

    /// Returns the [`Self::parts`] of this schematic that `other` lacks.
    pub(super) fn parts_missing_from(&self, other: &Self) -> Vec<String> {
        let mut own = self.parts();
        let others = other.parts();
        own.retain(|part| !others.contains(part));
        own
    }

    /// Describes the first part of the schematic that may contain a secret.
    fn secret_part(&self) -> Option<&'static str> {
        let customization = self.customization.as_ref()?;
        let embedded = customization.embedded_machine_configuration.as_ref();
        if embedded.is_some_and(|config| !config.is_empty()) {
            return Some("an embedded configuration");
        }
        if customization
            .meta
            .as_ref()
            .is_some_and(|meta| !meta.is_empty())
        {
            return Some("META values");
        }
        self.kernel_arguments()
            .iter()
            .any(|argument| may_be_secret(argument))
            .then_some("a kernel argument with credentials or a configuration")
    }
}

/// Returns a field that is present but null, which happens when all its items are commented out
/// [refuse-likely-typos]. A null `customization:` is allowed, because the Image Factory documents
/// the empty schematic in that form.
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
        || SECRET_ARGUMENTS
            .iter()
            .any(|prefix| name.starts_with(prefix))
        || SECRET_WORDS.iter().any(|word| argument.contains(word))
}
