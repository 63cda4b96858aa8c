//! The rules for leases, from `ichor-core`.

pub use ichor_core::cluster::lease::*;
