//! Parses and builds the names of installer images. A name shows who built the image, and often its
//! schematic, platform and Secure Boot variant.

use super::schematic::EMPTY_SCHEMATIC;
use crate::common::text::listed;
use crate::common::version::Feature;
use crate::common::version::Minor;
use ichor_crds::BootImage;

/// Host of the Image Factory of Sidero Labs.
pub const PUBLIC_FACTORY: &str = "factory.talos.dev";
/// The platform of an installer whose name has no platform.
pub(super) const METAL: &str = "metal";

/// The name of an installer image, in its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Installer<'a> {
    /// The whole name.
    pub name: &'a str,
    /// The name without tag and digest.
    pub repository: &'a str,
    /// The tag, such as `v1.14.3` or `v1.14.3-nvidia`.
    pub tag: Option<&'a str>,
}

/// Who has built an installer, according to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin<'a> {
    /// `siderolabs/installer`, in any registry: for metal, without extensions, and unsigned.
    Stock,
    /// An Image Factory.
    Factory {
        /// Host of the factory, or host and path of a mirror.
        registry: &'a str,
        /// The platform; `None` for the older name `installer`.
        platform: Option<&'a str>,
        /// Whether the installer is the variant for Secure Boot.
        is_signed: bool,
        /// ID of the schematic.
        schematic: &'a str,
    },
    /// Any other builder. The content of the image is unknown.
    Private,
}

impl<'a> Installer<'a> {
    /// Splits the name of an image. A colon before the last slash belongs to the port of the
    /// registry.
    pub fn parse(name: &'a str) -> Self {
        let tagged = name.split('@').next().unwrap_or(name);
        let (repository, tag) = match tagged.rsplit_once(':') {
            Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
            _ => (tagged, None),
        };
        Self {
            name,
            repository,
            tag,
        }
    }

    /// Reads the origin from the repository.
    pub fn origin(&self) -> Origin<'a> {
        if self.repository.ends_with("siderolabs/installer") {
            return Origin::Stock;
        }
        self.factory_origin().unwrap_or(Origin::Private)
    }

    /// Parses a repository of the form `REGISTRY/[PLATFORM-]installer[-secureboot]/SCHEMATIC_ID`.
    fn factory_origin(&self) -> Option<Origin<'a>> {
        let (rest, schematic) = self.repository.rsplit_once('/')?;
        let (registry, kind) = rest.rsplit_once('/')?;
        let unsigned = kind.strip_suffix("-secureboot");
        let is_id = schematic.len() == EMPTY_SCHEMATIC.len()
            && schematic.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id.then(|| Origin::Factory {
            registry,
            platform: unsigned.unwrap_or(kind).strip_suffix("-installer"),
            is_signed: unsigned.is_some(),
            schematic,
        })
    }

    /// Returns the ID of the installer's schematic, or `None` for a private image. The stock
    /// installer counts as having the empty schematic.
    pub fn schematic(&self) -> Option<&'a str> {
        match self.origin() {
            Origin::Stock => Some(EMPTY_SCHEMATIC),
            Origin::Factory { schematic, .. } => Some(schematic),
            Origin::Private => None,
        }
    }

    /// Returns the registry of an image from a self-hosted Image Factory or a mirror. Returns
    /// `None` for the public factory and for all other images.
    pub(crate) fn own_registry(&self) -> Option<&'a str> {
        match self.origin() {
            Origin::Factory { registry, .. } if registry != PUBLIC_FACTORY => Some(registry),
            _ => None,
        }
    }

    /// Returns the platform that the installer gives a machine at `version`. Returns `None` for a
    /// private image, and for versions whose installers keep the platform of the machine.
    pub(super) fn platform(&self, version: &str) -> Option<&'a str> {
        match self.origin() {
            _ if fits_any_platform(version) => None,
            Origin::Stock => Some(METAL),
            Origin::Factory { platform, .. } => Some(platform.unwrap_or(METAL)),
            Origin::Private => None,
        }
    }

    /// Whether the installer is known to write an unsigned boot loader, which Secure Boot rejects.
    pub(super) fn is_unsigned(&self) -> bool {
        match self.origin() {
            Origin::Stock => true,
            Origin::Factory { is_signed, .. } => !is_signed,
            Origin::Private => false,
        }
    }

    /// Whether the name is pinned by a digest.
    pub(crate) fn has_digest(&self) -> bool {
        self.name.contains('@')
    }

    /// Whether the name has neither a tag nor a digest, so that a pull would get `latest`.
    pub(super) fn is_untagged(&self) -> bool {
        self.tag.is_none() && !self.has_digest()
    }

    /// Whether the tag is `version`, or a variant of that version such as `v1.14.3-nvidia`.
    pub(super) fn has_version(&self, version: &str) -> bool {
        let rest = self.tag.and_then(|tag| tag.strip_prefix(version));
        rest.is_some_and(|rest| rest.is_empty() || (rest.starts_with('-') && !is_prerelease(rest)))
    }

    /// Returns the name of this installer with the tag changed to `version`. Fails if the name has
    /// another version and is pinned by a digest or a custom tag.
    pub(crate) fn at_version(&self, version: &str) -> Result<String, String> {
        if self.has_version(version) {
            Ok(self.name.to_owned())
        } else if !self.has_digest() && self.tag.is_none_or(is_release) {
            Ok(format!("{}:{version}", self.repository))
        } else {
            Err(format!(
                "the installer image {} is pinned by a digest or by a tag that is no plain version. Change it in the spec, or pass the image of {version} with --image",
                self.name
            ))
        }
    }

    /// Returns the installer that the user has named for an upgrade to `version`, and adds the tag
    /// if it is missing. Unlike [`Self::at_version`], this fails if the tag is another version.
    pub(super) fn for_version(&self, version: &str) -> Result<String, String> {
        match self.tag {
            _ if self.is_untagged() => Ok(format!("{}:{version}", self.name)),
            Some(tag) if Minor::of(tag).is_some() && !self.has_version(version) => Err(format!(
                "the image has the tag {tag}, but the version is {version}; remove the tag"
            )),
            _ => Ok(self.name.to_owned()),
        }
    }
}

/// Whether a tag is a plain version or a pre-release. Any other suffix, as in `v1.13.9-nvidia`,
/// names a variant of the image.
fn is_release(tag: &str) -> bool {
    Minor::of(tag).is_some() && tag.find('-').is_none_or(|at| is_prerelease(&tag[at..]))
}

fn is_prerelease(suffix: &str) -> bool {
    ["-alpha.", "-beta.", "-rc."]
        .iter()
        .any(|prefix| suffix.starts_with(prefix))
}

fn fits_any_platform(version: &str) -> bool {
    Feature::PlatformInstallers.is_missing_in(version)
}

/// Returns the ID of the schematic that a machine runs. An image without a schematic and without
/// extensions counts as having the empty schematic.
pub fn running_schematic(image: &BootImage) -> Option<&str> {
    let stock = image.extensions.is_empty().then_some(EMPTY_SCHEMATIC);
    image.schematic.as_deref().or(stock)
}

/// Returns the installer for `version` with the schematic, the platform and the Secure Boot variant
/// that a machine runs. Without a `registry`, the installer comes from the factory that built the
/// running image.
pub fn installer_like_running(
    running: &BootImage,
    registry: Option<&str>,
    version: &str,
) -> Result<String, String> {
    let schematic = match &running.schematic {
        Some(schematic) => schematic.as_str(),
        None if running.secure_boot == Some(true) => {
            return Err("it uses Secure Boot, but its image is not from an Image Factory, so its signing keys are not known".to_owned());
        }
        None if !running.extensions.is_empty() => {
            return Err(format!(
                "its image is not from an Image Factory, and a default installer would drop its extensions ({})",
                listed(&running.extensions)
            ));
        }
        None => EMPTY_SCHEMATIC,
    };
    let factory = running.factory.as_deref().unwrap_or(PUBLIC_FACTORY);
    if ![factory, schematic].into_iter().all(is_part_of_name) {
        return Err(INVALID_NAME.to_owned());
    }
    with_schematic(running, registry.unwrap_or(factory), schematic, version)
}

/// Returns the installer of a schematic for the platform and the Secure Boot variant of a machine.
pub(super) fn with_schematic(
    running: &BootImage,
    registry: &str,
    schematic: &str,
    version: &str,
) -> Result<String, String> {
    let variant = match running.secure_boot {
        Some(true) => "-secureboot",
        Some(false) => "",
        None => return Err("it does not report whether it uses Secure Boot".to_owned()),
    };
    let platform = match &running.platform {
        _ if fits_any_platform(version) => String::new(),
        Some(platform) => format!("{}-", platform.to_lowercase()),
        None => return Err("it does not report its platform".to_owned()),
    };
    if ![&platform, version].into_iter().all(is_part_of_name) {
        return Err(INVALID_NAME.to_owned());
    }
    Ok(format!(
        "{registry}/{platform}installer{variant}/{schematic}:{version}"
    ))
}

const INVALID_NAME: &str = "what it reports about its image is not a valid name";

/// Whether a text that a machine has reported may be used as one segment of an image name.
fn is_part_of_name(text: &str) -> bool {
    let is_valid =
        |character: char| character.is_ascii_alphanumeric() || ".-_:[]".contains(character);
    text.chars().all(is_valid)
}

/// Returns the same Image Factory installer for the platform of the machine. Returns `None` if the
/// image is not from a factory, is pinned by a digest, or the name cannot be built.
pub(super) fn on_platform(image: &str, running: &BootImage, version: &str) -> Option<String> {
    let installer = Installer::parse(image);
    let Origin::Factory {
        registry,
        is_signed,
        schematic,
        ..
    } = installer.origin()
    else {
        return None;
    };
    if installer.has_digest() {
        return None;
    }
    let variant = BootImage {
        platform: running.platform.clone(),
        secure_boot: Some(is_signed),
        ..BootImage::default()
    };
    with_schematic(&variant, registry, schematic, version).ok()
}

/// Returns the platform that an installer would give a machine, if it differs from the machine's
/// current platform.
pub(super) fn other_platform<'a>(
    image: &'a str,
    running: &BootImage,
    version: &str,
) -> Option<&'a str> {
    let own = running
        .platform
        .as_deref()
        .filter(|platform| *platform != "container")?;
    Installer::parse(image)
        .platform(version)
        .filter(|platform| !platform.eq_ignore_ascii_case(own))
}

/// Refuses an unsigned installer for a machine with Secure Boot. The machine would not boot, and
/// Talos could not fall back either, because the installer replaces the boot loader.
pub(super) fn check_signed(image: &str, running: &BootImage) -> Result<(), String> {
    if running.secure_boot == Some(true) && Installer::parse(image).is_unsigned() {
        return Err(format!(
            "the machine uses Secure Boot, and would not boot {image}. Use an image whose name has installer-secureboot"
        ));
    }
    Ok(())
}
