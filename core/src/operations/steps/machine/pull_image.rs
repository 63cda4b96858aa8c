//! Pulls the installer image of a Talos upgrade onto the machine.
//!
//! The step comes before the drain, so that a wrong image fails the upgrade before any Pod is
//! evicted.

use super::stop::require_stoppable;
use super::upgrade::Software;
use crate::MachineExt as _;
use crate::cluster::etcd::Etcd;
use crate::common::version::{Minor, is_older};
use crate::operations::steps::action::{Action, Decision, Pull};
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Lock, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader, Report};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::operations::steps::{Step, pull};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub(in crate::operations::steps) struct PullImage;

pub(in crate::operations::steps) struct Facts<F> {
    report: Report,
    baseline: Baseline,
    etcd: Option<Etcd>,
    software: Software,
    /// The proof that the machine was just read. It holds the connection for the call.
    fresh: F,
}

#[async_trait]
impl PlainStep for PullImage {
    type Facts<F: Proof> = Facts<F>;

    fn declaration(&self) -> Declaration {
        Declaration::new("pulling the image", UPGRADING, Purpose::Prepare)
    }

    fn lock(&self, task: &Task) -> Lock {
        pull::lock(task)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        Ok(Facts {
            report: connection.report().clone(),
            baseline: Baseline::read(task, &*connection).await?,
            etcd: connection.etcd().await?,
            software: Software::read(task, &*connection).await?,
            fresh: connection.into_fresh(),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        let software = &facts.software;
        if software.is_up_to_date()? {
            let note = software.describe_missing_arguments();
            return Ok(task
                .continue_after(Step::Verify.id(), note.as_deref())
                .into());
        }
        // An earlier pull has failed [a-failed-pull-waits]. Repeat it if the machine still needs
        // the same image.
        if pull::awaits_retry(&task.entry) {
            return Ok(match software.installer() {
                Ok(image) if task.entry.image.as_ref() == Some(&image) => {
                    match pull::fail_if_retried_too_long(task) {
                        Some(failure) => failure.into(),
                        None => pull_action(task, facts, image),
                    }
                }
                Ok(_) | Err(_) => start_over(task).into(),
            });
        }
        require_stoppable(task, &facts.report, facts.etcd.as_ref())?;
        let image = software.installer().map_err(StepError::Fail)?;
        require_upgradable(task, software, &image)?;
        if let Some(progress) = facts.baseline.interim_progress(task) {
            return Ok(progress.into());
        }
        // Store the image in the status before the pull starts, because the pull may take minutes.
        if task.entry.image.as_ref() != Some(&image) {
            let mut progress = task.in_progress(State::Advanced);
            progress.entry.kernel_arguments = software.expected_arguments(&image);
            progress.entry.image = Some(image);
            return Ok(progress.into());
        }
        Ok(pull_action(task, facts, image))
    }
}

/// Forgets the failed pulls, so that the step begins again with all its checks.
fn start_over<F>(task: &Task) -> Progress<F> {
    let mut progress = task.unchanged(State::Advanced);
    pull::restart_steps(&mut progress.entry);
    progress
}

fn pull_action<F: Proof>(task: &Task, facts: Facts<F>, image: String) -> Action<F> {
    let software = &facts.software;
    let pull = Pull {
        fresh: facts.fresh,
        version: software.goal.version.clone(),
        uses_lifecycle_api: software.uses_lifecycle_api(),
        schematics_to_check: task
            .terms
            .upgrade
            .iter()
            .flat_map(|goal| goal.schematics.clone())
            .collect(),
        registration: software.goal.registration(&image, &software.image).cloned(),
        image,
    };
    Action::PullInstaller(Box::new(pull), Box::new(after_pull))
}

/// Fails unless the machine may go from its running version to `image`. Admission has checked the
/// versions, too, but the machine may have changed since then.
fn require_upgradable(task: &Task, software: &Software, image: &str) -> Result<(), StepError> {
    let running = &software.version;
    let wanted = &software.goal.version;
    // The preflight check of a downgrade has used the version in the machine's status. Its result
    // holds only if the machine really runs that minor release [go-back-one-minor].
    let in_status = task.machine.talos_version().and_then(Minor::of);
    if let Some(current) = Minor::of(running)
        && let Some(target) = Minor::of(wanted)
        && (target < current || current.skips_minor(target))
    {
        let is_allowed_downgrade =
            task.terms.may_downgrade && target.next() == current && in_status == Some(current);
        if !is_allowed_downgrade {
            return Err(StepError::Fail(format!(
                "the machine runs {running}, so {wanted} is an older minor release or skips one. Cancel the operation"
            )));
        }
    }
    if task.terms.is_automatic && is_older(wanted, running) {
        return Err(StepError::Fail(format!(
            "the machine runs {running}, and the upgrade policy never downgrades. Cancel the operation"
        )));
    }
    if let Some(record) = &software.installation
        && record.image != image
    {
        return Err(StepError::Fail(format!(
            "the machine may have installed {} since its last boot. Reboot it, and resume the operation",
            record.image
        )));
    }
    Ok(())
}

fn after_pull<F>(task: &Task, result: Result<(), Halt>) -> Progress<F> {
    if let Err(halt) = result {
        return pull::after_failure(task, halt);
    }
    // The repeated pull has skipped the checks and held no lock. Run the whole step again, now
    // that the machine has the image.
    if pull::awaits_retry(&task.entry) {
        return start_over(task);
    }
    let mut progress = task.finished(None);
    // Restart the clock, so that a slow registry does not use up the time limit of the drain.
    progress.entry.started_at = Some(Time(task.now));
    progress
}
