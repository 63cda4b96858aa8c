//! Commands for machines: find, approve or reject new ones, and read logs.

mod approve;
mod discover;
mod logs;
mod wait;

pub(crate) use crate::actions::machine::approval::fingerprint;
pub use approve::{ApproveArgs, LONG_ABOUT as APPROVE_ABOUT, RejectArgs, approve, reject};
pub use approve::{Dialogue, role};
pub use discover::{AddArgs, DiscoverArgs, add, discover};
pub use logs::{LogsArgs, logs};
