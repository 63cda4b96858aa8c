//! Decides whether Ichor's leader evicts its own Pod from the Node that it drains.
//!
//! If the leader stays, admission requests fail after the reboot begins, until the webhook's
//! Service notices that the Pod is gone.

use super::drain::{PATIENCE, PodFacts};
use std::time::Duration;

/// What the leader does when all other Pods have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// The leader evicts itself, and the next leader finishes the drain.
    Leave,
    /// The leader waits for a replica that is starting on another Node.
    Wait,
    /// The leader stays on the Node, and stops with the machine.
    Stay,
}

/// Decides what the leader does next. `replicas` are the Pods of the controller, each with whether
/// it is ready. `waited` is the time since the drain began.
pub fn decide(leader: &PodFacts, replicas: &[(PodFacts, bool)], waited: Duration) -> Handover {
    let mut elsewhere = replicas
        .iter()
        .filter(|(pod, _)| pod.node != leader.node && !pod.is_terminating)
        .peekable();
    if elsewhere.peek().is_none() {
        Handover::Stay
    } else if elsewhere.any(|(_, is_ready)| *is_ready) {
        Handover::Leave
    } else {
        wait_or_stay(waited)
    }
}

/// Decides what the leader does while it cannot be evicted: it waits for a limited time, and then
/// stays. A refused eviction is worth repeating, because Ichor's `PodDisruptionBudget` allows it
/// only a moment after the other replica has become ready.
pub fn wait_or_stay(waited: Duration) -> Handover {
    if waited < PATIENCE {
        Handover::Wait
    } else {
        Handover::Stay
    }
}
