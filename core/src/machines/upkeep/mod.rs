//! Decides how to keep a machine in its desired state after it has joined its cluster (record 0060). The rendered configuration is compared with
//! the one that the machine runs, and never with the last one that was rendered.
//!
//! The rules determine the next step, which becomes a plan. The machines of a cluster change one after the other. A change that needs a reboot is only
//! staged here, and an operation reboots the machine.

pub(super) mod confirmation;
mod delay;
pub(crate) mod expected;
mod node;
mod order;
mod plan;
mod reboot;
mod rollout;
mod rules;

pub use confirmation::ConfirmPlan;
pub use delay::{
    report_gate, report_node_failure, report_operation, report_refusal, report_turn, report_wait,
};
pub use node::{may_uncordon, node_settings};
pub use order::{holds_endpoint, needs_addresses};
pub use plan::{ApplyPlan, Change};
pub use rollout::{Intent, Rank, Rollout, Turn};
pub use rules::{converged, is_held_by_gate, needs_comparison, needs_dry_run, needs_staged};

pub(super) use plan::decide;
