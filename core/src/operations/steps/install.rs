//! The steps that upgrade Talos on one machine.
//!
//! Talos has two slots, and an installation writes the one that is not the default. A second installation on the same boot would overwrite the
//! running version, to which Talos falls back. So the TalosMachine keeps the record of each installation, which outlives its operation.

use super::action::{Action, Decided};
use super::job::{Job, Progress, State};
use super::reading::Running;
use super::step::Step;
use crate::config::image::{EMPTY_SCHEMATIC, Installer, Upgrade};
use crate::node::calls::InstallCall;
use crate::node::halt::Halt;
use crate::support::time::{elapsed, in_words};
use crate::support::version::{Minor, is_older};
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{InstallationRecord, MachineOperationStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The first version with the `LifecycleService`.
const LIFECYCLE: Minor = Minor::new(1, 13);

/// Decides about what a machine has installed or booted. `None` if the step has yet to be made.
pub(super) fn outcome<F>(job: &Job, step: Step, seen: &Running) -> Option<Decided<F>> {
    let upgrade = job.upgrade()?;
    if lacks_extensions(job, seen) {
        let text = "the machine is starting, and does not list its extensions yet";
        return Some(Err(Halt::wait(NOT_READY, text)));
    }
    let is_reached = match &job.entry.image {
        // The specs may have changed since the installation.
        Some(image) if step == Step::Verify => {
            seen.version == upgrade.version && has_schematic(image, seen)
        }
        _ => upgrade.is_reached(&seen.version, &seen.image),
    };
    Some(Ok(match (step, installed(job, seen)) {
        (Step::Verify, _) if is_reached => job.after(step, job.entry.message.as_deref()).into(),
        (Step::Verify, _) => fallen_back(job, upgrade, seen).into(),
        (Step::PullImage | Step::Install, Some(record)) if record.failed.is_some() => {
            let text = "the installer has failed on this boot, and may have written a part of the image. Reboot the machine, and resume the \
                        operation";
            return Some(Err(Halt::Fail(text.to_owned())));
        }
        (Step::PullImage | Step::Install, None) if is_reached => {
            job.after(Step::Verify, None).into()
        }
        (Step::Install, Some(record)) => awaited(job, record).into(),
        // The record of the machine is written before the request is sent, and removed if the machine refuses it.
        (Step::Install, None) if step.is_recorded(&job.entry) => {
            if job.waited >= job.limits.observe {
                return Some(Err(Halt::Fail(
                    "recorded, not observed: the machine has not installed the image".to_owned(),
                )));
            }
            job.watching(step, "the request is recorded").into()
        }
        (Step::Drain | Step::Install | Step::Reboot, None)
            if !step.is_recorded(&job.entry) && is_outdated(job, upgrade, seen) =>
        {
            let (entry, state) = (job.at(Step::PullImage, None), State::Advanced);
            Progress { entry, state }.into()
        }
        _ => return None,
    }))
}

/// Whether a machine that starts would be mistaken for one without a schematic.
fn lacks_extensions(job: &Job, seen: &Running) -> bool {
    let known = job.machine.status.as_ref();
    let known = known.and_then(|it| it.running_image.as_ref()?.schematic.as_ref());
    seen.stage.as_deref() == Some("booting") && seen.image.schematic.is_none() && known.is_some()
}

fn has_schematic(image: &str, seen: &Running) -> bool {
    let runs = seen.image.schematic.as_deref().unwrap_or(EMPTY_SCHEMATIC);
    Installer::parse(image)
        .schematic()
        .is_none_or(|it| it == runs)
}

/// Whether the machine has pulled another image than it would get now. The specs have changed, or an earlier release of Ichor has chosen it.
fn is_outdated(job: &Job, upgrade: &Upgrade, seen: &Running) -> bool {
    let pulled = job.entry.image.as_ref();
    pulled.is_some_and(|pulled| installer(upgrade, seen).as_ref() != Ok(pulled))
}

/// Chooses the installer, with the configuration that was just read.
fn installer(upgrade: &Upgrade, seen: &Running) -> Result<String, String> {
    let mut upgrade = upgrade.clone();
    upgrade.configured.clone_from(&seen.settings.image);
    upgrade.choose(&seen.image).map(|choice| choice.image)
}

/// Returns the installation that may have finished on this boot.
fn installed<'a>(job: &'a Job, seen: &Running) -> Option<&'a InstallationRecord> {
    let record = job.machine.status.as_ref()?.installation.as_deref()?;
    (record.boot_id == seen.boot_id).then_some(record)
}

/// The installer outlives a broken connection. Without its answer, it gets all the time that it may need, and the next boot shows the result.
fn awaited<F>(job: &Job, record: &InstallationRecord) -> Progress<F> {
    let age = record.recorded_at.as_ref().map(|at| elapsed(at.0, job.now));
    if record.completed_at.is_none() && age.is_some_and(|age| age < job.limits.overdue) {
        let time = in_words(job.limits.overdue);
        let text =
            format!("the installer has not answered, so Ichor gives it {time} before the reboot");
        return job.watching(Step::Install, &text);
    }
    let mut progress = job.after(Step::Install, None);
    progress.entry.boot_id.clone_from(&record.boot_id);
    progress
}

/// Fails, so that a resume begins again on this boot.
fn fallen_back<F>(job: &Job, upgrade: &Upgrade, seen: &Running) -> Progress<F> {
    let runs = if seen.version == upgrade.version {
        "another schematic"
    } else {
        &seen.version
    };
    let why = format!(
        "after its reboot, the machine runs {runs} instead of {}: Talos has fallen back, or has installed nothing. Check its console, and resume \
         the operation to install the image again",
        upgrade.version
    );
    let entry = MachineOperationStatus {
        image: None,
        boot_id: None,
        recorded_request: None,
        recorded_at: None,
        accepted_at: None,
        ..job.at(Step::PullImage, None)
    };
    let state = State::Halted(Halt::Fail(why));
    Progress { entry, state }
}

/// Notes the image in the status, and then pulls it, which may take minutes.
pub(super) fn pull<F>(job: &Job, seen: &Running, fresh: F) -> Decided<F> {
    let upgrade = job
        .upgrade()
        .ok_or_else(|| Halt::Fail("the operation is no upgrade".to_owned()))?;
    let image = installer(upgrade, seen).map_err(Halt::Fail)?;
    // The machine may have changed since the request was admitted.
    if let Some((own, target)) = Minor::of(&seen.version).zip(Minor::of(&upgrade.version))
        && (target < own || own.skips_minor(target))
    {
        return Err(Halt::Fail(format!(
            "the machine runs {}, so {} is an older minor release or skips one. Delete the operation",
            seen.version, upgrade.version
        )));
    }
    if job.terms.is_unasked && is_older(&upgrade.version, &seen.version) {
        let runs = &seen.version;
        return Err(Halt::Fail(format!(
            "the machine runs {runs}, and the upgrade policy never downgrades. Delete the operation"
        )));
    }
    if let Some(other) = installed(job, seen).filter(|it| it.image != image) {
        return Err(Halt::Fail(format!(
            "the machine may have installed {} since its last boot. Reboot it, and resume the operation",
            other.image
        )));
    }
    if job.entry.image.as_ref() == Some(&image) {
        let has_lifecycle = has_lifecycle(seen);
        let registration = upgrade.registration(&image, &seen.image);
        return Ok(Action::Pull {
            registration: registration.cloned().map(Box::new),
            fresh,
            image,
            has_lifecycle,
        });
    }
    let mut entry = job.at(Step::PullImage, None);
    entry.image = Some(image);
    let state = State::Advanced;
    Ok(Progress { entry, state }.into())
}

/// Determines what follows from a pull. The error is the answer of Talos.
pub fn pulled<F>(job: &Job, result: Result<(), String>) -> Progress<F> {
    match result {
        Ok(()) => {
            let mut progress = job.after(Step::PullImage, None);
            // A slow registry takes no time from the drain.
            progress.entry.started_at = Some(Time(job.now));
            progress
        }
        Err(why) => {
            let image = job.entry.image.as_deref().unwrap_or_default();
            job.halted(Halt::Fail(format!(
                "the machine could not pull {image}: {why}"
            )))
        }
    }
}

/// Returns the call that installs the image in this step, if there is one.
pub(super) fn call(job: &Job, step: Step, seen: &Running) -> Option<InstallCall> {
    job.upgrade().filter(|_| installed(job, seen).is_none())?;
    let voters = seen
        .etcd
        .iter()
        .flat_map(|it| &it.members)
        .filter(|it| !it.learner);
    match (step, has_lifecycle(seen)) {
        (Step::Install, true) => Some(InstallCall::Lifecycle),
        (Step::Reboot, false) => Some(InstallCall::Upgrade {
            power_cycle: job.cycles_power(),
            force: voters.count() == 2,
        }),
        _ => None,
    }
}

/// Returns the record of an installation on this boot.
pub(super) fn record(job: &Job, seen: &Running) -> InstallationRecord {
    InstallationRecord {
        image: job.entry.image.clone().unwrap_or_default(),
        boot_id: seen.boot_id.clone(),
        recorded_at: Some(Time(job.now)),
        ..InstallationRecord::default()
    }
}

/// Whether this version of Talos has only the older call, which always drains the Node.
pub fn always_drains(version: &str) -> bool {
    Minor::of(version).is_some_and(|minor| minor < LIFECYCLE)
}

/// Only the older call passes `machine.install.extraKernelArgs` to the installer.
fn has_lifecycle(seen: &Running) -> bool {
    !seen.settings.has_kernel_args && !always_drains(&seen.version)
}
