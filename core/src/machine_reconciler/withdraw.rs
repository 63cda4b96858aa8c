//! Withdraws a staged configuration that has lost its reason [send-with-reboot].

use super::process::cluster_of;
use super::report::report;
use super::writer::Writer;
use crate::Next;
use crate::machines::{Facts, WithdrawalPlan, report_refusal};
use crate::operations::acting::reboot_request;
use crate::talos::calls::Answer;

/// Records the withdrawal, and then sends the running configuration. The call is safe to repeat, so the
/// record stays until Talos has accepted it.
pub async fn withdraw<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: WithdrawalPlan<W::Running>,
) -> anyhow::Result<Next> {
    let settings = process.settings();
    // The store may lack the request or the reboot for which the stage is needed [read-live-before-acting].
    let operations = process.live_operations(cluster_of(&facts.machine)).await?;
    if reboot_request(&facts.machine, &operations) != facts.requests.reboot {
        return Ok(Next::After(settings.watch));
    }
    facts.machine = process.store_record(&facts.machine, plan.announced).await?;
    match process.confirm(&plan.connection, &plan.hash).await {
        Answer::Accepted => report(process, facts, plan.report).await,
        Answer::NotCarriedOut { why, .. } => {
            report(process, facts, report_refusal(facts, &why, settings)).await
        }
        Answer::Unknown => Ok(Next::After(settings.watch)),
    }
}
