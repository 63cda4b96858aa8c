//! Reboots the machine. With the older call of an upgrade, Talos installs the image in the same request.

use super::returned::{has_returned, returned, unhealthy};
use super::stop::{cycles_power, require_staged_boot, require_stoppable, required_boot_id};
use super::upgrade::{IF_A_SERVICE_WAITS, IF_IT_HANGS, IF_IT_STAYS_DOWN, Software, installation};
use crate::cluster::etcd::Etcd;
use crate::common::time::elapsed;
use crate::operations::steps::action::Decision;
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::effect::{LOST_CONFIGURATION, Pending, is_back};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, Proof, Reader, Report};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{Cause, EtcdAnswer, InstallCall, Method, Order, Power, Stage};
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::machine::{CLUSTER_TRANSITIONING, REBOOTING};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub(in crate::operations::steps) struct Reboot;

pub(in crate::operations::steps) enum Facts<F> {
    /// The objects no longer ask for the staged configuration. The status of the machine may be seconds behind a revert.
    Unwanted,
    /// The machine has rebooted already.
    Returned {
        report: Report,
        is_healthy: bool,
    },
    Running(Box<Machine<F>>),
}

pub(in crate::operations::steps) struct Machine<F> {
    report: Report,
    baseline: Baseline,
    etcd: Option<Etcd>,
    /// Only an upgrade of Talos has this.
    software: Option<Software>,
    fresh: F,
}

pub(in crate::operations::steps) enum Evidence {
    /// The machine runs on a new boot, with this result of the health check.
    Back { problem: Option<String> },
    /// The machine is on a new boot, and has not finished it for this reason.
    Booting(String),
    /// Something answers, but its identity or a certificate is wrong. The text has the remedy.
    Unusable(String),
    /// It is not back yet, and this answers at its address.
    Awaited(Presence),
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
        let is_first_request = task.entry.recorded_request.is_none();
        if task.terms.staged.is_some() && is_first_request && !reader.is_staged_wanted(task).await?
        {
            return Ok(Facts::Unwanted);
        }
        let connection = reader.connect(task).await?.required()?;
        let report = connection.report().clone();
        if has_returned(task, &report) {
            let is_healthy = connection.problem().await?.is_none();
            return Ok(Facts::Returned { report, is_healthy });
        }
        Ok(Facts::Running(Box::new(Machine {
            report,
            // This may wait for the Kubernetes API, so it comes before the members of etcd.
            baseline: Baseline::read(task, &*connection).await?,
            etcd: connection.etcd().await?,
            software: Software::read_if_upgraded(task, &*connection).await?,
            fresh: connection.into_fresh(),
        })))
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        match facts {
            Facts::Unwanted => Err(StepError::wait(
                CLUSTER_TRANSITIONING,
                "its configuration or the reboot policy has just changed",
            )),
            Facts::Returned { report, is_healthy } => {
                Ok(returned(task, &report, is_healthy)?.into())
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
        let presence = reader.sighting(task).await?.presence;
        let effect = Call::from(&task.entry).judge(&presence);
        if effect == Effect::Unknown {
            let contact = StepError::as_fact(reader.connect(task).await)?;
            if let Ok(Contact::Failed(failure)) = contact
                && matches!(failure.cause, Cause::InvalidAddress | Cause::Rejected)
            {
                return Ok(Evidence::Unusable(failure.message));
            }
        }
        let Effect::Rebooted { stage, .. } = effect else {
            return Ok(Evidence::Awaited(presence));
        };
        let problem = match reader.connect(task).await? {
            Contact::Made(connection) => connection.problem().await?,
            Contact::Failed(failure) => Some(failure.message),
        };
        Ok(match problem {
            _ if stage == Stage::Running => Evidence::Back { problem },
            Some(why) => Evidence::Booting(why),
            None => Evidence::Awaited(presence),
        })
    }

    fn has_booted(evidence: &Evidence) -> bool {
        matches!(evidence, Evidence::Back { .. } | Evidence::Booting(_))
    }

    fn judge<F>(&self, task: &Task, evidence: Evidence) -> Result<Progress<F>, StepError> {
        let presence = match evidence {
            Evidence::Back {
                problem: Some(problem),
            } => return unhealthy(task, &problem),
            Evidence::Back { problem: None } => return Ok(settled(task)),
            Evidence::Booting(why) => {
                let remedy = if task.terms.upgrade.is_some() {
                    IF_A_SERVICE_WAITS
                } else {
                    ""
                };
                let text = Pending::Starting.text(task, &format!(": {why}{remedy}"));
                let text = text.map_err(StepError::Fail)?;
                // In a usual boot, the reason changes every few seconds.
                return Ok(task.watching(if task.waited < task.limits.observe {
                    text
                } else {
                    &why
                }));
            }
            // A machine that starts may not have found its time server yet.
            Evidence::Unusable(why) if task.waited < task.limits.overdue => {
                return Ok(task.watching(&why));
            }
            Evidence::Unusable(why) => return Err(StepError::Fail(why)),
            Evidence::Awaited(presence) => presence,
        };
        let pending = match Call::from(&task.entry).judge(&presence) {
            Effect::Wiped | Effect::StillInMaintenance => {
                return Err(StepError::fail(LOST_CONFIGURATION));
            }
            Effect::NotBegun => Pending::NotBegun,
            Effect::Begun(_) => Pending::Stopping,
            Effect::Away | Effect::Unknown => Pending::Away,
            Effect::Rebooted { .. } => Pending::Starting,
        };
        let remedy = match task.terms.upgrade {
            _ if !presence.is_silent() => String::new(),
            Some(_) => format!(". {IF_IT_STAYS_DOWN}. {IF_IT_HANGS}"),
            None if cycles_power(task) => String::new(),
            None => format!(". {IF_IT_STAYS_DOWN}"),
        };
        pending.progress(task, &presence, &remedy)
    }

    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, _: &Etcd) -> bool {
        is_back(entry, presence)
    }
}

fn reboot<F>(task: &Task, machine: Machine<F>) -> Decision<F> {
    let Machine {
        report,
        baseline,
        etcd,
        software,
        fresh,
    } = machine;
    require_staged_boot(task, &report)?;
    if let Some(software) = &software
        && let Some(progress) = software.pull_again(task)?
    {
        return Ok(progress.into());
    }
    require_stoppable(task, &report, etcd.as_ref())?;
    let boot_id = required_boot_id(&report)?;
    if let Some(progress) = baseline.progress(task) {
        return Ok(progress.into());
    }
    let installs =
        software.is_some_and(|software| software.installed.is_none() && !software.has_lifecycle());
    let order = if installs {
        let members = etcd.iter().flat_map(|etcd| &etcd.members);
        let call = InstallCall::Upgrade {
            power_cycle: cycles_power(task),
            force: members.filter(|member| !member.learner).count() == 2,
        };
        installation(task, &report, fresh, call)
    } else {
        let power = Power::Reboot {
            cycle: cycles_power(task),
            forfeits: etcd.as_ref().is_some_and(may_lead_others),
        };
        Order::Power(fresh, power)
    };
    let mut progress = Reboot.record(task, order)?;
    progress.entry.boot_id = Some(boot_id);
    Ok(progress.into())
}

/// Whether the machine could be the leader of other members.
fn may_lead_others(etcd: &Etcd) -> bool {
    etcd.answer == EtcdAnswer::Answers && etcd.members.len() > 1
}

/// After a change of its configuration, a machine must stay healthy for a while before others follow.
fn settled<F>(task: &Task) -> Progress<F> {
    let since = task.entry.healthy_since.clone().unwrap_or(Time(task.now));
    let must_settle = task.terms.must_settle || task.terms.staged.is_some();
    if !must_settle || elapsed(since.0, task.now) >= task.limits.settle {
        return task.finished(None);
    }
    let mut progress =
        task.watching("the machine has rebooted, and must stay healthy before others follow");
    progress.entry.healthy_since = Some(since);
    progress
}
