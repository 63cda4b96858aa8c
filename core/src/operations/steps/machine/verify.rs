//! Checks that the machine runs the installed version, with the kernel arguments of its image.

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
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::operation::UPGRADING;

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
        software.require_extensions()?;
        let is_reached = match &task.entry.image {
            // The specs may have changed since the installation.
            Some(image) => {
                software.version == software.goal.version && has_schematic(image, &software)
            }
            None => software.goal.is_reached(&software.version, &software.image),
        };
        if !is_reached {
            return Ok(fallen_back(task, &software).into());
        }
        Ok(match software.lack() {
            // The machine works, so it takes Pods while the operation is paused.
            Some(lack) => Action::Uncordon(Box::new(move |task, change| {
                without_arguments(task, &lack, &change)
            })),
            None => task.finished(task.entry.message.as_deref()).into(),
        })
    }
}

/// A resume installs the image once more, if the configuration has changed for that. Otherwise, it accepts the lack.
fn without_arguments<F>(task: &Task, lack: &str, uncordon: &Change) -> Progress<F> {
    let why = format!(
        "{lack}. With GRUB, the installer ignores them. {}. Then resume the operation. Without such a patch, a resume goes on without them",
        Upgrade::FOR_GRUB
    );
    let mut progress = from_the_start(task, why);
    if progress.entry.warned.replace(true).is_some() {
        progress.entry.kernel_arguments.clear();
    }
    if *uncordon == Change::Done {
        progress.entry.cordoned = None;
    }
    progress
}

fn has_schematic(installer: &str, software: &Software) -> bool {
    let running = software
        .image
        .schematic
        .as_deref()
        .unwrap_or(EMPTY_SCHEMATIC);
    let installer = Installer::parse(installer);
    installer
        .schematic()
        .is_none_or(|installed| installed == running)
}

fn fallen_back<F>(task: &Task, software: &Software) -> Progress<F> {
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
    from_the_start(task, why)
}

/// Fails, so that a resume begins again on this boot.
fn from_the_start<F>(task: &Task, why: String) -> Progress<F> {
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
