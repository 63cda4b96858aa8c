//! Shuts a machine down, and waits until it has stopped responding.

use super::stop::{require_stoppable, required_boot_id};
use crate::cluster::etcd::Etcd;
use crate::machines::staged_warning;
use crate::operations::steps::Step;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::effect::{WaitState, has_finished_reboot};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{AddressProbe, Contact, Proof, Reader, Report};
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
    /// The machine is unreachable, so it may be off already.
    Silent {
        failure: ReadFailure,
        silent_for: Duration,
    },
    /// The machine responds, and runs with its configuration.
    Running {
        report: Report,
        etcd: Option<Etcd>,
        /// The proof that the machine was just read. It holds the connection for the call.
        fresh: F,
    },
}

#[async_trait]
impl CallingStep for PowerOff {
    const METHODS: &'static [Method] = &[Method::Shutdown];

    type Facts<F: Proof> = Facts<F>;
    type Evidence = AddressProbe;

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
            // An earlier attempt has requested the shutdown, and the machine has carried it out
            // after that attempt gave up.
            Facts::Silent { silent_for, .. }
                if silent_for.min(task.waited) >= task.limits.silence
                    && Step::PowerOff.was_requested(&task.entry) =>
            {
                Ok(finish_powered_off(task).into())
            }
            Facts::Silent { failure, .. } => Err(failure.into()),
            Facts::Running {
                report,
                etcd,
                fresh,
            } => {
                require_stoppable(task, &report, etcd.as_ref())?;
                let boot_id = required_boot_id(&report)?;
                // `force` skips Talos's own drain, because draining is the job of Ichor's earlier
                // step.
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
        reader.cluster()?.probe_address(task).await
    }

    fn judge<F>(&self, task: &Task, probe: AddressProbe) -> Result<Progress<F>, StepError> {
        let wait_state = match Call::from(&task.entry).judge(&probe.presence) {
            // Talos reboots the machine if its shutdown fails. Report that as a failure, because
            // the user may be about to unplug a machine that is running.
            Effect::Rebooted { .. } | Effect::Wiped => {
                return Err(StepError::fail(
                    "the machine runs again on a new boot, so it is not powered off. Resume the operation to power it off again, or cancel the operation",
                ));
            }
            // A short network outage must not count as a shutdown, so the machine has to stay
            // silent for `limits.silence` (record 0067).
            Effect::Away if probe.silent_for >= task.limits.silence => {
                return Ok(finish_powered_off(task));
            }
            Effect::NotBegun => WaitState::NotBegun,
            Effect::Begun(_) => WaitState::Stopping,
            Effect::Away | Effect::Unknown | Effect::StillInMaintenance => WaitState::Away,
        };
        wait_state.progress(task, &probe.presence, "")
    }

    fn has_had_effect(entry: &MachineOperationStatus, presence: &Presence, _: &Etcd) -> bool {
        has_finished_reboot(entry, presence)
    }
}

/// Ends the step, with a warning if the machine will boot a staged configuration.
fn finish_powered_off<F>(task: &Task) -> Progress<F> {
    let note = staged_warning(&task.machine).map(|warning| format!("But {warning}"));
    let mut progress = task.finished(note.as_deref());
    progress.entry.off_on_purpose = true;
    progress
}
