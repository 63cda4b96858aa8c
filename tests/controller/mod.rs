//! Tests of the controller with a real API server and simulated machines.
//!
//! `make test` has one test for each effect and each read. A variation of a pure rule is a row in a table of `core`. Other variations are
//! ignored there, and run in `make test-more`.

mod drain;
mod identity;
mod observability;
mod record_0136;
mod refusals;
mod secrets;
mod secrets_immutable;
mod upkeep;
