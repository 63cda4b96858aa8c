//! Decides how to keep a machine in its desired state after it has joined its cluster (record 0060). The rendered configuration is compared with
//! the one that the machine runs, and never with the last one that was rendered.
//!
//! The rules determine the next step, which becomes a plan. A reboot has a record, and the machines of a cluster change one after the other.

mod current;
pub(super) mod network;
mod node;
mod obstacle;
mod plan;
mod record;
mod rollout;
mod rules;
mod turn;
mod waiting;

pub use network::ConfirmPlan;
pub use node::{may_uncordon, node_settings};
pub use obstacle::{Obstacle, report_obstacle};
pub use plan::{ApplyPlan, Change, EndPlan, end_reboot};
pub use record::{RebootPlan, reboot_answered};
pub use rollout::Rollout;
pub use rules::{converged, needs_comparison, needs_dry_run, needs_staged};
pub use turn::Turn;

pub(super) use plan::decide;
