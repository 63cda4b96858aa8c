//! Estimates how long a whole job goes on, from the times of the machines that are done.

use super::time_in_words;
use crate::OperationExt as _;
use crate::common::time::elapsed;
use crate::operations::tally::Tally;
use crate::operations::{Kind, stage_titles};
use ichor_crds::MachineOperationPhase::{Completed, InProgress, Pending};
use ichor_crds::TalosOperation;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest round of a change that is taken for a normal one. A longer one had a pause or a fault.
const ROUND_MAX: Duration = Duration::from_mins(10);

/// Says how long a rollout goes on, such as `about 9 minutes left`. Returns `None` until a machine is
/// done, and when none is left.
pub fn rollout_time_left(operation: &TalosOperation, now: Timestamp) -> Option<String> {
    if !Kind::of(&operation.spec).is_rollout() {
        return None;
    }
    let entries = operation.entries();
    let times: Vec<Duration> = entries
        .iter()
        .filter(|entry| entry.phase == Completed)
        .filter_map(|entry| {
            Some(elapsed(
                entry.started_at.as_ref()?.0,
                entry.completed_at.as_ref()?.0,
            ))
        })
        .collect();
    let mean = times
        .iter()
        .sum::<Duration>()
        .checked_div(u32::try_from(times.len()).ok()?)?;
    let open: Vec<_> = entries
        .iter()
        .filter(|entry| matches!(entry.phase, Pending | InProgress))
        .collect();
    let batches: BTreeSet<_> = open.iter().map(|entry| entry.batch).collect();
    // The reboot policy takes one machine at a time, also those that it has yet to list.
    let unlisted = Tally::of(operation).left.saturating_sub(open.len());
    let started = open
        .iter()
        .filter_map(|entry| entry.started_at.as_ref())
        .min();
    let spent = started.map_or_default(|started| elapsed(started.0, now));
    let left = time_of_rounds(batches.len() + unlisted, mean, spent)?;
    // The status has only the current stage, and the stages differ too much to infer the others.
    Some(if stage_titles(&operation.spec).is_empty() {
        left
    } else {
        format!("{left} in this stage")
    })
}

/// The machines of a change that needs no reboot.
#[derive(Clone, Debug, Default)]
pub(super) struct Spread {
    /// When each machine has got the change.
    pub(super) received: Vec<Timestamp>,
    pub(super) waiting_control_planes: usize,
    pub(super) waiting_workers: usize,
}

impl Spread {
    /// Says how long the change goes on. Returns `None` until a machine has stayed healthy with it.
    ///
    /// The first machine has the change alone, so the time until the second one gets it is a round.
    /// Each control plane needs a round. Beside them, the workers need at most one more.
    pub(super) fn time_left(&self, now: Timestamp) -> Option<String> {
        let mut times = self.received.clone();
        times.sort_unstable();
        let [first, second, ..] = times[..] else {
            return None;
        };
        let round = elapsed(first, second);
        if round > ROUND_MAX {
            return None;
        }
        let later_rounds = self.waiting_control_planes.max(self.waiting_workers.min(1));
        time_of_rounds(1 + later_rounds, round, elapsed(*times.last()?, now))
    }
}

/// Says how long `count` rounds go on, of which the first has already taken `spent`.
fn time_of_rounds(count: usize, round: Duration, spent: Duration) -> Option<String> {
    let all = round.checked_mul(u32::try_from(count).ok()?)?;
    let left = all.saturating_sub(spent.min(round));
    (left.as_secs() > 0).then(|| format!("about {} left", time_in_words(left)))
}
