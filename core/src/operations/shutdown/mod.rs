//! Decides about the shutdown of a whole cluster (record 0067): workers first, drained by Talos; then all control planes and the machine of this
//! process in one burst. The operation completes by itself when all machines are back. With a deadline, [`decide_round`] decides until every machine is asked.

mod ask;
mod deadline;
mod hurry;
mod plan;
mod stage;
mod watch;

pub use ask::{Burst, FirstLook};
pub(crate) use deadline::Need;
pub(super) use deadline::{AGAIN_PREFIX, is_for_power_cut};
pub use deadline::{Deadline, WITHIN_RANGE, is_incomplete};
pub use hurry::{Answering, MachineReading, ReadLimit, Round, Survey, TICK, decide_round};
pub use plan::{Plan, Reading, decide, withheld};
pub use stage::{Visit, is_superseded, visit};
pub use watch::{Budgets, Seen, are_back};
