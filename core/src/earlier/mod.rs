//! Interprets what earlier releases have stored, where the object alone is not enough
//! [migrate-on-read].
//!
//! Each function here needs a render, a Lease or a reading of a machine. The module `earlier` of
//! `ichor-crds` migrates everything else.

pub(crate) mod change;
pub(crate) mod effects;
pub(crate) mod operation;
pub(crate) mod reclaim;
pub(crate) mod render;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod upgrade_policy;
