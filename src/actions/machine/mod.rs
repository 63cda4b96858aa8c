//! Finds, approves, reclaims and reads single machines.

pub mod approval;
pub(crate) mod discovery;
pub(crate) mod inspection;
pub(crate) mod live;
pub(crate) mod reclaim;
pub(crate) mod register;
