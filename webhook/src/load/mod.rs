//! Limits the load that clients can put on the webhook at once: request bodies, threads, and
//! requests to the API server.

pub(crate) mod body;
pub(crate) mod incomplete_bodies;
pub(crate) mod limits;
pub(crate) mod threads;
