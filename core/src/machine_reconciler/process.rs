//! The [`Process`] trait: what a reconcile can use without a network request, namely the clocks,
//! the memory, the queue and the stores.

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

    /// Returns the memory that all reconciles share.
    fn memory(&self) -> &SharedMemory;

    /// Reads the wall clock.
    fn now(&self) -> Timestamp;

    /// Reads the monotonic clock.
    fn instant(&self) -> Instant;

    /// Queues the reconcile of a machine.
    fn wake(&self, machine: String);

    /// Returns the cluster with this name.
    fn cluster(&self, name: &str) -> Option<Arc<Parsed<TalosCluster>>>;

    /// Returns the machine with this name.
    fn machine(&self, name: &str) -> Option<Stored>;

    /// Returns the machines of a cluster.
    fn machines(&self, cluster: &str) -> Vec<Stored>;

    /// Returns the control planes of a cluster.
    fn control_planes(&self, cluster: &str) -> Vec<Stored>;

    /// Returns the machines of a cluster whose change has failed or is claimed. The gate checks
    /// every other change against them.
    fn concerning_others(&self, cluster: &str) -> Vec<Stored>;

    /// Returns the machines that may share a UUID, a host name or an address with `machine`.
    fn rivals(&self, machine: &TalosMachine) -> Vec<Stored>;

    /// Returns the reclaims that may target `machine`.
    fn reclaims(&self, machine: &TalosMachine) -> Vec<Arc<Parsed<MachineReclaim>>>;

    /// Returns the operations of all clusters.
    fn operations(&self) -> Vec<Arc<Parsed<TalosOperation>>>;

    /// Counts the patches and storages of a cluster.
    fn declared(&self, cluster: &str) -> Count;

    /// Returns how long a decision must wait for further edits of the cluster's objects; `None` if
    /// the edits have stopped [whole-commits]. `read_at` is when the decision began to read the
    /// objects.
    fn edits_end_in(&self, cluster: &str, read_at: Instant) -> Option<Duration>;

    /// Returns for how long this process has known of the cluster's unfinished Bootstrap; zero if
    /// there is none.
    fn bootstrap_age(&self, cluster: &TalosCluster) -> Duration;
}

/// Returns the name of the cluster of a machine; empty if it has none.
pub fn cluster_of(machine: &TalosMachine) -> &str {
    machine
        .spec
        .cluster_ref
        .as_ref()
        .map_or("", |cluster| &cluster.name)
}

/// Returns the UID of a machine.
pub fn uid(machine: &TalosMachine) -> &str {
    machine.metadata.uid.as_deref().unwrap_or_default()
}
