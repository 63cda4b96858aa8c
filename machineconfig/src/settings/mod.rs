//! Reads and moves single settings, in whichever format a configuration has them. It also has the
//! secrets and the defaults from which they come.

pub(crate) mod arguments;
pub(crate) mod component;
pub(crate) mod encryption;
pub(crate) mod entries;
pub mod firewall;
pub(crate) mod keys;
pub mod network;
pub(crate) mod places;
pub(crate) mod sample;
pub(crate) mod secrets;
pub(crate) mod trust;
