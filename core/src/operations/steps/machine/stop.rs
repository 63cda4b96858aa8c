//! The rules that hold before a machine is stopped. They also apply to the steps before the call, so that no machine is drained for nothing.

use super::members::{may_power_off, may_reboot, member_to_remove};
use crate::cluster::etcd::Etcd;
use crate::last_change::is_trying;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::Report;
use crate::operations::steps::task::Task;
use ichor_crds::MachineRole;
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::reclaim::NOT_READY;

/// Fails unless the stage of the machine and etcd allow that it stops. A worker has no `etcd`.
pub(super) fn require_stoppable(
    task: &Task,
    report: &Report,
    etcd: Option<&Etcd>,
) -> Result<(), StepError> {
    require_stage(report)?;
    // A reboot would undo a good try. A person may want that for one machine.
    if task.terms.is_rollout && is_trying(&task.machine) {
        return Err(StepError::wait(
            TRYING_NETWORK,
            "the machine has a change in try mode",
        ));
    }
    etcd.map_or(Ok(()), |etcd| require_quorum(task, etcd))
}

/// At other stages, Talos ignores a request [reset-when-booting-or-running].
pub(super) fn require_stage(report: &Report) -> Result<(), StepError> {
    if report.is_at("running") || report.is_at("booting") {
        return Ok(());
    }
    let stage = report.stage.as_deref().unwrap_or("unknown");
    let text = format!("the machine is at stage {stage}");
    Err(StepError::wait(NOT_READY, text))
}

/// Returns the boot ID for the record of a call.
pub(super) fn required_boot_id(report: &Report) -> Result<String, StepError> {
    let text = "the machine does not report its boot ID, which is needed to verify the request";
    let boot_id = report.boot_id.clone();
    boot_id.ok_or_else(|| StepError::wait(NOT_READY, text))
}

/// The reboot policy reboots a machine only from the boot on which it got its staged configuration.
pub(super) fn require_staged_boot(task: &Task, report: &Report) -> Result<(), StepError> {
    let staged = task.terms.staged.as_ref();
    if staged.is_some_and(|staged| staged.boot_id != report.boot_id) {
        let text = "the machine has rebooted since its configuration was staged";
        return Err(StepError::wait(NOT_READY, text));
    }
    Ok(())
}

/// Whether the request or the machine's spec rules out kexec.
pub(super) fn cycles_power(task: &Task) -> bool {
    task.terms.cycles_power || task.machine.spec.power_cycle == Some(true)
}

/// Fails unless etcd allows that a control plane stops or leaves.
fn require_quorum(task: &Task, etcd: &Etcd) -> Result<(), StepError> {
    let namespace = task.machine.metadata.namespace.as_deref();
    if task.terms.is_rollout && task.machine.spec.role == Some(MachineRole::Worker) {
        return Err(StepError::fail(
            "the machine is a control plane, but was approved as a worker, so other control planes could stop at the same time",
        ));
    }
    if task.wipes() {
        // This wait has a limit, so that the repair of that member does not start the wipe weeks later [consent-expires].
        if task.terms.is_replaced
            && let Some(why) = etcd.unhealthy_other(namespace)
        {
            return Err(StepError::wait(NOT_READY, why));
        }
        member_to_remove(etcd, &task.terms)?;
    } else if task.reboots() {
        may_reboot(etcd, task.terms.is_unasked, namespace)?;
    } else {
        may_power_off(etcd, namespace)?;
    }
    Ok(())
}
