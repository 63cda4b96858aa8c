//! Interprets what earlier releases have stored, where no migration can replace it
//! [migrate-on-read].
//!
//! Such a record is unfinished work that must continue, or it has a meaning only together with a
//! render, a Lease or a reading of a machine. The module `earlier` of `ichor-crds` migrates the rest.

pub(crate) mod change;
pub(crate) mod effects;
pub(crate) mod operation;
pub(crate) mod reclaim;
pub(crate) mod render;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod upgrade_policy;
