//! What the steps of an upgrade of Talos share.
//!
//! Talos has two slots, and an installation writes the one that is not the default. A second installation on the same boot would overwrite the
//! running version, to which Talos falls back. So the TalosMachine keeps the record of each installation, which outlives its operation.

use crate::common::text::listed;
use crate::common::version::Minor;
use crate::config::image::Upgrade;
use crate::config::install_settings::InstallSettings;
use crate::operations::steps::Step;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Connection, Report};
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::calls::{InstallCall, Order};
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{BootImage, InstallationRecord};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The first version with the `LifecycleService`.
const LIFECYCLE: Minor = Minor::new(1, 13);
/// Maximum number of kernel arguments in a status, and the length of each.
const ARGUMENTS_MAX: usize = 64;
const ARGUMENT_MAX: usize = 256;

/// The way out of a board that hangs after kexec. It comes first, because it also keeps an upgrade.
pub const IF_IT_STAYS_DOWN: &str = "If the machine stays down, switch it off and on. If that helps, set spec.powerCycle: true in its \
                                    TalosMachine, because some boards hang after kexec";

/// The way out of a new Talos that hangs before it can fall back. Its slot is still the default, so the next installer would write the other one.
pub const IF_IT_HANGS: &str = "If its console then shows that the new Talos hangs, restart the machine, and choose the previous entry of its boot menu. \
                               Then run talosctl rollback, which switches the default entry and reboots. Resume only when the machine boots \
                               the old version by itself, or the installer overwrites the Talos that works";

/// The way out of a new image whose boot does not end.
pub(super) const IF_A_SERVICE_WAITS: &str = ". If an extension causes this, configure it, and resume the operation. Or revert the schematic, and cancel the operation, so that a \
    new upgrade removes it";

/// Whether this version of Talos has only the older call, which always drains the Node.
pub fn always_drains(version: &str) -> bool {
    Minor::of(version).is_some_and(|minor| minor < LIFECYCLE)
}

/// What a machine runs and has installed, and what it must run afterwards.
pub(in crate::operations::steps) struct Software {
    pub(super) goal: Upgrade,
    pub(super) version: String,
    pub(super) image: BootImage,
    /// The installation that may have finished on this boot.
    pub(super) installed: Option<InstallationRecord>,
    settings: InstallSettings,
    /// Whether the machine starts, and would be mistaken for one without a schematic.
    lacks_extensions: bool,
    /// The command line of its kernel. It is read only if an image has kernel arguments.
    command_line: Option<String>,
    /// The kernel arguments that it must have after the upgrade, and lacks now.
    missing_arguments: Vec<String>,
}

impl Software {
    /// Reads it for a step that only an upgrade has.
    pub(super) async fn read<F>(
        task: &Task,
        connection: &dyn Connection<F>,
    ) -> Result<Self, StepError> {
        let software = Self::read_if_upgraded(task, connection).await?;
        software.ok_or_else(|| StepError::fail("the operation is no upgrade"))
    }

    /// Reads it if the task upgrades Talos.
    pub(super) async fn read_if_upgraded<F>(
        task: &Task,
        connection: &dyn Connection<F>,
    ) -> Result<Option<Self>, StepError> {
        let Some(goal) = &task.terms.upgrade else {
            return Ok(None);
        };
        let image = connection.image().await?;
        let settings = connection.install_settings().await?;
        let report = connection.report();
        let status = task.machine.status.as_ref();
        let last_installed = status.and_then(|status| status.installation.as_deref());
        let last_image = status.and_then(|status| status.running_image.as_deref());
        // While the machine boots, its status has an image only if that has a schematic.
        let record = status.and_then(|status| status.image_record.as_ref());
        let had_schematic = last_image.map_or_else(
            || record.is_some_and(|record| record.installed_schematic.is_some()),
            |image| image.schematic.is_some(),
        );
        let mut software = Self {
            goal: goal.upgrade.clone(),
            version: report.version.clone(),
            installed: last_installed
                .filter(|record| record.boot_id == report.boot_id)
                .cloned(),
            lacks_extensions: report.is_at("booting") && image.schematic.is_none() && had_schematic,
            image,
            settings,
            command_line: None,
            missing_arguments: Vec::new(),
        };
        let expected = &task.entry.kernel_arguments;
        if !expected.is_empty() || !software.image_arguments().is_empty() {
            software.command_line = Some(connection.kernel_command_line().await?);
        }
        let missing = expected.iter().filter(|word| !software.has_argument(word));
        software.missing_arguments = missing.cloned().collect();
        Ok(Some(software))
    }

    fn image_arguments(&self) -> Vec<String> {
        let image = self.installer().into_iter();
        image
            .flat_map(|image| self.goal.kernel_arguments(&image, &self.image))
            .collect()
    }

    fn has_argument(&self, argument: &str) -> bool {
        let mut words = self.command_line.iter().flat_map(|line| line.split(' '));
        // Talos may write an argument without a value as `name=`.
        words.any(|word| word.trim_end_matches('=') == argument.trim_end_matches('='))
    }

    /// Returns the kernel arguments by which the upgrade is judged. One that the machine has ignored before does not fail it.
    pub(super) fn expected_arguments(&self, image: &str) -> Vec<String> {
        let exchange = self.goal.exchange(image, &self.image);
        let is_new = |word: &String| {
            exchange.as_ref().is_some_and(|exchange| {
                let mut old = exchange.old.iter();
                old.all(|old| !old.added_arguments().contains(word))
            })
        };
        let mut arguments = self.image_arguments();
        arguments.retain(|word| {
            let is_owed = is_new(word) || self.missing_arguments.contains(word);
            word.len() <= ARGUMENT_MAX && (is_owed || self.has_argument(word))
        });
        arguments.truncate(ARGUMENTS_MAX);
        arguments
    }

    /// Names the missing kernel arguments.
    pub(super) fn lack(&self) -> Option<String> {
        let missing = listed(&self.missing_arguments);
        (!self.missing_arguments.is_empty())
            .then(|| format!("the kernel runs without these arguments of the image: {missing}"))
    }

    /// Whether a person has changed the configuration, so that another installation adds the missing kernel arguments.
    fn gains_arguments(&self) -> bool {
        let takes_all = !self.settings.ignores_image_args(&self.version, &self.image);
        let mut missing = self.missing_arguments.iter();
        missing.any(|argument| takes_all || self.settings.adds(argument))
    }

    /// Waits until the machine says which extensions it has.
    pub(super) fn require_extensions(&self) -> Result<(), StepError> {
        if self.lacks_extensions {
            let text = "the machine is starting, and does not list its extensions yet";
            return Err(StepError::wait(NOT_READY, text));
        }
        Ok(())
    }

    /// Whether the machine needs no installation. Fails if it may not get one on this boot.
    pub(super) fn needs_nothing(&self) -> Result<bool, StepError> {
        self.require_extensions()?;
        match &self.installed {
            Some(record) if record.failed.is_some() => Err(StepError::fail(
                "the installer has failed on this boot, and may have written a part of the image. Reboot the machine, and resume the operation",
            )),
            Some(_) => Ok(false),
            None => Ok(self.goal.is_reached(&self.version, &self.image) && !self.gains_arguments()),
        }
    }

    /// Returns the way back to the pull, if the machine has pulled another image than it would get now. The specs have changed, or an earlier
    /// release of Ichor has chosen it.
    pub(super) fn pull_again<F>(&self, task: &Task) -> Result<Option<Progress<F>>, StepError> {
        self.require_extensions()?;
        let pulled = task.entry.image.as_ref();
        let is_outdated = pulled.is_some_and(|pulled| self.installer().as_ref() != Ok(pulled));
        Ok((self.installed.is_none() && is_outdated).then(|| Progress {
            entry: task.entry_at(Step::PullImage.id(), None),
            state: State::Advanced,
        }))
    }

    /// Chooses the installer, with the configuration that was just read.
    pub(super) fn installer(&self) -> Result<String, String> {
        let mut goal = self.goal.clone();
        goal.configured.clone_from(&self.settings.image);
        goal.choose(&self.image).map(|choice| choice.image)
    }

    /// Whether the machine installs with the calls of v1.13. Only the older call passes `machine.install.extraKernelArgs` to the installer.
    pub(super) fn has_lifecycle(&self) -> bool {
        !self.settings.has_kernel_args && !always_drains(&self.version)
    }
}

/// Returns the order that installs the pulled image on this boot.
pub(super) fn installation<F>(
    task: &Task,
    report: &Report,
    fresh: F,
    call: InstallCall,
) -> Order<F> {
    let record = Box::new(InstallationRecord {
        image: task.entry.image.clone().unwrap_or_default(),
        boot_id: report.boot_id.clone(),
        recorded_at: Some(Time(task.now)),
        ..InstallationRecord::default()
    });
    Order::Install {
        fresh,
        record,
        call,
    }
}
