//! Finds what a patch may not change, and what Talos would reject.

pub mod breaking;
pub(crate) mod node;
pub(crate) mod protect;
pub(crate) mod reject;
