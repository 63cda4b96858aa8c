//! Limits what clients can make the webhook do at once: bodies, threads and requests to the API server.

pub(crate) mod body;
pub(crate) mod incomplete_bodies;
pub(crate) mod limits;
pub(crate) mod threads;
