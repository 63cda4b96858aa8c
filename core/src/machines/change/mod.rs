//! The life of a change of a running machine.

pub(super) mod acceptance;
pub(super) mod reboot;
pub(super) mod settings;
pub(super) mod tries;
pub(super) mod unproven;
