//! Decides how a task continues after its machine has rebooted.

use crate::operations::steps::Step;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Connection, Report};
use crate::operations::steps::task::{Progress, Task};

/// Whether the machine has already made the reboot that its task needs. That happens if the machine
/// comes back while the operation is paused or has failed.
pub(super) fn has_already_rebooted(task: &Task, report: &Report) -> bool {
    let (Some(recorded_boot), Some(current_boot)) = (&task.entry.boot_id, &report.boot_id) else {
        return false;
    };
    let needs_reboot = Step::Reboot.was_requested(&task.entry) || task.terms.upgrade.is_some();
    needs_reboot && recorded_boot != current_boot
}

/// Whether a machine that has already rebooted passes the health check. A rollout fails again if the
/// machine is still in a crash loop, because its wait would keep a person from the reboot that repairs it.
pub(super) async fn is_healthy_after_resume<F>(
    task: &Task,
    connection: &dyn Connection<F>,
) -> Result<bool, StepError> {
    if connection.health_problem().await?.is_none() {
        return Ok(true);
    }
    if task.terms.is_rollout
        && let Some(why) = crash_loop(task, connection).await?
    {
        return Err(StepError::Fail(why));
    }
    Ok(false)
}

/// Says why an unhealthy machine will not become healthy on its new boot, if Talos shows that. A reboot
/// need not heal a machine, so a boot that has ended with an old fault does not count.
pub(super) async fn crash_loop<F>(
    task: &Task,
    connection: &dyn Connection<F>,
) -> Result<Option<String>, StepError> {
    if connection.report().is_at("running") && task.entry.was_healthy != Some(true) {
        return Ok(None);
    }
    let exits = connection.exits().await?;
    let why = exits.crash_loop(&task.machine, task.limits.settle);
    Ok(why.map(|why| format!("the machine has rebooted, but {why}")))
}

/// Decides how to continue after a resume, for a machine that has already rebooted.
///
/// Outside a rollout, the resume accepts the machine even if it is unhealthy. In a rollout, other
/// machines follow, so the machine must be as healthy as before its reboot.
pub(super) fn resume_after_reboot<F>(
    task: &Task,
    report: &Report,
    is_healthy: bool,
) -> Result<Progress<F>, StepError> {
    if !task.terms.is_rollout || is_healthy {
        return Ok(task.continue_after(Step::Reboot.id(), None));
    }
    if !report.is_at("running") && task.waited < task.limits.overdue {
        return Ok(task.watching_at(Step::Reboot.id(), "the machine is starting"));
    }
    await_health(
        task,
        "it does not pass the health check; ichor machine show says why",
    )
}

/// Handles a machine that fails the health check after its reboot [one-health-check].
///
/// If the machine was healthy before, the step waits for it, and fails after `limits.overdue`.
/// Otherwise, the task continues with a note.
pub(super) fn await_health<F>(task: &Task, problem: &str) -> Result<Progress<F>, StepError> {
    if task.entry.was_healthy != Some(true) {
        let note = format!("It was not healthy right after its reboot: {problem}");
        let mut progress = task.continue_after(Step::Reboot.id(), Some(&note));
        progress.entry.returned_unhealthy = true;
        return Ok(progress);
    }
    if task.waited >= task.limits.overdue {
        return Err(StepError::Fail(format!(
            "the machine has rebooted, but is not healthy: {problem}. Repair it, and resume the operation to uncordon its Node"
        )));
    }
    Ok(task.watching_at(Step::Reboot.id(), problem))
}
