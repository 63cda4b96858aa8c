//! Finds, approves, reclaims and reads single machines.

pub mod approval;
pub mod discovery;
pub mod inspection;
pub mod live;
pub mod reclaim;
pub mod register;
