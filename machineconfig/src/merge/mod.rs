//! Applies patches to configurations.

pub(crate) mod delete;
pub(crate) mod normalize;
pub(crate) mod patch;
pub(crate) mod values;
