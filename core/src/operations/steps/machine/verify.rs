//! Checks after an upgrade that the machine runs the new Talos, with the image's kernel arguments.

use super::upgrade::Software;
use crate::config::image::{EMPTY_SCHEMATIC, Installer, Upgrade};
use crate::operations::steps::Step;
use crate::operations::steps::action::{Action, Change, Decision};
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;
use ichor_crds::{IgnoredProblem, MachineOperationStatus};

pub(in crate::operations::steps) struct Verify;

#[async_trait]
impl PlainStep for Verify {
    type Facts<F: Proof> = Software;

    fn declaration(&self) -> Declaration {
        Declaration::new("checking the version", UPGRADING, Purpose::Change)
    }

    fn lock(&self, _: &Task) -> Lock {
        Lock::Kept
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        Software::read(task, &*connection).await
    }

    fn decide<F: Proof>(&self, task: &Task, software: Software) -> Decision<F> {
        software.require_extension_list()?;
        let is_reached = match &task.entry.image {
            // Compare with the image that was installed, because the specs may name another
            // schematic by now.
            Some(image) => {
                software.version == software.goal.version && has_schematic(image, &software)
            }
            None => software.goal.is_reached(&software.version, &software.image),
        };
        if !is_reached {
            return Ok(fail_for_wrong_image(task, &software).into());
        }
        Ok(match software.describe_missing_arguments() {
            // The step fails, but the machine works. Uncordon its Node, so that it runs Pods while
            // the operation is paused.
            Some(missing) => Action::Uncordon(Box::new(move |task, change| {
                fail_for_missing_arguments(task, &missing, &change)
            })),
            None => task.finished(task.entry.message.as_deref()).into(),
        })
    }
}

/// Fails because kernel arguments are missing. `uncordon` is the result of uncordoning the Node.
///
/// A resume installs the image again if the user has changed the configuration to add the
/// arguments. Otherwise, the resume accepts the machine without them.
fn fail_for_missing_arguments<F>(task: &Task, missing: &str, uncordon: &Change) -> Progress<F> {
    let why = format!(
        "{missing}. With GRUB, the installer ignores them. {}. Then resume the operation. Without such a patch, a resume goes on without them",
        Upgrade::GRUB_ARGUMENTS_ADVICE
    );
    let mut progress = fail_and_start_over(task, why);
    let problem = Some(IgnoredProblem::MissingKernelArguments);
    progress.entry.ignored_on_resume = problem;
    // If a second installation has not helped, stop expecting the arguments. Otherwise, every
    // resume would install the image again.
    if task.entry.ignored_on_resume == problem {
        progress.entry.kernel_arguments.clear();
    }
    if *uncordon == Change::Done {
        progress.entry.cordoned = None;
    }
    progress
}

/// Whether the machine runs the schematic of `installer`. An installer whose name has no schematic
/// matches every machine.
fn has_schematic(installer: &str, software: &Software) -> bool {
    let running = software
        .image
        .schematic
        .as_deref()
        .unwrap_or(EMPTY_SCHEMATIC);
    Installer::parse(installer)
        .schematic()
        .is_none_or(|installed| installed == running)
}

/// Fails because the machine runs another version or schematic than the upgrade has installed.
fn fail_for_wrong_image<F>(task: &Task, software: &Software) -> Progress<F> {
    let wanted = &software.goal.version;
    let running = if software.version == *wanted {
        format!("{wanted} with another schematic than the new image has")
    } else {
        format!("{} instead of {wanted}", software.version)
    };
    let why = format!(
        "after its reboot, the machine runs {running}: Talos has fallen back, or has installed nothing. Check its console. \
         If you had to choose this version in the boot menu, run talosctl rollback first, so that the machine boots it by itself. Otherwise, \
         the installer overwrites it. Then resume the operation to install the image again"
    );
    fail_and_start_over(task, why)
}

/// Fails, and forgets the recorded image and call. A resume then repeats the upgrade from the step
/// `PullImage`, on the current boot.
fn fail_and_start_over<F>(task: &Task, why: String) -> Progress<F> {
    let entry = MachineOperationStatus {
        image: None,
        boot_id: None,
        recorded_request: None,
        recorded_at: None,
        accepted_at: None,
        ..task.entry_at(Step::PullImage.id(), None)
    };
    let state = State::Halted(Halt::Fail(why));
    Progress { entry, state }
}
