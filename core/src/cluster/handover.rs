//! Decides whether the leader leaves the Node that it drains. If it stayed, admission would fail until the Service notices the reboot.

use super::drain::{PATIENCE, PodFacts};
use std::time::Duration;

/// What the leader does when all other Pods have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// It evicts itself. The next leader finishes the drain.
    Leave,
    /// It waits for a replica that is starting on another Node.
    Wait,
    /// It stops with its machine.
    Stay,
}

/// `replicas` are the Pods of the controller, each with its readiness.
pub fn decide(leader: &PodFacts, replicas: &[(PodFacts, bool)], waited: Duration) -> Handover {
    let elsewhere = replicas
        .iter()
        .filter(|(pod, _)| pod.node != leader.node && !pod.is_terminating);
    match elsewhere.map(|(_, is_ready)| *is_ready).max() {
        Some(true) => Handover::Leave,
        Some(false) => after_refusal(waited),
        None => Handover::Stay,
    }
}

/// Ichor's budget opens a moment after its other replica is ready.
pub fn after_refusal(waited: Duration) -> Handover {
    if waited < PATIENCE {
        Handover::Wait
    } else {
        Handover::Stay
    }
}
