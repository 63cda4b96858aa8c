//! The two boot slots of a machine, and the Talos that it runs (read in Talos's `bootloader/` and `revert.go`).

use crate::factory::Built;
use crate::spec::NodeSpec;

/// A build of Talos.
#[derive(Clone, Debug)]
pub struct Release {
    /// The version, such as `v1.14.0`.
    pub version: String,
    /// ID of the schematic, if the Image Factory has built it.
    pub schematic: Option<String>,
    /// The platform in its kernel arguments. `None` for an installer that keeps that of the machine.
    pub platform: Option<String>,
    /// What a simulated factory has put into it, and the URL of that factory.
    pub built: Option<(Built, String)>,
}

impl Release {
    /// Returns the minor version and the patch, if this is a version of Talos.
    pub fn numbers(&self) -> Option<(u32, u32)> {
        let core = self.version.strip_prefix("v1.")?.split('-').next()?;
        let (minor, patch) = core.split_once('.')?;
        Some((minor.parse().ok()?, patch.parse().ok()?))
    }

    /// Returns the minor version, such as 14.
    pub fn minor(&self) -> u32 {
        let minor = self.version.split('.').nth(1);
        let minor = minor.and_then(|minor| minor.parse().ok());
        minor.unwrap_or(u32::MAX)
    }
}

/// What a machine runs, and what it boots.
pub struct Slots {
    /// The Talos of the current or last boot.
    pub running: Release,
    /// Whether the next boot of a new installation fails.
    pub fails_next_boot: bool,
    /// The slot that the next boot uses.
    default: Release,
    /// The other slot, until the default one has been booted.
    fallback: Option<Release>,
}

impl Slots {
    pub(super) fn new(spec: &NodeSpec) -> Self {
        let running = Release {
            version: spec.talos_version.clone(),
            schematic: spec.image.schematic.clone(),
            platform: Some(spec.image.platform.clone()),
            built: None,
        };
        Self {
            default: running.clone(),
            running,
            fails_next_boot: false,
            fallback: None,
        }
    }

    /// Writes the slot that is not the default, and makes it the default. So the second installation of a boot replaces the running version.
    pub(super) fn install(&mut self, mut release: Release) {
        release.platform = release.platform.or_else(|| self.running.platform.clone());
        self.fallback = Some(std::mem::replace(&mut self.default, release));
    }

    /// Boots the default slot. Returns false if that fails; the other slot is the default then.
    pub(super) fn boot(&mut self) -> bool {
        if let Some(fallback) = self.fallback.take()
            && std::mem::take(&mut self.fails_next_boot)
        {
            self.default = fallback;
            return false;
        }
        self.running = self.default.clone();
        true
    }
}
