//! Functions that every long-running process of Ichor needs: the clock, logs, metrics, leases and fences, supervised tasks, probes, access
//! to the API server, and graceful shutdown.

pub mod admin;
pub mod api_server;
pub mod clock;
pub mod dedicated;
pub mod duration;
pub mod elector;
pub mod encode;
pub mod fence;
pub mod file;
pub mod lease;
pub mod listen;
pub mod metrics;
pub mod names;
pub mod queue;
pub mod shutdown;
pub mod supervisor;
pub mod telemetry;
#[cfg(test)]
pub(crate) mod test_api_server;
