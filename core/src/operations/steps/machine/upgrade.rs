//! The facts and rules that the steps of a Talos upgrade share.
//!
//! Talos has two boot slots, and an installation writes the slot that is not the default. A second
//! installation on the same boot would overwrite the running version, which Talos needs as its
//! fallback. To prevent that, each installation is recorded in `status.installation` of the
//! TalosMachine, where it outlives the operation.

use crate::MachineExt as _;
use crate::cluster::authorities;
use crate::common::text::listed;
use crate::common::version::Feature;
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

/// The maximum number of kernel arguments that the status of an operation stores for a machine.
const ARGUMENT_COUNT_MAX: usize = 64;
/// The maximum length of a kernel argument in the status of an operation, in bytes.
const ARGUMENT_LENGTH_MAX: usize = 256;

/// Advice for a machine that hangs after kexec. Messages put it before [`ADVICE_IF_TALOS_HANGS`],
/// because a power cycle keeps the upgrade, and a rollback does not.
pub const ADVICE_IF_MACHINE_STAYS_DOWN: &str = "If the machine stays down, switch it off and on. If that helps, set spec.powerCycle: true in its \
                                    TalosMachine, because some boards hang after kexec";

/// Advice for a new Talos version that hangs before it can fall back by itself.
///
/// The slot of the new version is then still the default. Without a rollback, the next installation
/// would overwrite the other slot, which has the version that works.
pub const ADVICE_IF_TALOS_HANGS: &str = "If its console then shows that the new Talos hangs, restart the machine, and choose the previous entry of its boot menu. \
                               Then run talosctl rollback, which switches the default entry and reboots. Resume only when the machine boots \
                               the old version by itself, or the installer overwrites the Talos that works";

/// Advice for a machine that starts its new image, but never finishes booting.
pub(super) const ADVICE_IF_BOOT_STALLS: &str = ". If an extension causes this, configure it, and resume the operation. Or revert the schematic, and cancel the operation, so that a \
    new upgrade removes it";

/// Whether an upgrade from this version of Talos always drains the Node. Before v1.13, Talos has
/// only the `Upgrade` call, which cannot skip the drain.
pub fn always_drains(version: &str) -> bool {
    Feature::LifecycleApi.is_missing_in(version)
}

/// The software of a machine during a Talos upgrade: the version and image that it runs now, any
/// installation requested since its boot, and the goal of the upgrade.
pub(in crate::operations::steps) struct Software {
    /// What the machine must run after the upgrade.
    pub(super) goal: Upgrade,
    /// The version of Talos that the machine runs.
    pub(super) version: String,
    /// The image that the machine runs.
    pub(super) image: BootImage,
    /// The record of an installation that was requested on the current boot, whatever its result.
    pub(super) installation: Option<InstallationRecord>,
    settings: InstallSettings,
    /// Whether the machine is still booting, and does not report its schematic yet. It would be
    /// mistaken for a machine without extensions.
    is_extension_list_missing: bool,
    /// The command line of the running kernel. It is read only if there are arguments to look for.
    command_line: Option<String>,
    /// The kernel arguments that the machine must have after the upgrade, and lacks now.
    missing_arguments: Vec<String>,
}

impl Software {
    /// Reads the software of the machine. Fails if the task does not upgrade Talos.
    pub(super) async fn read<F>(
        task: &Task,
        connection: &dyn Connection<F>,
    ) -> Result<Self, StepError> {
        let software = Self::read_if_upgraded(task, connection).await?;
        software.ok_or_else(|| StepError::fail("the operation is no upgrade"))
    }

    /// Reads the software of the machine; `None` if the task does not upgrade Talos.
    pub(super) async fn read_if_upgraded<F>(
        task: &Task,
        connection: &dyn Connection<F>,
    ) -> Result<Option<Self>, StepError> {
        let Some(goal) = &task.terms.upgrade else {
            return Ok(None);
        };
        // The CA may have been rotated while a downgrade was paused [cas-fit-talos].
        if let Some(why) = authorities::unsupported_by(&goal.upgrade.version, connection.cluster())
            && Feature::PostQuantumCa.is_in(&connection.report().version)
        {
            return Err(StepError::Fail(format!("{why}. Cancel the operation")));
        }
        let image = connection.image().await?;
        let settings = connection.install_settings().await?;
        let report = connection.report();
        let status = task.machine.status.as_ref();
        let last_installed = status.and_then(|status| status.installation.as_deref());
        let image_record = status.and_then(|status| status.image_record.as_ref());
        // The status of a booting machine may lack the running image. In that case, use the
        // schematic that was recorded after the last installation.
        let had_schematic = match task.machine.running_image() {
            Some(last_image) => last_image.schematic.is_some(),
            None => image_record.is_some_and(|record| record.installed_schematic.is_some()),
        };
        let mut software = Self {
            goal: goal.upgrade.clone(),
            version: report.version.clone(),
            installation: last_installed
                .filter(|record| record.boot_id == report.boot_id)
                .cloned(),
            is_extension_list_missing: report.is_at("booting")
                && image.schematic.is_none()
                && had_schematic,
            image,
            settings,
            command_line: None,
            missing_arguments: Vec::new(),
        };
        let expected = &task.entry.kernel_arguments;
        if !expected.is_empty() || !software.image_arguments().is_empty() {
            software.command_line = Some(connection.kernel_command_line().await?);
        }
        software.missing_arguments = expected
            .iter()
            .filter(|argument| !software.has_argument(argument))
            .cloned()
            .collect();
        Ok(Some(software))
    }

    /// Returns the kernel arguments that the new image adds; none if no installer can be chosen.
    fn image_arguments(&self) -> Vec<String> {
        match self.installer() {
            Ok(installer) => self.goal.kernel_arguments(&installer, &self.image),
            Err(_) => Vec::new(),
        }
    }

    /// Whether the running kernel has this argument.
    fn has_argument(&self, argument: &str) -> bool {
        // Talos may write an argument without a value as `name=`.
        self.command_line
            .iter()
            .flat_map(|line| line.split(' '))
            .any(|word| word.trim_end_matches('=') == argument.trim_end_matches('='))
    }

    /// Returns the kernel arguments of `image` that the machine must have after the upgrade.
    ///
    /// An argument that the old image had, too, but that the machine has ignored so far, is left
    /// out. Its absence must not fail the upgrade.
    pub(super) fn expected_arguments(&self, image: &str) -> Vec<String> {
        let exchange = self.goal.image_change(image, &self.image);
        // An argument is new if the old schematic does not add it.
        let is_new = |argument: &String| {
            exchange.as_ref().is_some_and(|exchange| {
                exchange
                    .old
                    .iter()
                    .all(|old| !old.added_arguments().contains(argument))
            })
        };
        let mut arguments = self.image_arguments();
        arguments.retain(|argument| {
            let must_be_added = is_new(argument) || self.missing_arguments.contains(argument);
            argument.len() <= ARGUMENT_LENGTH_MAX && (must_be_added || self.has_argument(argument))
        });
        arguments.truncate(ARGUMENT_COUNT_MAX);
        arguments
    }

    /// Returns a message that lists the missing kernel arguments; `None` if none is missing.
    pub(super) fn describe_missing_arguments(&self) -> Option<String> {
        if self.missing_arguments.is_empty() {
            return None;
        }
        let missing = listed(&self.missing_arguments);
        Some(format!(
            "the kernel runs without these arguments of the image: {missing}"
        ))
    }

    /// Whether another installation would add a missing kernel argument. That is the case after the
    /// user has corrected the install settings in the configuration.
    fn would_gain_arguments(&self) -> bool {
        let takes_all = !self.settings.ignores_image_args(&self.version, &self.image);
        self.missing_arguments
            .iter()
            .any(|argument| takes_all || self.settings.adds(argument))
    }

    /// Waits while a booting machine does not report its extensions yet.
    pub(super) fn require_extension_list(&self) -> Result<(), StepError> {
        if self.is_extension_list_missing {
            let text = "the machine is starting, and does not list its extensions yet";
            return Err(StepError::wait(NOT_READY, text));
        }
        Ok(())
    }

    /// Whether the machine already runs the goal of the upgrade, and so needs no installation.
    ///
    /// Fails if the installer has failed on this boot, because the machine must reboot before it
    /// gets another installation.
    pub(super) fn is_up_to_date(&self) -> Result<bool, StepError> {
        self.require_extension_list()?;
        match &self.installation {
            Some(record) if record.failed.is_some() => Err(StepError::fail(
                "the installer has failed on this boot, and may have written a part of the image. Reboot the machine, and resume the operation",
            )),
            Some(_) => Ok(false),
            None => {
                let is_reached = self.goal.is_reached(&self.version, &self.image);
                Ok(is_reached && !self.would_gain_arguments())
            }
        }
    }

    /// Goes back to the step `PullImage` if the machine has pulled another image than it needs now,
    /// and has not installed it yet. Returns `None` otherwise.
    ///
    /// The images differ, for example, if the specs have changed since the pull.
    pub(super) fn back_to_pull_if_outdated<F>(
        &self,
        task: &Task,
    ) -> Result<Option<Progress<F>>, StepError> {
        self.require_extension_list()?;
        let pulled = task.entry.image.as_ref();
        let is_outdated = pulled.is_some_and(|pulled| self.installer().as_ref() != Ok(pulled));
        if self.installation.is_some() || !is_outdated {
            return Ok(None);
        }
        Ok(Some(Progress {
            entry: task.entry_at(Step::PullImage.id(), None),
            state: State::Advanced,
        }))
    }

    /// Chooses the installer image, using the configuration that was just read from the machine.
    /// The error says why no image can be chosen.
    pub(super) fn installer(&self) -> Result<String, String> {
        let mut goal = self.goal.clone();
        goal.configured.clone_from(&self.settings.image);
        goal.choose(&self.image).map(|choice| choice.image)
    }

    /// Whether Ichor installs through the `LifecycleService` instead of the older `Upgrade` call.
    ///
    /// A machine with `machine.install.extraKernelArgs` needs the older call on any version,
    /// because only that call passes these arguments to the installer.
    pub(super) fn uses_lifecycle_api(&self) -> bool {
        !self.settings.has_kernel_args && !always_drains(&self.version)
    }
}

/// Returns the order that installs the pulled image on this boot.
pub(super) fn install_order<F>(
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
