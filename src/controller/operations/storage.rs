//! Lets a rollout wait for Longhorn and Rook (`spec.waitForStorage`).

use super::context::Context;
use ichor_core::Next;
use ichor_core::operations::preflight::accepted;
use ichor_core::operations::steps::{Task, storage};
use ichor_core::operations::{Halt, OperationFacts, Report, halted};
use std::time::Duration;

/// Returns what a rollout does instead of starting these tasks: it notes the problems that are there already, or waits for new ones to end.
/// Without tasks, the rollout is at its end.
pub async fn await_storage(
    context: &Context,
    snapshot: &OperationFacts,
    tasks: &[Task],
) -> Option<Report> {
    let mut status = snapshot.status();
    let is_on = snapshot
        .cluster
        .iter()
        .any(|it| it.spec.wait_for_storage == Some(true));
    let runner = context.runner(&snapshot.operation);
    let waits = |wait| halted(snapshot, Halt::Wait(wait), &context.settings);
    match &status.storage_baseline {
        Some(baseline) => {
            if is_on {
                let found = runner.storage_problems(storage::returned_at(&status)).await;
                if let Some(wait) = storage::worse(baseline, found, &accepted(snapshot)) {
                    return Some(waits(wait));
                }
            }
            status.storage_baseline.take_if(|_| tasks.is_empty())?;
        }
        None if is_on && tasks.iter().any(Task::reboots) => {
            match runner.storage_problems(None).await {
                Ok(problems) => status.storage_baseline = Some(problems),
                Err(why) if tasks.iter().any(Task::needs_kubernetes) => {
                    return storage::worse(&[], Err(why), &accepted(snapshot)).map(waits);
                }
                // A reboot without a drain may be what repairs the Kubernetes API.
                Err(_) => return None,
            }
        }
        None => return None,
    }
    Some(Report {
        status: Some(status),
        next: Next::After(Duration::ZERO),
    })
}
