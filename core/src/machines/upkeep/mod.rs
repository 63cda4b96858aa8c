//! Decides how to keep a machine in its desired state after it has joined its cluster (record 0060). The rendered configuration is compared with
//! the one that the machine runs, and never with the last one that was rendered.
//!
//! The rules determine the next step, which becomes a plan. The machines of a cluster change one after the other. A change that needs a reboot is only
//! staged here, and an operation reboots the machine.

mod current;
mod delay;
mod node;
mod plan;
mod reboot;
mod rollout;
mod rules;
pub(super) mod tried;
mod turn;
mod waiting;

pub use delay::{report_refusal, report_turn, report_wait};
pub use node::{may_uncordon, node_settings};
pub use plan::{ApplyPlan, Change};
pub use rollout::Rollout;
pub use rules::{converged, needs_comparison, needs_dry_run, needs_staged};
pub use tried::ConfirmPlan;
pub use turn::Turn;

pub(super) use plan::decide;
