//! What this process remembers about a machine between two reconciles. There may be 10,000 machines, so rare parts are boxed.

use super::converged::{Converged, Waits};
use super::look::Look;
use crate::kit::first_seen::Seen;
use ichor_core::machines::RunningConfiguration;

/// What this process remembers about one machine.
#[derive(Debug, Default)]
pub struct Remembered {
    /// The configuration that it ran.
    pub configuration: Option<RunningConfiguration>,
    /// The last comparison in which its configuration was up to date.
    pub converged: Option<Converged>,
    /// The turn for which it had to wait.
    pub waits: Option<Box<Waits>>,
    /// When its Kubernetes Node was read last.
    pub node: Option<Look>,
    /// The timers that run, by [`Timer`].
    pub timers: [Option<Box<Seen>>; Timer::Unwell as usize + 1],
}

/// Measures for how long this process has known something about a machine.
#[derive(Clone, Copy, Debug)]
pub enum Timer {
    /// The time at which its configuration was applied.
    Applied,
    /// The last step of a reboot.
    Reboot,
    /// The try of a network change.
    Try,
    /// What it discovers while it has no etcd.
    Discovery,
    /// That it answers without being healthy. This is the last timer.
    Unwell,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_needs_little_memory() {
        assert!(size_of::<Remembered>() <= 256);
    }
}
