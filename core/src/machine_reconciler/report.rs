//! Writes the status of a machine, including the state of its trial, which only the rollout knows.

use super::process::Process;
use super::turns::with_rollout;
use super::writer::Writer;
use crate::Next;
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
    process.store_report(facts, report).await
}

/// Adds the state of the machine's trial to a status, so that the next leader can resume the
/// rollout.
pub fn with_trial_record(
    process: &impl Process,
    facts: &Facts,
    mut status: TalosMachineStatus,
) -> TalosMachineStatus {
    let name = facts.machine.name_any();
    with_rollout(process, &facts.machine, |rollout| {
        rollout.record(&name, &mut status, facts.now);
    });
    status
}
