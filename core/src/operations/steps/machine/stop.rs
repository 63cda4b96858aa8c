//! The checks that must pass before a machine is rebooted, powered off or wiped.
//!
//! The steps that lead up to the call run these checks, too, so that no Node is drained for a
//! machine that may not stop.

use super::delivery::require_unpaused;
use super::members::{may_power_off, may_reboot, member_to_remove};
use crate::cluster::etcd::Etcd;
use crate::last_change::is_trying;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::Report;
use crate::operations::steps::task::Task;
use crate::operations::steps::verdict::would_fail_trial;
use ichor_crds::MachineRole;
use ichor_crds::conditions::machine::{CHANGE_PENDING, TRYING_NETWORK};
use ichor_crds::conditions::reclaim::NOT_READY;

/// Returns an error unless the machine may stop now, judged by its stage, its last change, and the
/// quorum of etcd. `etcd` is `None` for a worker.
pub(super) fn require_stoppable(
    task: &Task,
    report: &Report,
    etcd: Option<&Etcd>,
) -> Result<(), StepError> {
    require_stage(report)?;
    require_verdict(task)?;
    require_unpaused(task)?;
    etcd.map_or(Ok(()), |etcd| require_quorum(task, etcd))
}

/// Waits while stopping the machine would make its last change fail, even if that change works
/// [trial-before-stop].
pub(super) fn require_verdict(task: &Task) -> Result<(), StepError> {
    // The user may reboot a single machine in order to discard a change that is in try mode.
    let may_discard_try = task.reboots() && !task.terms.is_rollout;
    if is_trying(&task.machine) && !may_discard_try {
        return Err(StepError::wait(
            TRYING_NETWORK,
            "the machine has a change in try mode",
        ));
    }
    if would_fail_trial(task) {
        return Err(StepError::wait(
            CHANGE_PENDING,
            "Ichor first checks whether the machine works with its last change. That usually takes a minute",
        ));
    }
    Ok(())
}

/// Waits unless the machine is at the stage `running` or `booting`. At other stages, Talos drops
/// the request [reset-when-booting-or-running].
pub(super) fn require_stage(report: &Report) -> Result<(), StepError> {
    if report.is_at("running") || report.is_at("booting") {
        return Ok(());
    }
    let stage = report.stage.as_deref().unwrap_or("unknown");
    let text = format!("the machine is at stage {stage}");
    Err(StepError::wait(NOT_READY, text))
}

/// Returns the boot ID to store with the record of a call. A different boot ID later shows that the
/// machine has rebooted [verify-the-effect].
pub(super) fn required_boot_id(report: &Report) -> Result<String, StepError> {
    let text = "the machine does not report its boot ID, which is needed to verify the request";
    report
        .boot_id
        .clone()
        .ok_or_else(|| StepError::wait(NOT_READY, text))
}

/// Keeps the reboot policy from a machine that has rebooted since it reported its pending change. That
/// boot may have activated the change.
pub(super) fn require_reported_boot(task: &Task, report: &Report) -> Result<(), StepError> {
    if let Some(reboot) = &task.terms.policy_reboot
        && reboot.boot_id != report.boot_id
    {
        let text = "the machine has rebooted since Ichor has compared its configuration";
        return Err(StepError::wait(NOT_READY, text));
    }
    Ok(())
}

/// Whether the machine must reboot through its firmware instead of with kexec. The operation or the
/// machine's spec can ask for that.
pub(super) fn cycles_power(task: &Task) -> bool {
    task.terms.cycles_power || task.machine.spec.power_cycle == Some(true)
}

/// Returns an error unless etcd can do without this control plane [keep-quorum].
fn require_quorum(task: &Task, etcd: &Etcd) -> Result<(), StepError> {
    let namespace = task.machine.metadata.namespace.as_deref();
    if task.terms.is_rollout && task.machine.spec.role == Some(MachineRole::Worker) {
        return Err(StepError::fail(
            "the machine is a control plane, but was approved as a worker, so other control planes could stop at the same time",
        ));
    }
    if task.wipes() {
        // A replacement waits until all other members are healthy. A wait with the reason
        // `NOT_READY` has a time limit [consent-expires]. Without the limit, repairing the other
        // member weeks later would start the wipe.
        if task.terms.is_replaced
            && let Some(why) = etcd.unhealthy_other(namespace)
        {
            return Err(StepError::wait(NOT_READY, why));
        }
        // Only the refusal matters here. The step `LeaveEtcd` or `Reset` removes the member.
        member_to_remove(etcd, &task.terms, namespace)?;
    } else if task.reboots() {
        may_reboot(etcd, task.terms.is_automatic, namespace)?;
    } else {
        may_power_off(etcd, namespace)?;
    }
    Ok(())
}
