//! Reads and writes objects with the user's credentials, and explains the API server's refusals.

pub(crate) mod bundle;
pub(crate) mod cluster;
pub(crate) mod conditions;
pub(crate) mod creation;
pub mod error;
pub(crate) mod find;
pub(crate) mod follow;
pub(crate) mod gitops;
pub(crate) mod object;
pub(crate) mod permission;
pub(crate) mod refusal;
pub(crate) mod stored_secret;
pub(crate) mod talosconfig;
