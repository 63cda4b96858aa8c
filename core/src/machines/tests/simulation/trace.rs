//! Sums up everything that Ichor does in one run of the simulation. A refactoring must leave both digests of each seed as they are.
//! A change of the stored form must leave the first one.

use super::world::World;
use crate::Next;
use crate::machines::{Report, notices};
use ichor_crds::TalosMachineStatus;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// The hashes of what Ichor has done so far.
pub struct Trace(Option<Hashes>);

#[derive(Default)]
struct Hashes {
    /// The calls to Talos and Kubernetes, with their times.
    calls: Sha256,
    /// The calls, and also the statuses and Events.
    everything: Sha256,
}

impl Trace {
    /// Hashes nothing, which saves the time to serialise each status.
    pub const OFF: Self = Self(None);

    pub fn new() -> Self {
        Self(Some(Hashes::default()))
    }

    /// Returns a trace that is off unless `ICHOR_DIGESTS` asks for the digests.
    pub fn if_requested() -> Self {
        std::env::var_os("ICHOR_DIGESTS").map_or(Self::OFF, |_| Self::new())
    }

    pub fn digest(self) -> String {
        let Hashes { calls, everything } = self.0.unwrap_or_default();
        let digests = [calls, everything].map(|hash| {
            hash.finalize()
                .iter()
                .fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
        });
        digests.join(" ")
    }
}

impl World {
    /// Adds a call to both digests. The value is serialised, so that a renamed internal type changes nothing.
    pub fn trace_call(&mut self, action: &str, value: impl Serialize) {
        if let Some(hashes) = &mut self.trace.0 {
            let call = serde_json::to_vec(&(self.elapsed, action, value)).expect("JSON");
            hashes.calls.update(&call);
            hashes.everything.update(&call);
        }
    }

    /// Adds something that Ichor stores or reports to the second digest.
    pub fn trace(&mut self, action: &str, value: impl Serialize) {
        if let Some(hashes) = &mut self.trace.0 {
            let stored = serde_json::to_vec(&(self.elapsed, action, value)).expect("JSON");
            hashes.everything.update(stored);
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
