//! The configuration of a machine: how it is rendered, which patches it gets, what a change risks,
//! and its image.

pub mod assessment;
pub mod claims;
pub mod configuration;
pub mod consequences;
pub mod content;
pub mod contract;
pub mod credential;
pub mod disks;
pub mod encryption;
pub mod etcd;
pub(crate) mod etcd_quota;
pub mod fleet;
mod harmful;
pub mod ignored;
pub mod image;
pub mod install_settings;
pub mod kept;
pub mod lifetime;
pub mod links;
mod lookup;
pub mod patch_text;
pub(crate) mod places;
pub(crate) mod reach;
mod reboot_cause;
pub mod recipe;
pub(crate) mod repeats;
pub(crate) mod restarts;
pub mod risks;
pub mod rotation;
pub(crate) mod sections;
mod skew;
pub(crate) mod sources;
mod static_addresses;
pub mod subnets;
pub(crate) mod tags;
pub mod target;
pub mod tested;
pub mod untried;
pub mod volumes;

pub use ichor_machineconfig::breaking;
