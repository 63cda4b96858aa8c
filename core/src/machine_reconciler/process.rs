//! What a reconcile gets from its process without a request: the clock, the memory, the queue and the stores.

use super::memory::SharedMemory;
use crate::Parsed;
use crate::git::pruned::Count;
use crate::machines::{Settings, Stored};
use ichor_crds::{MachineReclaim, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The process that reconciles machines. Its objects come from stores, which may be seconds old.
pub trait Process: Sync {
    /// Returns the intervals and timeouts.
    fn settings(&self) -> &Settings;

    /// Returns what it remembers.
    fn memory(&self) -> &SharedMemory;

    /// Reads the wall clock.
    fn now(&self) -> Timestamp;

    /// Reads the monotonic clock.
    fn instant(&self) -> Instant;

    /// Queues the reconcile of a machine.
    fn wake(&self, machine: String);

    /// Returns a cluster.
    fn cluster(&self, name: &str) -> Option<Arc<Parsed<TalosCluster>>>;

    /// Returns a machine.
    fn machine(&self, name: &str) -> Option<Stored>;

    /// Returns the machines of a cluster.
    fn machines(&self, cluster: &str) -> Vec<Stored>;

    /// Returns the control planes of a cluster.
    fn control_planes(&self, cluster: &str) -> Vec<Stored>;

    /// Returns the machines of a cluster that the gate must see.
    fn unsettled(&self, cluster: &str) -> Vec<Stored>;

    /// Returns the machines that may have the UUID, the host name or an address of this one.
    fn rivals(&self, machine: &TalosMachine) -> Vec<Stored>;

    /// Returns the reclaims that may be for a machine.
    fn reclaims(&self, machine: &TalosMachine) -> Vec<Arc<Parsed<MachineReclaim>>>;

    /// Returns the operations of all clusters.
    fn operations(&self) -> Vec<Arc<Parsed<TalosOperation>>>;

    /// Counts the patches and storages of a cluster.
    fn declared(&self, cluster: &str) -> Count;

    /// Returns the time for which a decision must wait that began to read the objects of a cluster at `read_at` [whole-commits].
    fn edits_end_in(&self, cluster: &str, read_at: Instant) -> Option<Duration>;

    /// Returns for how long it has known the Bootstrap that is in progress.
    fn bootstrap_age(&self, cluster: &TalosCluster) -> Duration;
}

/// Returns the name of the cluster of a machine; empty if it has none.
pub fn cluster_of(machine: &TalosMachine) -> &str {
    let cluster = machine.spec.cluster_ref.as_ref();
    cluster.map_or("", |cluster| &cluster.name)
}

/// Returns the UID of a machine.
pub fn uid(machine: &TalosMachine) -> &str {
    machine.metadata.uid.as_deref().unwrap_or_default()
}
