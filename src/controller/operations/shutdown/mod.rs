//! Carries out one step of the shutdown of a cluster (record 0067).

mod execute;
mod gather;

use super::context::Context;
use ichor_core::operations::shutdown::decide;
use ichor_core::operations::{OperationFacts, Report};

/// Reads the machines, decides, and carries out the plan.
pub async fn step(context: &Context, snapshot: &mut OperationFacts) -> anyhow::Result<Report> {
    let reading = gather::machines(context, snapshot).await?;
    let plan = decide(snapshot, reading, &context.settings);
    execute::carry_out(context, snapshot, plan).await
}
