//! Remembers for how long a learner has had no name, which etcd does not report.
//!
//! A learner gets its name when it starts, usually seconds after Talos has added it. If that start is
//! interrupted, only Talos 1.14 and later take the learner over (`addMember` in `services/etcd.go`).
//! Otherwise it stays, and blocks every join.

use super::find::{Reading, status_id};
use ichor_crds::DeadMembers;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Time after which a learner without a name no longer counts as just added.
const START_TIMEOUT: Duration = Duration::from_mins(5);

/// The time of the first reading of each learner without a name, by its ID.
#[derive(Clone, Debug, Default)]
pub struct UnnamedLearners(BTreeMap<u64, Instant>);

impl UnnamedLearners {
    /// Records a reading, and returns the IDs of the learners that should have started by then.
    /// They include those that are `reported` already, so that a new leader keeps the report.
    pub fn record(&mut self, reading: &Reading, reported: Option<&DeadMembers>) -> BTreeSet<u64> {
        let earlier = std::mem::take(&mut self.0);
        let mut overdue = BTreeSet::new();
        let Reading::Listed { members, at, .. } = reading else {
            return overdue;
        };
        for member in members {
            if !member.learner || !member.hostname.is_empty() {
                continue;
            }
            let since = earlier.get(&member.id).copied().unwrap_or(*at);
            self.0.insert(member.id, since);
            let is_reported = reported
                .iter()
                .flat_map(|dead| &dead.members)
                .any(|dead| dead.id == status_id(member));
            if is_reported || *at - since >= START_TIMEOUT {
                overdue.insert(member.id);
            }
        }
        overdue
    }
}
