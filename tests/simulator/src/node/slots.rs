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
    /// The arguments of its schematic that the loader passes to the kernel.
    pub kernel_arguments: Vec<String>,
}

impl Release {
    /// Whether it is this patch release of a minor release, or any later one.
    pub fn is_from(&self, minor: u32, patch: u32) -> bool {
        self.numbers() >= Some((minor, patch))
    }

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

/// How a boot ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boot {
    /// Talos starts.
    Runs,
    /// Talos starts, but the service of an extension waits for ever.
    Stalls,
    /// Talos fails, makes the other slot the default, and reboots.
    FallsBack,
    /// Nothing starts, and the slot stays the default.
    Hangs,
}

#[derive(Clone)]
struct Slot {
    release: Release,
    boot: Boot,
}

/// What a machine runs, and what it boots.
pub struct Slots {
    /// The Talos of the current or last boot.
    pub running: Release,
    /// How the next installation boots.
    pub next_installation: Boot,
    /// Whether a person chooses the other slot in the menu of the next boot.
    pub chooses_other: bool,
    /// Whether the running Talos never ends its boot.
    pub has_waiting_service: bool,
    /// The slot that boots by itself.
    default: Slot,
    other: Option<Slot>,
}

impl Slots {
    pub(super) fn new(spec: &NodeSpec) -> Self {
        let running = Release {
            version: spec.talos_version.clone(),
            schematic: spec.image.schematic.clone(),
            platform: Some(spec.image.platform.clone()),
            built: None,
            kernel_arguments: crate::factory::kernel_arguments(&spec.image.definition),
        };
        Self {
            default: Slot {
                release: running.clone(),
                boot: Boot::Runs,
            },
            running,
            next_installation: Boot::Runs,
            chooses_other: false,
            has_waiting_service: false,
            other: None,
        }
    }

    /// Writes the slot that is not the default, and makes it the default. So the second installation of a boot replaces the running version, and
    /// so does the first one after a boot from the menu.
    pub(super) fn install(&mut self, mut release: Release) {
        release.platform = release.platform.or_else(|| self.running.platform.clone());
        let boot = std::mem::replace(&mut self.next_installation, Boot::Runs);
        self.other = Some(std::mem::replace(&mut self.default, Slot { release, boot }));
    }

    /// Leaves the disk with partitions, and without a loader.
    pub(super) fn lose_loader(&mut self) {
        self.default.boot = Boot::Hangs;
    }

    /// Makes the other slot the default.
    pub(super) fn roll_back(&mut self) {
        if let Some(other) = &mut self.other {
            std::mem::swap(&mut self.default, other);
        }
    }

    /// Boots a slot.
    pub(super) fn boot(&mut self) -> Boot {
        let is_chosen = std::mem::take(&mut self.chooses_other);
        let slot = self.other.as_ref().filter(|_| is_chosen);
        let Slot { release, boot } = slot.unwrap_or(&self.default).clone();
        self.has_waiting_service = boot == Boot::Stalls;
        match boot {
            Boot::Runs | Boot::Stalls => self.running = release,
            Boot::FallsBack => self.roll_back(),
            Boot::Hangs => {}
        }
        boot
    }
}
