//! The goal of an upgrade of Talos.

use crate::installation::{running_schematic, same_image, schematic};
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
        let same = || same_image(runs, &self.version);
        let installer = self.image.clone().map_or_else(same, Ok);
        installer.map_err(|why| format!("Ichor cannot choose an installer, because {why}. Set spec.install.image of the TalosMachine"))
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
