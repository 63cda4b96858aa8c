//! Decides what discovery does: which addresses it probes and when, which machines it registers or follows to another address (record 0086),
//! and what it reports to users (record 0136).

mod configured;
mod finding;
mod known;
mod maintenance;
mod schedule;
mod targets;
#[cfg(test)]
mod tests;

pub use configured::{KubernetesNode, Membership, report_configured};
pub use finding::{CONFIGURED, Finding, Place, Reason, is_due};
pub use known::Known;
pub use maintenance::{Decision, Incumbent, Sighting, decide, expected_at, is_missing, missed};
pub use schedule::{LastRound, covers_all, next_round, settings};
pub use targets::{parse_network, targets};

/// Annotation of a TalosCluster with which a user starts discovery at once. It is removed when the round has ended.
pub const DISCOVER_NOW: &str = "ichor.maesh.dev/discover-now";
/// The value of [`DISCOVER_NOW`] during the round. If a user sets it again, another round follows.
pub const IN_PROGRESS: &str = "in-progress";
/// Annotation of an Event with the address of the machine.
pub const ENDPOINT: &str = "ichor.maesh.dev/endpoint";
