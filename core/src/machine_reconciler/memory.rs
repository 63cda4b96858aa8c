//! What this process remembers about a machine between two reconciles. There may be 10,000 machines, so rare parts are boxed.

use crate::common::digest::{Digest, digest};
use crate::common::memory::Memory;
use crate::last_change::LastChange;
use crate::machines::{Rollout, RunningConfiguration, Turn};
use ichor_crds::TalosMachineStatus;
use k8s_openapi::jiff::Timestamp;
use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Time between two readings of a Node if nothing has changed.
const RARELY: Duration = Duration::from_mins(30);

/// A time in the status, and when this process first saw it.
type Seen = (Option<Timestamp>, Instant);

/// What all reconciles of one process share.
#[derive(Debug)]
pub struct SharedMemory {
    /// What it remembers about each machine. The box keeps the free slots of the map small.
    pub machines: Memory<Box<Remembered>>,
    /// The changes of machines, by cluster.
    pub(super) rollouts: Mutex<HashMap<String, Rollout>>,
    /// Counts the events after which any machine may need a change.
    epoch: AtomicU32,
}

impl Default for SharedMemory {
    fn default() -> Self {
        Self {
            machines: Memory::default(),
            rollouts: Mutex::default(),
            epoch: AtomicU32::new(1),
        }
    }
}

impl SharedMemory {
    /// Notes an event after which the last decisions of the machines are outdated.
    pub fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn epoch(&self) -> u32 {
        self.epoch.load(Ordering::SeqCst)
    }
}

/// What this process remembers about one machine.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// The configuration that it ran.
    pub configuration: Option<RunningConfiguration>,
    /// The last comparison in which its configuration was up to date.
    pub converged: Option<Converged>,
    /// The turn for which it had to wait.
    pub waits: Option<Box<Waits>>,
    /// The epoch in which its last decision began.
    pub decided: u32,
    /// When its Kubernetes Node was read last.
    pub node: Option<Look>,
    /// The schematic that was registered for its first installation, with the factory and the version.
    pub registered: Option<Box<str>>,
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
    /// That a declared volume does not work.
    Volumes,
    /// That it answers without being healthy. This is the last timer.
    Unwell,
}

/// A machine that had to wait for another one before its change.
#[derive(Clone, Debug)]
pub struct Waits {
    /// Identifies everything on which the comparison depends.
    pub state: String,
    /// The turn that it needs.
    pub turn: Turn,
    /// The epoch since which it only waits to let others go first.
    pub yields_since: Option<u32>,
}

/// A machine whose configuration was up to date. While this is current, the configuration is not rendered and compared again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Converged(Digest);

impl Converged {
    /// `state` identifies the configuration of the machine, and the objects from which another one was rendered. `hash` is the hash of that one.
    pub fn new(state: &str, hash: &str) -> Self {
        Self(digest((state, hash)))
    }

    /// Whether nothing has changed since then. The status must contain the hash, and say that Ichor knows the machine. Otherwise it was not written, for example because of a conflict,
    /// and a later difference would not be recognized as drift.
    pub fn is_current(self, state: &str, status: Option<&TalosMachineStatus>) -> bool {
        // Another configuration may wait for the next boot.
        let status = status.filter(|status| LastChange::decode(status).reboot.is_none());
        let status = status.filter(|it| it.applied_at.is_some() || it.matched_at.is_some());
        // The status may have the hash of an edit that was reverted.
        let status = status.filter(|status| status.config_hash == status.applied_hash);
        let applied = status.and_then(|status| status.applied_hash.as_deref());
        applied.is_some_and(|hash| self == Self::new(state, hash))
    }
}

/// The last reading of the Kubernetes Node of a machine.
#[derive(Clone, Copy, Debug)]
pub struct Look {
    /// Identifies the spec and the boot of the machine.
    pub state: Digest,
    /// Its time.
    pub at: Instant,
    /// Whether the Node has no cordon of Ichor that nothing explains.
    pub is_clean: bool,
}

impl Look {
    /// Whether the Node must be read again. `has_settings` says whether Ichor sets labels or taints on it.
    pub fn is_due(&self, state: Digest, has_settings: bool, now: Instant) -> bool {
        let is_late = now.saturating_duration_since(self.at) >= RARELY;
        self.state != state || (is_late && (has_settings || !self.is_clean))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    #[test]
    fn a_machine_is_compared_again_until_its_status_was_written() {
        let converged = Converged::new("state", "hash");
        let applied = |hash: &str| TalosMachineStatus {
            applied_hash: Some(hash.to_owned()),
            config_hash: Some(hash.to_owned()),
            matched_at: Some(Time(Timestamp::UNIX_EPOCH)),
            ..TalosMachineStatus::default()
        };
        let reboots = TalosMachineStatus {
            reboot: Some(Box::default()),
            ..applied("hash")
        };
        let reverted = TalosMachineStatus {
            config_hash: Some("edited".to_owned()),
            ..applied("hash")
        };
        let copied = TalosMachineStatus {
            matched_at: None,
            ..applied("hash")
        };
        for (what, state, status, want) in [
            ("unchanged", "state", Some(applied("hash")), true),
            (
                "an object has changed",
                "other",
                Some(applied("hash")),
                false,
            ),
            ("a write failed", "state", Some(applied("older")), false),
            ("the status was lost", "state", None, false),
            ("the hash is from the machine", "state", Some(copied), false),
            ("an edit was reverted", "state", Some(reverted), false),
            ("a reboot", "state", Some(reboots), false),
        ] {
            let is_current = converged.is_current(state, status.as_ref());
            assert_eq!(is_current, want, "{what}");
        }
    }

    #[test]
    fn a_node_is_read_after_a_change_and_otherwise_rarely() {
        let at = Instant::now();
        for (what, is_clean, state, has_settings, after, want) in [
            ("unchanged", true, "a", true, Duration::ZERO, false),
            ("a change", true, "b", true, Duration::ZERO, true),
            ("a while later", true, "a", true, RARELY, true),
            (
                "the last setting was removed",
                true,
                "b",
                false,
                Duration::ZERO,
                true,
            ),
            ("no settings", true, "a", false, RARELY, false),
            ("a failure", false, "a", false, Duration::ZERO, false),
            ("a while after a failure", false, "a", false, RARELY, true),
        ] {
            let look = Look {
                state: digest("a"),
                at,
                is_clean,
            };
            let state = digest(state);
            assert_eq!(look.is_due(state, has_settings, at + after), want, "{what}");
        }
    }

    #[test]
    fn a_machine_needs_little_memory() {
        assert!(size_of::<Remembered>() <= 256);
    }
}
