//! Decisions about a single Talos machine: its identity, addresses and health, and the calls
//! that change it.
//!
//! This folder is about Talos machines, not Kubernetes Nodes. For Nodes, see
//! [`crate::cluster::nodes`].

pub(crate) mod address;
pub mod calls;
pub mod controllers;
pub mod crash_loop;
pub mod effect;
pub(crate) mod halt;
pub mod health;
pub mod hosted;
pub mod identity;
pub mod installation;
pub(crate) mod limits;
pub(crate) mod membership;
pub(crate) mod outcome;
pub mod presence;
pub mod readyz;
pub mod restarts;
pub mod settings;
pub mod time_sync;
pub mod tpm;
pub mod volumes;
