//! Reads and writes objects with the user's credentials, and explains the API server's refusals.

pub mod bundle;
pub mod cluster;
pub mod conditions;
pub mod creation;
pub mod error;
pub mod find;
pub mod follow;
pub mod gitops;
pub mod object;
pub mod permission;
pub mod refusal;
pub mod stored_secret;
pub mod talosconfig;
