//! Functions that every long-running process of Ichor needs: the clock, logs, metrics, leases and fences, supervised tasks, probes, access
//! to the API server, and graceful shutdown.

pub(crate) mod admin;
pub mod api_server;
pub mod clock;
pub(crate) mod dedicated;
pub(crate) mod duration;
pub(crate) mod elector;
pub(crate) mod encode;
pub mod fence;
pub(crate) mod file;
pub(crate) mod git;
pub(crate) mod lease;
pub(crate) mod listen;
pub(crate) mod metrics;
pub(crate) mod names;
pub(crate) mod queue;
pub(crate) mod shutdown;
pub(crate) mod supervisor;
pub(crate) mod telemetry;
#[cfg(test)]
pub(crate) mod test_api_server;
