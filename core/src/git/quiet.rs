//! Decides when a commit has arrived whole [whole-commits]. Nothing marks its end, so a change waits until the edits have stopped.

use ichor_crds::conditions::{WAITING, machine::CHANGE_PENDING};
use ichor_crds::{TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;
use std::time::{Duration, Instant};

/// Maximum time by which steady edits delay a change.
const DELAY_MAX: Duration = Duration::from_mins(5);
/// Time for which changes then pass, before they wait again. It is longer than a visit to a dead machine.
const OPEN: Duration = Duration::from_mins(2);

/// Edits of the objects of one cluster, with less than the quiet time between them.
#[derive(Clone, Copy, Debug)]
pub struct Burst {
    first: Instant,
    last: Instant,
}

impl Burst {
    /// Returns the burst after another edit.
    pub fn after_edit(earlier: Option<Self>, now: Instant, quiet: Duration) -> Self {
        let same = earlier.filter(|burst| {
            now < burst.last + quiet && now < burst.first + DELAY_MAX.max(quiet) + OPEN
        });
        Self {
            first: same.map_or(now, |burst| burst.first),
            last: now,
        }
    }

    /// Returns the time for which a decision must wait. It began to read the objects at `read_at`. If that was before the end of the burst,
    /// it may have seen half of a commit, however long ago that is.
    pub fn wait(self, read_at: Instant, now: Instant, quiet: Duration) -> Option<Duration> {
        let end = (self.last + quiet).min(self.first + DELAY_MAX.max(quiet));
        (read_at < end && !quiet.is_zero()).then(|| end.saturating_duration_since(now))
    }
}

/// Gives a cluster with a new spec the condition `Waiting` until the edits end, and returns whether it has that. Its machines keep their
/// generations, so a tool would otherwise find them healthy before they have seen the edit.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    is_edited: bool,
    now: Timestamp,
) -> bool {
    let generation = cluster.metadata.generation;
    let is_new = cluster.status.as_ref().is_some_and(|stored| {
        stored.observed_generation != generation
            || stored.conditions.iter().any(|one| one.type_ == WAITING)
    });
    if is_new && is_edited {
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
        status.conditions.retain(|one| one.type_ != WAITING);
    }
    is_new && is_edited
}
