//! How long Ichor waits for a machine.

use std::time::Duration;

/// The time limits of steps.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum time that a machine may keep running after the record of a request [at-most-once] [verify-the-effect].
    pub observe: Duration,
    /// Time without an answer after which a machine counts as stopped (record 0067).
    pub silence: Duration,
    /// Time after a change within which the kubelet has restarted the static Pods, if it does that.
    pub settle: Duration,
    /// Time that a machine has to come back.
    pub overdue: Duration,
}
