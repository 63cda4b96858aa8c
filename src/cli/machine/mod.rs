//! Commands for new machines: find them, approve them, or reject them.

mod approve;
mod discover;
mod wait;

pub use crate::actions::approval::fingerprint;
pub use approve::{ApproveArgs, LONG_ABOUT as APPROVE_ABOUT, RejectArgs, approve, reject};
pub use approve::{Dialogue, role};
pub use discover::{AddArgs, DiscoverArgs, add, discover};
