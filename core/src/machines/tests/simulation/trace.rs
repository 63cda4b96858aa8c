//! Sums up everything that Ichor does in one run of the simulation. A refactoring must leave the digest of each seed as it is.

use super::world::World;
use crate::Next;
use crate::machines::{Report, notices};
use ichor_crds::TalosMachineStatus;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// The hash of all calls, status writes and Events so far.
pub struct Trace(Option<Sha256>);

impl Trace {
    /// Hashes nothing, which saves the time to serialise each status.
    pub const OFF: Self = Self(None);

    pub fn new() -> Self {
        Self(Some(Sha256::new()))
    }

    /// Returns a trace that is off unless `ICHOR_DIGESTS` asks for the digests.
    pub fn if_requested() -> Self {
        std::env::var_os("ICHOR_DIGESTS").map_or(Self::OFF, |_| Self::new())
    }

    pub fn digest(self) -> String {
        let bytes = self.0.unwrap_or_default().finalize();
        bytes
            .iter()
            .fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
    }
}

impl World {
    /// Adds an action to the digest. The value is serialised, so that a renamed internal type changes nothing.
    pub fn trace(&mut self, action: &str, value: impl Serialize) {
        if let Some(hash) = &mut self.trace.0 {
            hash.update(serde_json::to_vec(&(self.elapsed, action, value)).expect("JSON"));
        }
    }

    /// Adds the status that a machine is about to get, and the Events that the controller publishes for it.
    pub fn trace_status(&mut self, index: usize, status: &TalosMachineStatus) {
        self.trace("status", (index, status));
        for notice in notices(self.machines[index].object.status.as_ref(), status) {
            self.trace("event", (index, notice.warning, notice.reason, notice.note));
        }
    }

    /// Adds what the controller takes from a report besides the status of the machine.
    pub fn trace_report(&mut self, index: usize, report: &Report) {
        let again = match report.next {
            Next::OnEvent => None,
            Next::After(time) => Some(time),
        };
        let flags = [report.removes_retry, report.needs_person, report.is_settled];
        self.trace("report", (index, &report.cluster, flags, again));
    }
}
