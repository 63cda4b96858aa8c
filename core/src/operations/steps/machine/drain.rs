//! Cordons the Node, and evicts its Pods.
//!
//! The step first checks that the machine may stop afterwards, so that no Node is drained in vain.

use super::returned::{has_already_rebooted, is_healthy_after_resume, resume_after_reboot};
use super::stop::{require_reported_boot, require_stoppable};
use super::upgrade::Software;
use super::wipe::{Whereabouts, awaits_first_etcd, locate_machine};
use crate::cluster::drain::Drain;
use crate::cluster::etcd::Etcd;
use crate::operations::steps::action::{Action, Decision, Drained};
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader, Report};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::NodeAddress;
use ichor_crds::conditions::machine::{DRAIN_BLOCKED, DRAINING};
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;

pub(in crate::operations::steps) struct DrainNode;

pub(in crate::operations::steps) enum Facts {
    /// The machine is in maintenance mode, so it counts as wiped [maintenance-is-wiped].
    Wiped,
    /// The machine is in maintenance mode at this other address [follow-moved-machines].
    Moved(NodeAddress),
    /// The machine has already rebooted, while the operation was paused or had failed.
    AlreadyRebooted { report: Report, is_healthy: bool },
    /// The machine runs with its configuration.
    Running {
        report: Report,
        baseline: Baseline,
        etcd: Option<Etcd>,
        /// `None` unless the task upgrades Talos.
        software: Option<Box<Software>>,
    },
}

#[async_trait]
impl PlainStep for DrainNode {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("draining", DRAINING, Purpose::Disrupt)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = match locate_machine(task, reader.cluster()?).await? {
            Whereabouts::Running(connection) => connection,
            Whereabouts::Wiped => return Ok(Facts::Wiped),
            Whereabouts::Moved(address) => return Ok(Facts::Moved(address)),
        };
        let report = connection.report().clone();
        if has_already_rebooted(task, &report) {
            let is_healthy = is_healthy_after_resume(task, &*connection).await?;
            return Ok(Facts::AlreadyRebooted { report, is_healthy });
        }
        let baseline = if task.reboots() {
            Baseline::read(task, &*connection).await?
        } else {
            Baseline::Unneeded
        };
        Ok(Facts::Running {
            report,
            baseline,
            etcd: connection.etcd().await?,
            software: Software::read_if_upgraded(task, &*connection)
                .await?
                .map(Box::new),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        match facts {
            Facts::Wiped => Ok(task.finished(None).into()),
            Facts::Moved(address) => Ok(task.unchanged(State::Moved(address)).into()),
            Facts::AlreadyRebooted { report, is_healthy } => {
                Ok(resume_after_reboot(task, &report, is_healthy)?.into())
            }
            Facts::Running {
                report,
                baseline,
                etcd,
                software,
            } => drain_running_machine(task, report, &baseline, etcd.as_ref(), software.as_deref()),
        }
    }
}

/// Checks that the machine may stop, and then drains its Node, unless the drain is skipped.
fn drain_running_machine<F: Proof>(
    task: &Task,
    report: Report,
    baseline: &Baseline,
    etcd: Option<&Etcd>,
    software: Option<&Software>,
) -> Decision<F> {
    require_reported_boot(task, &report)?;
    if let Some(software) = software
        && let Some(progress) = software.back_to_pull_if_outdated(task)?
    {
        return Ok(progress.into());
    }
    require_stoppable(task, &report, etcd)?;
    if let Some(progress) = baseline.interim_progress(task) {
        return Ok(progress.into());
    }
    let is_skipped = if task.wipes() {
        awaits_first_etcd(&report, etcd)
    } else {
        task.terms.skips_drain
    };
    if is_skipped {
        return Ok(task.finished(None).into());
    }
    Ok(match report.node_name {
        Some(node) => Action::Drain {
            node,
            boot_id: report.boot_id,
            then: Box::new(after_drain),
        },
        None => task.finished(None).into(),
    })
}

/// Returns the progress after one round of evictions. An error says why Kubernetes is unavailable.
fn after_drain<F>(task: &Task, result: Result<Drained, String>) -> Progress<F> {
    let halted = |halt: Halt| task.in_progress(State::Halted(halt));
    let Drained { cordoned, drain } = match result {
        Ok(drained) => drained,
        // Do not suggest `--no-drain`: a wipe always drains, and a policy has no such option.
        Err(why) if task.wipes() || task.terms.is_automatic => {
            return halted(Halt::wait(KUBERNETES_UNAVAILABLE, why));
        }
        Err(why) => {
            let text = format!(
                "{why}. If the API stays down, cancel the operation, and create it again with --no-drain"
            );
            return halted(Halt::wait(KUBERNETES_UNAVAILABLE, text));
        }
    };
    let mut progress = match drain {
        Drain::Done => task.finished(None),
        Drain::Waiting(text) => task.watching(&text),
        Drain::Blocked(why) if task.fails_if_blocked() => halted(Halt::Fail(why)),
        Drain::Blocked(why) => halted(Halt::wait(DRAIN_BLOCKED, why)),
    };
    progress.entry.cordoned = cordoned.or(progress.entry.cordoned);
    progress
}
