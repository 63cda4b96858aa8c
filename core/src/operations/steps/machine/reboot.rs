//! Reboots the machine.
//!
//! Just before the call, the step has the machine's pending change staged (see `delivery`).
//!
//! The step ends when the machine is back, and is as healthy as before. In an upgrade that must use
//! Talos's older `Upgrade` call, the same request also installs the image.

use super::delivery;
use super::returned::{
    await_health, crash_loop, has_already_rebooted, is_healthy_after_resume, resume_after_reboot,
};
use super::stop::{cycles_power, require_reported_boot, require_stoppable, required_boot_id};
use super::upgrade::{
    ADVICE_IF_BOOT_STALLS, ADVICE_IF_MACHINE_STAYS_DOWN, ADVICE_IF_TALOS_HANGS, Software,
    install_order,
};
use crate::cluster::etcd::Etcd;
use crate::common::time::{elapsed, in_words};
use crate::operations::steps::action::Decision;
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::effect::{LOST_CONFIGURATION, WaitState, has_finished_reboot};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, Proof, Reader, Report};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{Cause, EtcdAnswer, InstallCall, Method, Order, Power, Stage};
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::machine::{CHANGE_PENDING, REBOOTING};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub(in crate::operations::steps) struct Reboot;

pub(in crate::operations::steps) enum Facts<F> {
    /// The reboot was meant to activate a staged configuration, which is no longer wanted. This is
    /// read from the API server, because the machine's status may lag seconds behind a revert.
    Unwanted,
    /// The machine has already rebooted, while the operation was paused or had failed.
    AlreadyRebooted { report: Report, is_healthy: bool },
    /// The machine has yet to reboot.
    Running(Box<Machine<F>>),
}

pub(in crate::operations::steps) struct Machine<F> {
    report: Report,
    baseline: Baseline,
    etcd: Option<Etcd>,
    /// `None` unless the task upgrades Talos.
    software: Option<Software>,
    /// The proof that the machine was just read. It holds the connection for the call.
    fresh: F,
}

pub(in crate::operations::steps) enum Evidence {
    /// The machine has finished its new boot. `problem` says why it fails the health check.
    Back { problem: Option<String> },
    /// The machine is on a new boot, but is still starting. The text says why it is not healthy
    /// yet.
    Booting(String),
    /// The machine is on a new boot, on which it will not become healthy. The text names what keeps
    /// exiting.
    CrashLoop(String),
    /// Something responds at the machine's address, but its identity or a certificate is wrong. The
    /// text includes the remedy.
    Unusable(String),
    /// The machine is not back yet. The value says what responds at its address, if anything.
    NotBack(Presence),
}

#[async_trait]
impl CallingStep for Reboot {
    const METHODS: &'static [Method] = &[Method::Reboot, Method::Upgrade];

    type Facts<F: Proof> = Facts<F>;
    type Evidence = Evidence;

    fn declaration(&self) -> Declaration {
        Declaration::new("rebooting", REBOOTING, Purpose::Reboot)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        if delivery::needs_live_check(task) && !reader.is_staged_config_wanted(task).await? {
            return Ok(Facts::Unwanted);
        }
        let connection = reader.connect(task).await?.required()?;
        let report = connection.report().clone();
        if has_already_rebooted(task, &report) {
            let is_healthy = is_healthy_after_resume(task, &*connection).await?;
            return Ok(Facts::AlreadyRebooted { report, is_healthy });
        }
        Ok(Facts::Running(Box::new(Machine {
            report,
            // The health check may wait for the Kubernetes API. It comes first, so that the etcd
            // members are still current when the reboot is sent.
            baseline: Baseline::read(task, &*connection).await?,
            etcd: connection.etcd().await?,
            software: Software::read_if_upgraded(task, &*connection).await?,
            fresh: connection.into_fresh(),
        })))
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        match facts {
            Facts::Unwanted => Err(StepError::wait(
                CHANGE_PENDING,
                "its configuration or the reboot policy has just changed",
            )),
            Facts::AlreadyRebooted { report, is_healthy } => {
                Ok(resume_after_reboot(task, &report, is_healthy)?.into())
            }
            Facts::Running(machine) => reboot(task, *machine),
        }
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        let reader = reader.cluster()?;
        let presence = reader.probe_address(task).await?.presence;
        let effect = Call::from(&task.entry).judge(&presence);
        if effect == Effect::Unknown {
            let contact = StepError::catch_halt(reader.connect(task).await)?;
            if let Ok(Contact::Failed(failure)) = contact
                && matches!(failure.cause, Cause::InvalidAddress | Cause::Rejected)
            {
                return Ok(Evidence::Unusable(failure.message));
            }
        }
        let Effect::Rebooted { stage, .. } = effect else {
            return Ok(Evidence::NotBack(presence));
        };
        let problem = match reader.connect(task).await? {
            Contact::Made(connection) => {
                let problem = connection.health_problem().await?;
                if problem.is_some()
                    && let Some(why) = crash_loop(task, &*connection).await?
                {
                    return Ok(Evidence::CrashLoop(why));
                }
                problem
            }
            Contact::Failed(failure) => Some(failure.message),
        };
        if stage == Stage::Running {
            return Ok(Evidence::Back { problem });
        }
        Ok(match problem {
            Some(why) => Evidence::Booting(why),
            None => Evidence::NotBack(presence),
        })
    }

    fn is_on_new_boot(evidence: &Evidence) -> bool {
        matches!(
            evidence,
            Evidence::Back { .. } | Evidence::Booting(_) | Evidence::CrashLoop(_)
        )
    }

    fn judge<F>(&self, task: &Task, evidence: Evidence) -> Result<Progress<F>, StepError> {
        let presence = match evidence {
            Evidence::Back {
                problem: Some(problem),
            } => return await_health(task, &problem),
            Evidence::Back { problem: None } => return Ok(finish_when_settled(task)),
            Evidence::Booting(why) => return await_boot(task, &why),
            // Keep waiting: a machine that is starting may not have reached its time server yet,
            // and a wrong clock makes valid certificates fail.
            Evidence::Unusable(why) if task.waited < task.limits.overdue => {
                return Ok(task.watching(&why));
            }
            // The failure also ends the time for which the machine's change gets no verdict.
            Evidence::Unusable(why) | Evidence::CrashLoop(why) => return Err(StepError::Fail(why)),
            Evidence::NotBack(presence) => presence,
        };
        let wait_state = match Call::from(&task.entry).judge(&presence) {
            Effect::Wiped | Effect::StillInMaintenance => {
                return Err(StepError::fail(LOST_CONFIGURATION));
            }
            Effect::NotBegun => WaitState::NotBegun,
            Effect::Begun(_) => WaitState::Stopping,
            Effect::Away | Effect::Unknown => WaitState::Away,
            Effect::Rebooted { .. } => WaitState::Starting,
        };
        let remedy = if presence.is_silent() {
            remedy_for_silence(task)
        } else {
            String::new()
        };
        wait_state.progress(task, &presence, &remedy)
    }

    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, _: &Etcd) -> bool {
        has_finished_reboot(entry, presence)
    }
}

/// Checks that the machine may stop, and records the call that reboots it.
fn reboot<F>(task: &Task, machine: Machine<F>) -> Decision<F> {
    let Machine {
        report,
        baseline,
        etcd,
        software,
        fresh,
    } = machine;
    require_reported_boot(task, &report)?;
    if let Some(software) = &software
        && let Some(progress) = software.back_to_pull_if_outdated(task)?
    {
        return Ok(progress.into());
    }
    require_stoppable(task, &report, etcd.as_ref())?;
    let boot_id = required_boot_id(&report)?;
    if let Some(progress) = baseline.interim_progress(task) {
        return Ok(progress.into());
    }
    if let Some(progress) = delivery::interim_progress(task, &boot_id)? {
        return Ok(progress.into());
    }
    let uses_upgrade_call = software
        .is_some_and(|software| software.installation.is_none() && !software.uses_lifecycle_api());
    let order = if uses_upgrade_call {
        let voters = etcd
            .iter()
            .flat_map(|etcd| &etcd.members)
            .filter(|member| !member.learner)
            .count();
        let call = InstallCall::Upgrade {
            power_cycle: cycles_power(task),
            // Talos's own check of etcd refuses every cluster with two members.
            force: voters == 2,
        };
        install_order(task, &report, fresh, call)
    } else {
        let power = Power::Reboot {
            cycle: cycles_power(task),
            forfeits: etcd.as_ref().is_some_and(may_lead_others),
        };
        Order::Power(fresh, power)
    };
    let mut progress = Reboot.record(task, order)?;
    progress.entry.boot_id = Some(boot_id);
    delivery::note_outcome(task, &mut progress.entry);
    Ok(progress.into())
}

/// Whether the machine could be the leader of an etcd with other members. Such a machine gives up
/// the leadership before it reboots [talos-etcd].
fn may_lead_others(etcd: &Etcd) -> bool {
    etcd.answer == EtcdAnswer::Answers && etcd.members.len() > 1
}

/// Ends the step for a machine that is back and healthy.
///
/// A machine of the reboot policy, and the first worker to boot a change, must first stay healthy for
/// `limits.settle`, before other machines follow.
fn finish_when_settled<F>(task: &Task) -> Progress<F> {
    let healthy_since = task.entry.healthy_since.clone().unwrap_or(Time(task.now));
    let must_settle = task.terms.must_settle || task.terms.policy_reboot.is_some();
    if !must_settle || elapsed(healthy_since.0, task.now) >= task.limits.settle {
        return task.finished(None);
    }
    let mut progress = task.watching(&format!(
        "the machine has rebooted, and must stay healthy for {} before others follow",
        in_words(task.limits.settle)
    ));
    progress.entry.healthy_since = Some(healthy_since);
    progress
}

/// Waits for a machine that is on a new boot, but is not healthy yet because of `problem`.
fn await_boot<F>(task: &Task, problem: &str) -> Result<Progress<F>, StepError> {
    let remedy = if task.terms.upgrade.is_some() {
        ADVICE_IF_BOOT_STALLS
    } else {
        ""
    };
    let general_text = WaitState::Starting
        .wait_message(task, &format!(": {problem}{remedy}"))
        .map_err(StepError::Fail)?;
    // During a normal boot, the problem changes every few seconds. Report it only if the boot
    // takes long.
    let text = if task.waited < task.limits.observe {
        general_text
    } else {
        problem
    };
    Ok(task.watching(text))
}

/// Returns the advice to append to the failure if the machine does not respond after its reboot.
fn remedy_for_silence(task: &Task) -> String {
    if task.terms.upgrade.is_some() {
        format!(". {ADVICE_IF_MACHINE_STAYS_DOWN}. {ADVICE_IF_TALOS_HANGS}")
    } else if cycles_power(task) {
        ". If the machine stays down, switch it off and on".to_owned()
    } else {
        format!(". {ADVICE_IF_MACHINE_STAYS_DOWN}")
    }
}
