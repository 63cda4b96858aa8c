//! The decisions of Ichor. They are pure functions, which take what was observed and return what to
//! do. Nothing here can use the network or read a clock.
//!
//! Only `machine_reconciler` and `operation_reconciler` are not pure: they order the reads and the
//! calls for one object, through traits that the controller and the simulation implement.
//!
//! Each module is one subject. .github/CONTRIBUTING.md has the map.

pub mod backup;
pub mod cilium;
pub mod cluster;
pub mod common;
pub mod config;
mod earlier;
pub mod forecast;
pub mod git;
pub mod history;
pub mod last_change;
pub mod machine_reconciler;
pub mod machines;
pub mod migration;
pub mod operation_reconciler;
pub mod operations;
pub mod overview;
pub mod policies;
pub mod reclaim;
pub mod setup;
pub mod talos;

pub use common::accessors::{HasConditions, MachineExt, OperationExt};
pub use common::next::Next;
pub use common::notice::Notice;
pub use common::parsed::{InPart, Parsed};
pub use common::recorded::Recorded;
