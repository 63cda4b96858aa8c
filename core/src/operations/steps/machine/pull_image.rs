//! Pulls the installer image, so that a wrong one costs no drain.

use super::stop::require_stoppable;
use super::upgrade::Software;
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
        if software.needs_nothing()? {
            let note = software.lack();
            return Ok(task.after(Step::Verify.id(), note.as_deref()).into());
        }
        if pull::is_repeated(&task.entry) {
            return Ok(match software.installer() {
                Ok(image) if task.entry.image.as_ref() == Some(&image) => {
                    pull::given_up(task).map_or_else(|| action(task, facts, image), Action::from)
                }
                Ok(_) | Err(_) => anew(task).into(),
            });
        }
        require_stoppable(task, &facts.report, facts.etcd.as_ref())?;
        let image = software.installer().map_err(StepError::Fail)?;
        require_upgradable(task, software, &image)?;
        if let Some(progress) = facts.baseline.progress(task) {
            return Ok(progress.into());
        }
        // The status names the image first, because the pull may take minutes.
        if task.entry.image.as_ref() != Some(&image) {
            let mut progress = task.in_progress(State::Advanced);
            progress.entry.kernel_arguments = software.expected_arguments(&image);
            progress.entry.image = Some(image);
            return Ok(progress.into());
        }
        Ok(action(task, facts, image))
    }
}

fn anew<F>(task: &Task) -> Progress<F> {
    let mut progress = task.unchanged(State::Advanced);
    pull::forget(&mut progress.entry);
    progress
}

fn action<F: Proof>(task: &Task, facts: Facts<F>, image: String) -> Action<F> {
    let software = &facts.software;
    let goal = task.terms.upgrade.iter();
    let pull = Pull {
        fresh: facts.fresh,
        version: software.goal.version.clone(),
        has_lifecycle: software.has_lifecycle(),
        checked: goal.flat_map(|goal| goal.schematics.clone()).collect(),
        registration: software.goal.registration(&image, &software.image).cloned(),
        image,
    };
    Action::PullInstaller(Box::new(pull), Box::new(pulled))
}

/// The machine may have changed since the request was admitted.
fn require_upgradable(task: &Task, software: &Software, image: &str) -> Result<(), StepError> {
    let running = &software.version;
    let wanted = &software.goal.version;
    // The preflight has judged a downgrade by the status.
    let status = task.machine.status.as_ref();
    let judged = status.and_then(|status| Minor::of(status.talos_version.as_deref()?));
    if let Some((own, target)) = Minor::of(running).zip(Minor::of(wanted))
        && (target < own || own.skips_minor(target))
        && !(task.terms.may_go_back && target.next() == own && judged == Some(own))
    {
        return Err(StepError::Fail(format!(
            "the machine runs {running}, so {wanted} is an older minor release or skips one. Cancel the operation"
        )));
    }
    if task.terms.is_unasked && is_older(wanted, running) {
        return Err(StepError::Fail(format!(
            "the machine runs {running}, and the upgrade policy never downgrades. Cancel the operation"
        )));
    }
    if let Some(other) = software
        .installed
        .as_ref()
        .filter(|record| record.image != image)
    {
        return Err(StepError::Fail(format!(
            "the machine may have installed {} since its last boot. Reboot it, and resume the operation",
            other.image
        )));
    }
    Ok(())
}

fn pulled<F>(task: &Task, result: Result<(), Halt>) -> Progress<F> {
    if let Err(halt) = result {
        return pull::failed(task, halt);
    }
    if pull::is_repeated(&task.entry) {
        return anew(task);
    }
    let mut progress = task.finished(None);
    // A slow registry takes no time from the drain.
    progress.entry.started_at = Some(Time(task.now));
    progress
}
