//! One machine as Ichor sees it: its identity, addresses, disks and health, and the calls that change it.

pub(crate) mod address;
pub mod calls;
pub mod controllers;
pub mod disks;
pub mod effect;
pub mod halt;
pub mod health;
pub mod identity;
pub mod installation;
pub mod limits;
pub(crate) mod membership;
pub mod outcome;
pub mod presence;
pub mod readyz;
pub mod settings;
pub mod volumes;
