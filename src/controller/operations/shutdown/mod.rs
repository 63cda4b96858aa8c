//! Carries out one step of the shutdown of a cluster (record 0067).

mod execute;
mod gather;
mod survey;

use super::context::Context;
use ichor_core::operations::shutdown::{Deadline, decide, decide_round};
use ichor_core::operations::{OperationFacts, Report};

/// Reads the machines, decides, and carries out the plan.
pub async fn step(context: &Context, snapshot: &mut OperationFacts) -> anyhow::Result<Report> {
    let plan = if let Some(deadline) = Deadline::of_unfinished(&snapshot.operation) {
        let survey = Box::pin(survey::survey(context, snapshot, deadline)).await?;
        decide_round(snapshot, deadline, survey, &context.settings)
    } else {
        let reading = gather::machines(context, snapshot).await?;
        decide(snapshot, reading, &context.settings)
    };
    execute::carry_out(context, snapshot, plan).await
}
