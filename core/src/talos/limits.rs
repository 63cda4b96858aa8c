//! Defines how long the steps of an operation wait for a machine.

use std::time::Duration;

/// The time limits for the steps of an operation.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long a machine may keep running unchanged after Ichor has recorded a call, such as a
    /// reboot, in the operation's status. After that, the call counts as having had no visible
    /// effect [at-most-once] [verify-the-effect].
    pub observe: Duration,
    /// How long a machine must be unreachable before it counts as stopped (record 0067).
    pub silence: Duration,
    /// How long a change may take to show its effects, such as the kubelet's restart of the static
    /// Pods.
    pub settle: Duration,
    /// How long a machine may take to come back before it is overdue.
    pub overdue: Duration,
}
