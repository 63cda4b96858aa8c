//! What this process remembers about a machine between two reconciles. There may be 10,000
//! machines, so rare parts are boxed.

use crate::common::digest::{Digest, digest};
use crate::common::memory::Memory;
use crate::machines::change::proofs::Proofs;
use crate::machines::{Rollout, RunningConfiguration, Servers, Stored, Turn};
use ichor_crds::TalosMachineStatus;
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Time between two readings of a machine's Node if neither its spec nor its boot has changed.
const NODE_RECHECK: Duration = Duration::from_mins(30);

/// The start of a running [`Timer`].
#[derive(Clone, Copy, Debug)]
pub struct TimerStart {
    /// The time in the status that the timer belongs to, if there is one.
    pub status_time: Option<Timestamp>,
    /// When this process first saw that time.
    pub first_seen: Instant,
}

/// What all reconciles of one process share.
#[derive(Debug)]
pub struct SharedMemory {
    /// What the process remembers about each machine. The box keeps the map's empty slots small.
    pub machines: Memory<Box<Remembered>>,
    /// The rollout of each cluster, by cluster name.
    pub(super) rollouts: Mutex<HashMap<String, Rollout>>,
    /// The current epoch. A new epoch begins with each event after which any machine may need a
    /// change, such as the edit of a patch.
    epoch: AtomicU32,
    /// The ledger of each cluster, by cluster name.
    ledgers: Mutex<HashMap<String, Ledger>>,
}

/// What the gate knows about a cluster beyond the store [one-test-at-a-time].
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The machines whose last record the store may lack, by name.
    pub recorded: BTreeMap<String, Stored>,
    /// Whether this process has read the records of the previous leader from the API server.
    pub has_caught_up: bool,
    /// Whether a reconcile is sending its first configuration to a control plane.
    pub configures_control_plane: bool,
    /// The parts that have worked on a machine.
    pub proofs: Proofs,
}

impl Default for SharedMemory {
    fn default() -> Self {
        Self {
            machines: Memory::default(),
            rollouts: Mutex::default(),
            epoch: AtomicU32::new(1),
            ledgers: Mutex::default(),
        }
    }
}

impl SharedMemory {
    /// Begins a new epoch, which marks the last decisions of all machines as outdated.
    pub fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns the parts that have worked on a machine of a cluster.
    pub fn proofs(&self, cluster: &str) -> Proofs {
        self.with_ledger(cluster, |ledger| ledger.proofs.clone())
    }

    /// Calls `action` with the locked ledger of a cluster.
    pub(super) fn with_ledger<T>(&self, cluster: &str, action: impl FnOnce(&mut Ledger) -> T) -> T {
        // Nothing panics while the map is locked.
        let mut ledgers = self.ledgers.lock().unwrap_or_else(PoisonError::into_inner);
        action(ledgers.entry(cluster.to_owned()).or_default())
    }

    pub(super) fn epoch(&self) -> u32 {
        self.epoch.load(Ordering::SeqCst)
    }
}

/// What this process remembers about one machine.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// The configuration that the machine ran at its last reading.
    pub configuration: Option<RunningConfiguration>,
    /// The last comparison that found the machine's configuration up to date.
    pub converged: Option<Converged>,
    /// The turn for which the machine is waiting.
    pub waits: Option<Box<PendingTurn>>,
    /// The epoch in which the machine's last decision began; 0 if its last reconcile did not
    /// decide.
    pub decided: u32,
    /// The last reading of the machine's Kubernetes Node.
    pub node: Option<NodeReading>,
    /// The last check of the machine's time servers.
    pub time_servers: Option<Box<TimeReading>>,
    /// Identifies the schematic that was registered for the machine's first installation, together
    /// with the Image Factory and the Talos version.
    pub registered: Option<Box<str>>,
    /// The running timers, indexed by [`Timer`].
    pub timers: [Option<Box<TimerStart>>; Timer::Unhealthy as usize + 1],
}

/// Measures for how long this process has known something about a machine.
#[derive(Clone, Copy, Debug)]
pub enum Timer {
    /// Runs since the machine's configuration was applied.
    Applied,
    /// Runs since the latest step of a reboot.
    Reboot,
    /// Runs since a configuration was sent in try mode.
    Try,
    /// Runs while Ichor reads which control planes a machine without etcd has discovered.
    Discovery,
    /// Runs while a declared volume does not work.
    Volumes,
    /// Runs while a person may be trying a configuration on a machine with a staged change.
    ForeignTry,
    /// Runs while the machine responds but is not healthy. This variant must stay last, because it
    /// determines the length of `Remembered::timers`.
    Unhealthy,
}

/// The state of a machine that waits for its turn in a rollout.
#[derive(Clone, Debug)]
pub struct PendingTurn {
    /// Identifies all inputs of the comparison that found the change.
    pub state: String,
    /// The turn that the machine needs.
    pub turn: Turn,
    /// The epoch since which the machine has waited only to let others go first.
    pub yields_since: Option<u32>,
}

/// Identifies a comparison that found a machine up to date. As long as it
/// [`is_current`](Self::is_current), the configuration is not rendered and compared again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Converged(Digest);

impl Converged {
    /// `state` identifies the inputs of the comparison, and `hash` is the hash of the rendered
    /// configuration.
    pub fn new(state: &str, hash: &str) -> Self {
        Self(digest((state, hash)))
    }

    /// Whether the comparison can be skipped: its inputs are the same, and `status` shows its
    /// result.
    ///
    /// The write of the status may have failed, for example because of a conflict. The machine must
    /// then be compared again, or Ichor would not recognize a later difference as drift.
    pub fn is_current(self, state: &str, status: Option<&TalosMachineStatus>) -> bool {
        let Some(status) = status else {
            return false;
        };
        let may_have_staged = status.reboot.is_some() || status.staged.is_some();
        let was_applied_or_matched = status.applied_at.is_some() || status.matched_at.is_some();
        // `configHash` may still be the hash of an edit that was reverted.
        let has_stale_hash = status.config_hash != status.applied_hash;
        if may_have_staged || !was_applied_or_matched || has_stale_hash {
            return false;
        }
        status
            .applied_hash
            .as_deref()
            .is_some_and(|hash| self == Self::new(state, hash))
    }
}

/// The last reading of the Kubernetes Node of a machine.
#[derive(Clone, Copy, Debug)]
pub struct NodeReading {
    /// Identifies the spec and the boot of the machine.
    pub state: Digest,
    /// When the Node was read.
    pub at: Instant,
    /// Whether the Node is certain to have no leftover cordon from Ichor.
    pub is_clean: bool,
}

impl NodeReading {
    /// Whether the Node must be read again. `has_settings` says whether Ichor sets labels or taints
    /// on it.
    pub fn is_due(&self, state: Digest, has_settings: bool, now: Instant) -> bool {
        let is_late = now.saturating_duration_since(self.at) >= NODE_RECHECK;
        self.state != state || (is_late && (has_settings || !self.is_clean))
    }
}

/// The last check of the time servers of a machine.
#[derive(Clone, Copy, Debug)]
pub struct TimeReading {
    /// Identifies the boot and the running configuration of the machine.
    pub state: Digest,
    /// When the check ended.
    pub at: Instant,
    /// What the check has found.
    pub result: Servers,
}

impl TimeReading {
    /// Whether a server has responded so recently that it need not be asked again. A response
    /// expires well within the `settle` time, because the first check after a change may still have
    /// reached the old servers.
    pub(crate) fn still_responds(&self, now: Instant, settle: Duration) -> bool {
        self.result == Servers::Responding && now.saturating_duration_since(self.at) < settle / 3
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
        // Columns: case, inputs of the comparison, status, whether the comparison is current.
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
        // Columns: case, whether the Node had no leftover cordon, spec and boot now, whether Ichor
        // sets labels or taints, time since the reading, whether the Node is read again.
        for (what, is_clean, state, has_settings, after, want) in [
            ("unchanged", true, "a", true, Duration::ZERO, false),
            ("a change", true, "b", true, Duration::ZERO, true),
            ("a while later", true, "a", true, NODE_RECHECK, true),
            (
                "the last setting was removed",
                true,
                "b",
                false,
                Duration::ZERO,
                true,
            ),
            ("no settings", true, "a", false, NODE_RECHECK, false),
            ("a failure", false, "a", false, Duration::ZERO, false),
            (
                "a while after a failure",
                false,
                "a",
                false,
                NODE_RECHECK,
                true,
            ),
        ] {
            let reading = NodeReading {
                state: digest("a"),
                at,
                is_clean,
            };
            let state = digest(state);
            assert_eq!(
                reading.is_due(state, has_settings, at + after),
                want,
                "{what}"
            );
        }
    }

    #[test]
    fn only_a_recent_response_of_a_time_server_is_reused() {
        let at = Instant::now();
        for (result, seconds, want) in [
            (Servers::Responding, 5, true),
            (Servers::Responding, 30, false),
            (Servers::Silent, 5, false),
            (Servers::Unreadable, 5, false),
        ] {
            let state = digest("a");
            let reading = TimeReading { state, at, result };
            let now = at + Duration::from_secs(seconds);
            let is_reused = reading.still_responds(now, Duration::from_mins(1));
            assert_eq!(is_reused, want, "{result:?} after {seconds} s");
        }
    }

    #[test]
    fn a_machine_needs_little_memory() {
        assert!(size_of::<Remembered>() <= 272);
    }
}
