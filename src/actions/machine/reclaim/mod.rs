//! Reclaims a machine with the rights of the user (record 0136). The caller starts a request, follows it, and asks [`next`] what to do. A
//! person gives the [`Consent`]. At the end, the caller registers the [`returned_address`], and discards the Secret.

mod consent;
mod request;
mod start;
mod state;

pub use consent::{Consent, confirm_reclaim, is_cluster_name, is_uuid, preamble};
pub use request::ReclaimRequest;
pub use start::{Started, resume, start};
pub use state::{Next, next, objection, returned_address};
