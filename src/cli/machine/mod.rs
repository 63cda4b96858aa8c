//! Commands for new machines: find them, approve them, or reject them.

mod approve;
mod discover;
mod wait;

pub use approve::{ApproveArgs, LONG_ABOUT as APPROVE_ABOUT, RejectArgs, approve, reject};
pub use approve::{Dialogue, fingerprint, role};
pub use discover::{AddArgs, DiscoverArgs, add, discover};
