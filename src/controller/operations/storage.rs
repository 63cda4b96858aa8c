//! Lets a rollout wait for Longhorn and Rook, unless `spec.waitForStorage` is false.

use super::context::Context;
use super::preflight;
use ichor_core::Next;
use ichor_core::operations::preflight::accepted;
use ichor_core::operations::steps::{Task, storage};
use ichor_core::operations::{Halt, OperationFacts, Report, halted};
use std::time::Duration;

/// Checks the storage before a batch. Returns `None` if the tasks may start, and otherwise the
/// report to write instead.
///
/// Before the first reboot, the existing problems are recorded in the status as a baseline. After
/// that, the rollout waits while there are problems beyond the baseline [storage-no-worse]. At the
/// end of the rollout, `tasks` is empty, and the baseline is removed. A cluster without Longhorn
/// and Rook gets no baseline.
pub async fn await_storage(
    context: &Context,
    facts: &OperationFacts,
    tasks: &[Task],
) -> Option<Report> {
    let mut status = facts.status();
    let is_enabled = facts
        .cluster
        .iter()
        .any(|cluster| storage::is_awaited(&cluster.spec));
    let runner = context.runner(&facts.operation);
    let report_wait = |wait| halted(facts, Halt::Wait(wait), &context.settings);
    match &status.known_storage_problems {
        Some(baseline) => {
            if is_enabled {
                let problems_now = runner
                    .storage_problems(storage::returned_at(&status))
                    .await
                    .map(Option::unwrap_or_default);
                if let Some(wait) = storage::wait_if_worse(baseline, problems_now, &accepted(facts))
                {
                    return Some(report_wait(wait));
                }
            }
            if !tasks.is_empty() {
                return None;
            }
            status.known_storage_problems = None;
        }
        None if is_enabled && tasks.iter().any(Task::reboots) => {
            let drains = tasks.iter().any(Task::needs_kubernetes);
            match runner.storage_problems(None).await {
                Ok(Some(problems)) => {
                    status.known_storage_problems =
                        Some(storage::baseline(&status, &problems, drains));
                }
                Err(why) if drains => {
                    // If the whole Kubernetes API is down, the preflight names the cause and the
                    // remedy.
                    let held = Box::pin(preflight::check(context, facts, tasks)).await;
                    return held.or_else(|| {
                        storage::wait_if_worse(&[], Err(why), &accepted(facts)).map(report_wait)
                    });
                }
                // A cluster without Longhorn and Rook needs no baseline. Go on without one after an
                // error too, because a reboot without a drain may repair the Kubernetes API.
                Ok(None) | Err(_) => return None,
            }
        }
        None => return None,
    }
    Some(Report {
        status: Some(status),
        next: Next::After(Duration::ZERO),
    })
}
