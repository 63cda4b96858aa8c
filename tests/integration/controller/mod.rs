//! Tests of the controller with a real API server and simulated machines.
//!
//! There is one test for each effect and each read. A variation of a pure rule is a row in a table of `core`.

mod drain;
mod identity;
mod observability;
mod record_0136;
mod refusals;
mod secrets;
mod secrets_immutable;
mod upkeep;
