//! Decides how to keep a machine in its desired state after it has joined its cluster (record 0060). The rendered configuration is compared with
//! the one that the machine runs, and never with the last one that was rendered.
//!
//! The rules determine the next step, which becomes a plan. The machines of a cluster change one after the other. A change that needs a reboot stays
//! pending until an operation is about to reboot the machine. `staging` says when it is sent and withdrawn, and `delivery` responds to the operation.

pub(super) mod confirmation;
mod delay;
pub(super) mod delivery;
mod effects;
pub(crate) mod expected;
mod node;
mod order;
mod plan;
mod reboot;
mod rollout;
mod rules;
mod staging;

pub use confirmation::ConfirmPlan;
pub use delay::{report_node_failure, report_operation, report_refusal, report_turn, report_wait};
pub use effects::adapt_effects;
pub use node::{may_uncordon, node_settings};
pub use order::{holds_endpoint, needs_addresses};
pub use plan::{ApplyPlan, Change};
pub use rollout::{Intent, Rank, Rollout, Turn};
pub use rules::{
    converged, earlier_dry_run, is_held_by_gate, needs_comparison, needs_dry_run,
    needs_etcd_members, needs_staged,
};
pub use staging::{WithdrawalPlan, may_be_in_foreign_try};

pub(super) use plan::decide;
