//! The decisions of Ichor as pure functions: they take what was observed, and return what to do. Nothing here can use the network or read a
//! clock.
//!
//! Each module is one subject. .github/CONTRIBUTING.md has the map.

pub mod backup;
pub mod cilium;
pub mod cluster;
pub mod common;
pub mod config;
pub mod forecast;
pub mod git;
pub mod last_change;
pub mod machine_reconciler;
pub mod machines;
pub mod migration;
pub mod operations;
pub mod overview;
pub mod policies;
pub mod reclaim;
pub mod setup;
pub mod talos;

pub use common::next::Next;
pub use common::notice::Notice;
pub use common::parsed::{InPart, Parsed};
pub use common::recorded::Recorded;
