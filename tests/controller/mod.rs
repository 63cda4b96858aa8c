//! Tests of the controller with a real API server and simulated machines.

mod drain;
mod identity;
mod observability;
mod record_0136;
mod refusals;
mod secrets;
mod secrets_immutable;
mod upkeep;
