//! Reclaims a machine with the permissions of the user: wipes a machine that still has the
//! configuration of a cluster, so that it can be approved anew (record 0136).
//!
//! The caller creates a MachineReclaim with [`start()`], follows it, and asks [`next`] what to do
//! after each change. After the inspection, a person types the [`Consent`]. At the end, the caller
//! registers the machine at its [`returned_address`], and deletes the Secret with the talosconfig.

mod consent;
mod request;
mod start;
mod state;

pub use consent::{Consent, confirm_reclaim, is_cluster_name, is_uuid, preamble};
pub use request::ReclaimRequest;
pub use start::{Started, read_existing, start};
pub use state::{Next, next, objection, returned_address};
