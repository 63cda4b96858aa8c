//! Determines whether the result of the last comparison of a machine's configuration is still valid. Then it is not rendered and compared again.

use crate::kit::digest::{Digest, digest};
use ichor_core::machines::Turn;
use ichor_crds::TalosMachineStatus;

/// A machine that had to wait for another one before its change.
#[derive(Clone, Debug)]
pub struct Waits {
    /// Identifies everything on which the comparison depends.
    pub state: String,
    /// The turn that it needs.
    pub turn: Turn,
}

/// A machine whose configuration was up to date.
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
        let status = status.filter(|status| status.reboot.is_none());
        let status = status.filter(|it| it.applied_at.is_some() || it.matched_at.is_some());
        let applied = status.and_then(|status| status.applied_hash.as_deref());
        applied.is_some_and(|hash| self == Self::new(state, hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    #[test]
    fn a_machine_is_compared_again_until_its_status_was_written() {
        let converged = Converged::new("state", "hash");
        let applied = |hash: &str| TalosMachineStatus {
            applied_hash: Some(hash.to_owned()),
            matched_at: Some(Time(Timestamp::UNIX_EPOCH)),
            ..TalosMachineStatus::default()
        };
        let reboots = TalosMachineStatus {
            reboot: Some(Box::default()),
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
            ("a reboot", "state", Some(reboots), false),
        ] {
            let is_current = converged.is_current(state, status.as_ref());
            assert_eq!(is_current, want, "{what}");
        }
    }
}
