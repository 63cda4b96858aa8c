//! Protects the webhook from overload.
//!
//! These modules limit how much clients can occupy at the same time: memory for request bodies,
//! threads, and requests to the API server.

pub(crate) mod body;
pub(crate) mod incomplete_bodies;
pub(crate) mod limits;
pub(crate) mod threads;
