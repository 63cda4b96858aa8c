//! Writes the status of a machine, including the state of its trial, which only the rollout knows.

use super::others::resume_trial;
use super::process::Process;
use super::turns::with_rollout;
use super::writer::Writer;
use crate::Next;
use crate::last_change::has_failed_try;
use crate::machines::{Facts, Report};
use ichor_crds::TalosMachineStatus;
use kube::ResourceExt as _;

/// Writes a report, and returns when to reconcile the machine next.
pub async fn report(
    process: &impl Writer,
    facts: &Facts,
    mut report: Report,
) -> anyhow::Result<Next> {
    report.status = with_trial_record(process, facts, report.status);
    let ends_failed_try = has_failed_try(&facts.machine) && report.status.network_try.is_none();
    let next = process.store_report(facts, report).await?;
    // A worker that the failed try has held must decide again. Otherwise, it would seem unable to
    // take its change, and a control plane would go first [order-by-harm].
    if ends_failed_try {
        process.memory().begin_epoch();
    }
    Ok(next)
}

/// Adds the state of the machine's trial to a status, so that the next leader can resume the
/// rollout.
pub fn with_trial_record(
    process: &impl Process,
    facts: &Facts,
    mut status: TalosMachineStatus,
) -> TalosMachineStatus {
    // A live read may have replaced the stored machine, which had no trial yet.
    resume_trial(process, &facts.machine);
    let name = facts.machine.name_any();
    with_rollout(process, &facts.machine, |rollout| {
        rollout.record(&name, &mut status, facts.now);
    });
    status
}
