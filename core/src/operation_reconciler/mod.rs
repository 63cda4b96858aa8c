//! Reconciles one TalosOperation. This module determines the order of all reads, writes and calls.
//! The decisions are in [`crate::operations`].
//!
//! The controller and the simulation both run [`reconcile`]. Each supplies its own [`Executor`].

mod calls;
mod executor;
mod step;

pub use calls::record_and_send;
pub use executor::Executor;

use crate::Next;
use crate::operations::{Entry, OperationFacts, Request, entry};

/// Makes the next step of an operation, and returns when to reconcile it again. `facts` follows each
/// write.
pub async fn reconcile(
    executor: &impl Executor,
    facts: &mut OperationFacts,
) -> anyhow::Result<Next> {
    let report = loop {
        match entry(facts) {
            Entry::Stop(report) => break report,
            Entry::Retry(status) => executor.store_status(facts, status).await?,
            Entry::RemoveRetry => executor.remove_retry(facts).await?,
            Entry::Continue if Request::of(&facts.operation.spec).is_shutdown() => {
                break executor.shut_down(facts).await?;
            }
            Entry::Continue => break Box::pin(step::step(executor, facts)).await?,
        }
    };
    if let Some(status) = report.status {
        executor.store_status(facts, status).await?;
    }
    Ok(report.next)
}
