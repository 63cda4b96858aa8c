//! Records calls in the status of an operation, and then sends them at most once [at-most-once].

use super::Executor;
use crate::Next;
use crate::operations::{OperationFacts, Report};
use crate::talos::calls::Answer;
use ichor_crds::{TalosOperation, TalosOperationStatus};

/// Stores `record`, sends its calls, and stores the responses by the name of each machine.
///
/// `into_orders` returns the calls only if the stored operation has their records. The status then has
/// everything that the next process needs, because this one may stop with its machine.
pub async fn record_and_send<O, F: Future<Output = Vec<(String, Answer)>>>(
    executor: &impl Executor,
    facts: &mut OperationFacts,
    record: TalosOperationStatus,
    into_orders: impl FnOnce(&TalosOperation) -> Option<O>,
    send: impl FnOnce(O) -> F,
) -> anyhow::Result<Report> {
    let recorded = executor.store_record(&facts.operation, record).await?;
    let answers = match into_orders(&recorded) {
        Some(orders) => Box::pin(send(orders)).await,
        None => Vec::new(),
    };
    executor.store_answers(facts, recorded, answers).await;
    Ok(Report {
        status: None,
        next: Next::After(executor.settings().watch),
    })
}
