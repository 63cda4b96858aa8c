//! Decides when all objects of a commit have arrived [whole-commits].
//!
//! Nothing marks the end of a commit, so a change waits until no object of its cluster has been
//! edited for a certain time, the quiet time.

use ichor_crds::conditions::{WAITING, machine::CHANGE_PENDING};
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;
use std::time::{Duration, Instant};

/// Maximum time by which continuous edits delay a change.
const DELAY_MAX: Duration = Duration::from_mins(5);
/// Time after [`DELAY_MAX`] during which further edits delay nothing. It is longer than the
/// reconciliation of an unreachable machine takes, so that every machine is reconciled meanwhile.
const NO_DELAY_TIME: Duration = Duration::from_mins(2);

/// A series of edits to the objects of one cluster, each within the quiet time of the previous
/// edit.
#[derive(Clone, Copy, Debug)]
pub struct EditSeries {
    first: Instant,
    last: Instant,
}

impl EditSeries {
    /// Adds an edit at `now` to the `earlier` series, or starts a new series if that has ended.
    pub fn after_edit(earlier: Option<Self>, now: Instant, quiet: Duration) -> Self {
        let continued = earlier.filter(|series| {
            now < series.last + quiet && now < series.first + DELAY_MAX.max(quiet) + NO_DELAY_TIME
        });
        Self {
            first: continued.map_or(now, |series| series.first),
            last: now,
        }
    }

    /// Returns how long a decision must wait before it reads the objects again; `None` if it may go
    /// on.
    ///
    /// `read_at` is when the decision began to read the objects. If that was before the end of the
    /// series, the decision may have seen half of a commit. So the objects must be read again even
    /// if the series has ended since. In that case, the wait is zero.
    pub fn wait(self, read_at: Instant, now: Instant, quiet: Duration) -> Option<Duration> {
        let end = (self.last + quiet).min(self.first + DELAY_MAX.max(quiet));
        (read_at < end && !quiet.is_zero()).then(|| end.saturating_duration_since(now))
    }
}

/// Sets the condition `Waiting` on a cluster with a new spec while edits are ongoing, and removes
/// it afterwards. Returns whether the condition is set.
///
/// An edit of the cluster does not change the generations of its machines. Without this condition,
/// Flux or Argo CD would find everything healthy before the machines have seen the edit.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    is_edited: bool,
    now: Timestamp,
) -> bool {
    let generation = cluster.metadata.generation;
    let has_new_spec = cluster.status.as_ref().is_some_and(|stored| {
        stored.observed_generation != generation
            || stored
                .conditions
                .iter()
                .any(|condition| condition.type_ == WAITING)
    });
    let is_waiting = has_new_spec && is_edited;
    if is_waiting {
        let text =
            "the new spec takes effect when the objects of the cluster have stopped changing";
        condition(
            &mut status.conditions,
            WAITING,
            true,
            CHANGE_PENDING,
            text,
            generation,
            now,
        );
    } else {
        status
            .conditions
            .retain(|condition| condition.type_ != WAITING);
    }
    is_waiting
}
