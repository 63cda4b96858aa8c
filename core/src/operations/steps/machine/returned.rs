//! Decides about a machine that has rebooted.

use crate::operations::steps::Step;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::Report;
use crate::operations::steps::task::{Progress, Task};

/// Whether the machine has rebooted while its step was failed or paused.
pub(super) fn has_returned(task: &Task, report: &Report) -> bool {
    let boots = task.entry.boot_id.as_ref().zip(report.boot_id.as_ref());
    let is_new_boot = boots.is_some_and(|(recorded, current)| recorded != current);
    let was_asked = Step::Reboot.was_requested(&task.entry) || task.terms.upgrade.is_some();
    is_new_boot && was_asked
}

/// Decides about such a machine. A resume accepts it as it is, unless other machines follow.
pub(super) fn returned<F>(
    task: &Task,
    report: &Report,
    is_healthy: bool,
) -> Result<Progress<F>, StepError> {
    if !task.terms.is_rollout || is_healthy {
        return Ok(task.after(Step::Reboot.id(), None));
    }
    if !report.is_at("running") && task.waited < task.limits.overdue {
        return Ok(task.watching_at(Step::Reboot.id(), "the machine is starting"));
    }
    unhealthy(
        task,
        "it does not pass the health check; ichor machine show says why",
    )
}

/// Waits until a machine that has rebooted is as healthy as before [one-health-check].
pub(super) fn unhealthy<F>(task: &Task, problem: &str) -> Result<Progress<F>, StepError> {
    if task.entry.was_healthy != Some(true) {
        let note = format!("It is not healthy yet: {problem}");
        return Ok(task.after(Step::Reboot.id(), Some(&note)));
    }
    if task.waited >= task.limits.overdue {
        return Err(StepError::Fail(format!(
            "the machine has rebooted, but is not healthy: {problem}. Repair it, and resume the operation to uncordon its Node"
        )));
    }
    Ok(task.watching_at(Step::Reboot.id(), problem))
}
