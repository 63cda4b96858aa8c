//! The decisions of Ichor as pure functions: they take what was observed, and return what to do. Nothing here can use the network or read a
//! clock.
//!
//! Each module is one subject. .github/CONTRIBUTING.md has the map.

pub mod backup;
pub mod cilium;
pub mod cluster;
pub mod config;
pub mod forecast;
pub mod git;
pub mod last_change;
pub mod machine_reconciler;
pub mod machines;
pub mod node;
pub mod operations;
pub mod overview;
pub mod policies;
pub mod reclaim;
pub mod setup;
pub mod support;

pub use support::next::Next;
pub use support::notice::Notice;
pub use support::parsed::{InPart, Parsed};
pub use support::recorded::Recorded;
