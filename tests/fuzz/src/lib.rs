//! The fuzz targets as functions. Each one passes any bytes to a parser of untrusted input, and panics if the result is
//! wrong. `make fuzz` runs them with libFuzzer, and the tests of this crate with random bytes and damaged seeds.

#![allow(
    clippy::expect_used,
    clippy::missing_panics_doc,
    clippy::panic,
    reason = "a target fails by panicking"
)]

mod admission;
mod configuration;
mod trust;
mod world;

pub use admission::{judge, review};
pub use configuration::patch;
pub use trust::{bundle, pem};
