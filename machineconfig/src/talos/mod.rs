//! Has the facts about Talos, and what Ichor makes of them.

pub(crate) mod effects;
pub(crate) mod schema;
