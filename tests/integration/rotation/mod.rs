//! Tests the serving certificate of the webhook with a real API server: rotations under load, concurrent writes, deleted Secrets, clock
//! changes, mounted files, client certificates, and the shutdown of a replica.
//!
//! `make soak` runs the test `soak`, whose duration can be set. `ICHOR_ROTATION_RATE=500,50` sets the rates of the goals. The default rates
//! leave processor time for other tests.

mod client;
mod clock;
mod drain;
mod files;
mod fleet;
mod load;
mod rotations;
mod secret;
mod soak;
