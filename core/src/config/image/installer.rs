//! The names of installer images, and what they say about their content.

use super::schematic::EMPTY_SCHEMATIC;
use crate::common::text::listed;
use crate::common::version::Minor;
use ichor_crds::BootImage;

/// Host of the Image Factory of Sidero Labs.
pub const PUBLIC_FACTORY: &str = "factory.talos.dev";
/// The platform of an installer whose name has none.
pub(super) const METAL: &str = "metal";
/// The first version whose installers are built for one platform. Earlier ones keep the platform of the machine.
const BY_PLATFORM: Minor = Minor::new(1, 10);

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
        /// Whether it is the variant for Secure Boot.
        is_signed: bool,
        /// ID of the schematic.
        schematic: &'a str,
    },
    /// Somebody else. Its content is unknown.
    Private,
}

impl<'a> Installer<'a> {
    /// Splits a name. A colon before the last slash belongs to a port.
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
        self.of_factory().unwrap_or(Origin::Private)
    }

    fn of_factory(&self) -> Option<Origin<'a>> {
        let (rest, schematic) = self.repository.rsplit_once('/')?;
        let (registry, kind) = rest.rsplit_once('/')?;
        let unsigned = kind.strip_suffix("-secureboot");
        let is_id = schematic.len() == EMPTY_SCHEMATIC.len()
            && schematic.bytes().all(|it| it.is_ascii_hexdigit());
        is_id.then(|| Origin::Factory {
            registry,
            platform: unsigned.unwrap_or(kind).strip_suffix("-installer"),
            is_signed: unsigned.is_some(),
            schematic,
        })
    }

    /// Returns the ID of its schematic. The stock installer counts as the empty one.
    pub fn schematic(&self) -> Option<&'a str> {
        match self.origin() {
            Origin::Stock => Some(EMPTY_SCHEMATIC),
            Origin::Factory { schematic, .. } => Some(schematic),
            Origin::Private => None,
        }
    }

    /// Returns the registry of an image from an Image Factory, unless that is the public one.
    pub(crate) fn own_registry(&self) -> Option<&'a str> {
        match self.origin() {
            Origin::Factory { registry, .. } if registry != PUBLIC_FACTORY => Some(registry),
            _ => None,
        }
    }

    /// Returns the platform that it installs at this version, if that is known and may differ from the machine's.
    pub(super) fn platform(&self, version: &str) -> Option<&'a str> {
        match self.origin() {
            _ if is_generic(version) => None,
            Origin::Stock => Some(METAL),
            Origin::Factory { platform, .. } => Some(platform.unwrap_or(METAL)),
            Origin::Private => None,
        }
    }

    /// Whether it is known to replace the boot loader with one that Secure Boot rejects.
    pub(super) fn is_unsigned(&self) -> bool {
        match self.origin() {
            Origin::Stock => true,
            Origin::Factory { is_signed, .. } => !is_signed,
            Origin::Private => false,
        }
    }

    /// Whether a digest determines its content.
    pub(crate) fn has_digest(&self) -> bool {
        self.name.contains('@')
    }

    /// Whether a registry would return `latest` for it.
    pub(super) fn is_untagged(&self) -> bool {
        self.tag.is_none() && !self.has_digest()
    }

    /// Whether its tag is this version, or a variant of it such as `v1.14.3-nvidia`.
    pub(super) fn has_version(&self, version: &str) -> bool {
        let rest = self.tag.and_then(|tag| tag.strip_prefix(version));
        rest.is_some_and(|rest| rest.is_empty() || (rest.starts_with('-') && !is_preview(rest)))
    }

    /// Returns the same image for a version. The error says why its name cannot be derived.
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

    /// Returns the image that a person has named for a version. The error says that its tag is another version.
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

/// Whether a tag is only a version. Another suffix, as in `v1.13.9-nvidia`, names a variant.
fn is_release(tag: &str) -> bool {
    Minor::of(tag).is_some() && tag.find('-').is_none_or(|at| is_preview(&tag[at..]))
}

fn is_preview(suffix: &str) -> bool {
    ["-alpha.", "-beta.", "-rc."]
        .iter()
        .any(|it| suffix.starts_with(it))
}

fn is_generic(version: &str) -> bool {
    Minor::of(version).is_some_and(|it| it < BY_PLATFORM)
}

/// Returns the schematic that a machine runs. An image of Talos itself counts as the empty one.
pub fn running_schematic(image: &BootImage) -> Option<&str> {
    let stock = image.extensions.is_empty().then_some(EMPTY_SCHEMATIC);
    image.schematic.as_deref().or(stock)
}

/// Returns the installer of this version with the schematic, the platform and the Secure Boot variant that a machine runs. Without a
/// `registry`, it comes from the factory that has built the running image.
pub fn same_image(
    runs: &BootImage,
    registry: Option<&str>,
    version: &str,
) -> Result<String, String> {
    let schematic = match &runs.schematic {
        Some(schematic) => schematic.as_str(),
        None if runs.secure_boot == Some(true) => {
            return Err("it uses Secure Boot, but its image is not from an Image Factory, so its signing keys are not known".to_owned());
        }
        None if !runs.extensions.is_empty() => {
            return Err(format!(
                "its image is not from an Image Factory, and a default installer would drop its extensions ({})",
                listed(&runs.extensions)
            ));
        }
        None => EMPTY_SCHEMATIC,
    };
    let factory = runs.factory.as_deref().unwrap_or(PUBLIC_FACTORY);
    if ![factory, schematic].into_iter().all(is_part_of_name) {
        return Err(INVALID.to_owned());
    }
    with_schematic(runs, registry.unwrap_or(factory), schematic, version)
}

/// Returns the installer of a schematic for the platform and the Secure Boot variant of a machine.
pub(super) fn with_schematic(
    runs: &BootImage,
    registry: &str,
    schematic: &str,
    version: &str,
) -> Result<String, String> {
    let variant = match runs.secure_boot {
        Some(true) => "-secureboot",
        Some(false) => "",
        None => return Err("it does not report whether it uses Secure Boot".to_owned()),
    };
    let platform = match &runs.platform {
        _ if is_generic(version) => String::new(),
        Some(platform) => format!("{}-", platform.to_lowercase()),
        None => return Err("it does not report its platform".to_owned()),
    };
    if ![&platform, version].into_iter().all(is_part_of_name) {
        return Err(INVALID.to_owned());
    }
    Ok(format!(
        "{registry}/{platform}installer{variant}/{schematic}:{version}"
    ))
}

const INVALID: &str = "what it reports about its image is not a valid name";

fn is_part_of_name(text: &str) -> bool {
    let is_valid = |it: char| it.is_ascii_alphanumeric() || ".-_:[]".contains(it);
    text.chars().all(is_valid)
}

/// Returns the name of a factory's installer with the platform of a machine instead of its own. Other installers have only one platform.
pub(super) fn on_platform(image: &str, runs: &BootImage, version: &str) -> Option<String> {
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
    let variant = BootImage {
        platform: runs.platform.clone(),
        secure_boot: Some(is_signed),
        ..BootImage::default()
    };
    let image = with_schematic(&variant, registry, schematic, version).ok();
    image.filter(|_| !installer.has_digest())
}

/// Returns the platform that an installer would give a machine instead of its own.
pub(super) fn other_platform<'a>(
    image: &'a str,
    runs: &BootImage,
    version: &str,
) -> Option<&'a str> {
    let own = runs.platform.as_deref().filter(|it| *it != "container")?;
    let platform = Installer::parse(image).platform(version);
    platform.filter(|it| !it.eq_ignore_ascii_case(own))
}

/// Refuses an installer after which a machine with Secure Boot would not start. It replaces the boot loader, so Talos could not fall back.
pub(super) fn check_signed(image: &str, runs: &BootImage) -> Result<(), String> {
    if runs.secure_boot == Some(true) && Installer::parse(image).is_unsigned() {
        return Err(format!(
            "the machine uses Secure Boot, and would not boot {image}. Use an image whose name has installer-secureboot"
        ));
    }
    Ok(())
}
