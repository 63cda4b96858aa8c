//! Determines when the Kubernetes Node of a machine is read again.

use crate::kit::digest::Digest;
use std::time::{Duration, Instant};

/// Time between two readings of a Node if nothing has changed.
const RARELY: Duration = Duration::from_mins(30);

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
    use crate::kit::digest::digest;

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
}
