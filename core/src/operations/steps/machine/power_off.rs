//! Switches the machine off.

use super::stop::{require_stoppable, required_boot_id};
use crate::cluster::etcd::Etcd;
use crate::machines::staged_warning;
use crate::operations::steps::Step;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::effect::{Pending, is_back};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, Proof, Reader, Report, Sighting};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::{Cause, Method, Order, Power, ReadFailure};
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::operation::POWERING_OFF;
use std::time::Duration;

pub(in crate::operations::steps) struct PowerOff;

#[expect(clippy::large_enum_variant, reason = "there is one, for a moment")]
pub(in crate::operations::steps) enum Facts<F> {
    Silent {
        failure: ReadFailure,
        silent_for: Duration,
    },
    Running {
        report: Report,
        etcd: Option<Etcd>,
        fresh: F,
    },
}

#[async_trait]
impl CallingStep for PowerOff {
    const METHODS: &'static [Method] = &[Method::Shutdown];

    type Facts<F: Proof> = Facts<F>;
    type Evidence = Sighting;

    fn declaration(&self) -> Declaration {
        Declaration::new("powering off", POWERING_OFF, Purpose::PowerOff)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let connection = match reader.connect(task).await? {
            Contact::Made(connection) => connection,
            Contact::Failed(failure) if failure.cause == Cause::Unreachable => {
                let silent_for = reader.silent_for(task);
                return Ok(Facts::Silent {
                    failure,
                    silent_for,
                });
            }
            Contact::Failed(failure) => return Err(failure.into()),
        };
        Ok(Facts::Running {
            report: connection.report().clone(),
            etcd: connection.etcd().await?,
            fresh: connection.into_fresh(),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        match facts {
            // The request of an earlier attempt was carried out later than expected.
            Facts::Silent { silent_for, .. }
                if silent_for.min(task.waited) >= task.limits.silence
                    && Step::PowerOff.was_requested(&task.entry) =>
            {
                Ok(finished(task).into())
            }
            Facts::Silent { failure, .. } => Err(failure.into()),
            Facts::Running {
                report,
                etcd,
                fresh,
            } => {
                require_stoppable(task, &report, etcd.as_ref())?;
                let boot_id = required_boot_id(&report)?;
                // Its Pods were evicted before.
                let order = Order::Power(fresh, Power::Shutdown { force: true });
                let mut progress = self.record(task, order)?;
                progress.entry.boot_id = Some(boot_id);
                Ok(progress.into())
            }
        }
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        reader.cluster()?.sighting(task).await
    }

    fn judge<F>(&self, task: &Task, sighting: Sighting) -> Result<Progress<F>, StepError> {
        let pending = match Call::from(&task.entry).judge(&sighting.presence) {
            // Talos turns a shutdown that fails into a reboot, and somebody may be about to pull the plug.
            Effect::Rebooted { .. } | Effect::Wiped => {
                return Err(StepError::fail(
                    "the machine runs again on a new boot, so it is not powered off. Resume the operation to power it off again, or cancel the operation",
                ));
            }
            // "a brief network loss does not count" (record 0067).
            Effect::Away if sighting.silent_for >= task.limits.silence => {
                return Ok(finished(task));
            }
            Effect::NotBegun => Pending::NotBegun,
            Effect::Begun(_) => Pending::Stopping,
            Effect::Away | Effect::Unknown | Effect::StillInMaintenance => Pending::Away,
        };
        pending.progress(task, &sighting.presence, "")
    }

    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, _: &Etcd) -> bool {
        is_back(entry, presence)
    }
}

fn finished<F>(task: &Task) -> Progress<F> {
    let note = staged_warning(&task.machine).map(|warning| format!("But {warning}"));
    let mut progress = task.finished(note.as_deref());
    progress.entry.warned = Some(true);
    progress
}
