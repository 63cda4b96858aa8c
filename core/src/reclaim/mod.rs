//! Decides about MachineReclaims (record 0136).
//!
//! [`visit`] determines what to read from the machine. [`decide`] turns everything that was read into one [`Plan`], which leaves no choice
//! to its executor. [`finish`] and [`after_reset`] determine what follows from the result.

mod approved;
mod consent;
mod facts;
mod next;
mod node;
mod notices;
mod plan;
mod record;
mod rules;
mod status;
mod step;
mod stored;
mod transition;
mod tries;
mod watching;

pub use approved::{candidates, owns_node};
pub use facts::{ApprovedMachine, CompetingReclaim, Facts, ReadyNode, competitors};
pub use next::{Snapshot, is_old, known_since};
pub use node::{NodeObservation, NodeStep, WIPED, name_of};
pub use notices::{deletion, notices};
pub use plan::{
    Cleanup, Findings, FollowUp, Followed, NodeOutcome, Plan, Reading, Report, Visit, after_reset,
    decide, finish, follow_up, visit,
};
pub use record::{ResetPlan, has_record_of, is_unchanged};
pub use status::Draft;
pub(crate) use step::Ending;
pub use stored::Stored;
pub use watching::Observation;

use std::time::Duration;

/// The durations and permissions of the reclaim reconciler.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Whether loopback and link-local addresses are dialled.
    pub allow_local_addresses: bool,
    /// Time between two attempts if time can fix a failure.
    pub recheck: Duration,
    /// Time between two checks of a machine whose reset is recorded.
    pub watch: Duration,
    /// Maximum time that a machine may keep running after the record [at-most-once] [verify-the-effect].
    pub observe_timeout: Duration,
    /// Time after which an unfinished wipe is marked Overdue.
    pub overdue: Duration,
    /// Time for which a consent is valid.
    pub consent: Duration,
    /// Time for which an ended request is kept.
    pub history: Duration,
}
