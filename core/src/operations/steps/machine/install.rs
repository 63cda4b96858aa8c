//! Installs the new Talos image beside the running version, without a reboot.
//!
//! This needs the `LifecycleService` of Talos v1.13. Where Ichor must use the older `Upgrade` call,
//! this step installs nothing, and the step `Reboot` sends that call.

use super::returned::{has_already_rebooted, is_healthy_after_resume, resume_after_reboot};
use super::stop::{require_stoppable, required_boot_id};
use super::upgrade::{Software, install_order};
use crate::cluster::etcd::Etcd;
use crate::common::time::{elapsed, in_words};
use crate::operations::steps::Step;
use crate::operations::steps::action::Decision;
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::effect::has_finished_reboot;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Connection, Proof, Reader, Report};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{InstallCall, Method};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::conditions::operation::UPGRADING;
use ichor_crds::{InstallationRecord, MachineOperationStatus};

pub(in crate::operations::steps) struct Install;

pub(in crate::operations::steps) struct Facts<F> {
    machine: Machine,
    etcd: Option<Etcd>,
    /// The proof that the machine was just read. It holds the connection for the call.
    fresh: F,
}

/// What the step reads from the machine, both before and after its call.
pub(in crate::operations::steps) struct Machine {
    report: Report,
    /// Why the machine fails the health check; `None` if it is healthy.
    problem: Option<String>,
    software: Software,
}

#[async_trait]
impl CallingStep for Install {
    const METHODS: &'static [Method] = &[Method::Install];

    type Facts<F: Proof> = Facts<F>;
    type Evidence = Machine;

    fn declaration(&self) -> Declaration {
        Declaration::new("installing", UPGRADING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        Ok(Facts {
            machine: Machine::read(task, &*connection).await?,
            etcd: connection.etcd().await?,
            fresh: connection.into_fresh(),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        let Facts {
            machine,
            etcd,
            fresh,
        } = facts;
        if let Some(progress) = machine.progress_if_installed(task)? {
            return Ok(progress.into());
        }
        if let Some(progress) = machine.software.back_to_pull_if_outdated(task)? {
            return Ok(progress.into());
        }
        require_stoppable(task, &machine.report, etcd.as_ref())?;
        if let Some(progress) =
            Baseline::from_problem(machine.problem.as_deref()).interim_progress(task)
        {
            return Ok(progress.into());
        }
        if !machine.software.uses_lifecycle_api() {
            return Ok(task.finished(None).into());
        }
        let boot_id = required_boot_id(&machine.report)?;
        let order = install_order(task, &machine.report, fresh, InstallCall::Lifecycle);
        let mut progress = self.record(task, order)?;
        progress.entry.boot_id = Some(boot_id);
        Ok(progress.into())
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        Machine::read(task, &*connection).await
    }

    fn judge<F>(&self, task: &Task, machine: Machine) -> Result<Progress<F>, StepError> {
        if let Some(progress) = machine.progress_if_installed(task)? {
            return Ok(progress);
        }
        // The TalosMachine has no installation record for this boot. Ichor writes that record
        // before it sends the request, and removes it if the machine refuses. So the request was
        // either not sent yet, or refused.
        if task.waited >= task.limits.observe {
            return Err(StepError::fail(
                "recorded, not observed: the machine has not installed the image",
            ));
        }
        Ok(task.watching("the request is recorded"))
    }

    /// Only the next boot shows what the installer has done, so wait until the machine has
    /// rebooted.
    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, _: &Etcd) -> bool {
        has_finished_reboot(entry, presence)
    }
}

impl Machine {
    async fn read<F>(task: &Task, connection: &dyn Connection<F>) -> Result<Self, StepError> {
        if has_already_rebooted(task, connection.report()) {
            is_healthy_after_resume(task, connection).await?;
        }
        Ok(Self {
            report: connection.report().clone(),
            problem: connection.health_problem().await?,
            software: Software::read(task, connection).await?,
        })
    }

    /// Returns the progress if the machine has already rebooted, needs no installation, or has an
    /// installation record for this boot. Returns `None` if the image must still be installed.
    fn progress_if_installed<F>(&self, task: &Task) -> Result<Option<Progress<F>>, StepError> {
        if has_already_rebooted(task, &self.report) {
            return resume_after_reboot(task, &self.report, self.problem.is_none()).map(Some);
        }
        if self.software.is_up_to_date()? {
            return Ok(Some(task.continue_after(Step::Verify.id(), None)));
        }
        let installed = self.software.installation.as_ref();
        Ok(installed.map(|record| await_installer(task, record)))
    }
}

/// Waits until the recorded installation has completed.
///
/// The installer keeps running if the connection breaks. So if its response is missing, the step
/// waits for `limits.overdue` and then continues. The next boot shows whether the installation has
/// worked.
fn await_installer<F>(task: &Task, record: &InstallationRecord) -> Progress<F> {
    let age = record
        .recorded_at
        .as_ref()
        .map(|time| elapsed(time.0, task.now));
    if record.completed_at.is_none() && age.is_some_and(|age| age < task.limits.overdue) {
        let limit = in_words(task.limits.overdue);
        return task.watching(&format!(
            "the installer has not responded, so Ichor gives it {limit} before the reboot"
        ));
    }
    let mut progress = task.finished(None);
    progress.entry.boot_id.clone_from(&record.boot_id);
    progress
}
