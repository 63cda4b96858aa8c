//! Warns about what an operation would wait for: a maintenance window, the health checks of its
//! cluster, and storage.

use super::{Facts, Finding, Readings, check_reading};
use crate::common::text::listed;
use crate::operations::kinds::Start;
use crate::operations::steps::window::wait_if_closed;

/// Warns if the operation has to wait for a maintenance window.
pub(super) fn window(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let wait = match facts.kind().start {
        Start::Gated => wait_if_closed(&facts.cluster.spec.maintenance_windows, facts.now),
        Start::AtOnce => None,
    };
    Vec::from_iter(wait.map(|wait| Finding::warning(wait.message)))
}

/// Warns if a health check of the cluster fails.
pub(super) fn health_checks(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if !facts.needs_health_checks() {
        return Vec::new();
    }
    let question = "whether the health checks pass";
    check_reading(&readings.failed_check, question, |failure| {
        failure.iter().map(Finding::warning).collect()
    })
}

/// Warns if Longhorn or Rook already has problems.
pub(super) fn storage(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if !facts.stops_machines() {
        return Vec::new();
    }
    let question = "whether Longhorn or Rook has problems";
    check_reading(&readings.storage, question, |problems| {
        problems
            .iter()
            .filter(|problems| !problems.is_empty())
            .map(|problems| format!("storage has problems already: {}", listed(problems)))
            .map(Finding::warning)
            .collect()
    })
}
