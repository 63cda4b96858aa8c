//! Services that all reconcilers share: access to machines and clusters, and the disruption locks.

use super::commits::Commits;
use super::snapshots::Snapshots;
use crate::access::{Clusters, KubernetesAccess, Machines};
use crate::controller::lock::DisruptionLocks;
use crate::controller::registrations::Registrations;
use crate::kit::first_seen::FirstSeen;
use crate::kit::memory::Memory;
use crate::kit::{Manager, Waker};
use crate::runtime::api_server::Roots;
use crate::runtime::fence::Fence;
use ichor_core::git::restored::Revision;
use ichor_core::machine_reconciler::SharedMemory;
use ichor_core::machines::change::claims::ClaimLimits;
use ichor_core::machines::patches::Verified;
use ichor_core::operations::power_policy::Watch;
use ichor_core::operations::steps::Wait;
use ichor_crds::{TalosCluster, TalosMachine};
use kube::Api;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// A health check of a cluster that has failed. The result is cached for a short time.
#[derive(Clone, Debug)]
pub struct FailedCheck {
    /// When the check failed.
    pub checked_at: Instant,
    /// The generation of the cluster that was checked.
    pub generation: Option<i64>,
    /// What an operation reports while it waits for the check to pass.
    pub wait: Wait,
}

/// Services that all reconcilers share.
#[derive(Debug)]
pub struct Services {
    /// Managed clusters, and the credentials made from their bundles.
    pub clusters: Arc<Clusters>,
    /// Machines, and the Kubernetes API of their clusters.
    pub machines: Machines,
    /// The recent edits of the objects.
    pub commits: Arc<Commits>,
    /// The stores of snapshots.
    pub snapshots: Snapshots,
    /// The disruption locks.
    pub locks: DisruptionLocks,
    /// The machines that discovery is registering.
    pub registrations: Registrations,
    /// The rendered configurations that machines were found to run, for the statuses of patches.
    pub verified: Memory<Verified>,
    /// The objects with which each machine was last compared, by its UID. A machine that would
    /// lose a setting has no entry.
    pub lossless: Memory<Revision>,
    /// What the reconciler of machines remembers about them and their changes.
    pub machine_memory: Arc<SharedMemory>,
    /// Writes the statuses of machines, and deletes them.
    pub machine_objects: Api<TalosMachine>,
    /// Writes the rotations in the statuses of clusters.
    pub cluster_objects: Api<TalosCluster>,
    /// Measures for how long machines have not answered, by request and machine.
    pub silences: FirstSeen,
    /// The last failed health check of each cluster, by the UID of the cluster.
    pub failed_checks: Memory<FailedCheck>,
    /// What this process has read from the UPS of each cluster, by the name of the cluster.
    pub power: Memory<Watch>,
    /// Whether the taints of a rollout were attempted, for each cluster.
    pub taints_attempted: Memory<bool>,
    /// Name of the Kubernetes Node on which this process runs.
    pub own_node: Option<String>,
    /// Name of its Pod.
    pub own_pod: Option<String>,
    /// The lease of the leader.
    pub leader: Fence,
    /// The queue of the reconciler of operations.
    pub operation_queue: OnceLock<Waker>,
    /// Time between two attempts when time can fix a failure (record 0060).
    pub recheck: Duration,
    /// For how long a machine is watched after a change before others follow, and for how long at most.
    pub claim_limits: ClaimLimits,
    /// Whether loopback and link-local addresses are dialled.
    pub allow_local_addresses: bool,
}

/// Settings of the services.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The CAs that verify the API server that stores Ichor's objects.
    pub roots: Roots,
    /// The lease of the leader.
    pub leader: Fence,
    /// Time after which a disruption lock expires if it is not renewed.
    pub lock: Duration,
    /// Time between two attempts when time can fix a failure.
    pub recheck: Duration,
    /// Whether loopback and link-local addresses are dialled.
    pub allow_local_addresses: bool,
}

impl Services {
    /// Begins an operation that this process has created. The watch that would report it may be on a dead API server.
    pub fn begin(&self, operation: String) {
        if let Some(queue) = self.operation_queue.get() {
            queue.wake(operation);
        }
    }

    /// Creates the services for the reconcilers of `manager`.
    pub fn new(
        manager: &mut Manager,
        settings: Settings,
        own_node: Option<String>,
        claims: PathBuf,
        claim_limits: ClaimLimits,
        quiet: Duration,
    ) -> Self {
        let (client, namespace) = (manager.client.clone(), manager.namespace.clone());
        let allow_local_addresses = settings.allow_local_addresses;
        let clusters = Arc::new(Clusters::new(&client, &namespace, manager.store()));
        let locks = DisruptionLocks::new(&client, &namespace, settings.lock);
        let kubernetes = KubernetesAccess::new(client, settings.roots, allow_local_addresses);
        let machines = Machines::new(
            Arc::clone(&clusters),
            kubernetes,
            manager.store(),
            allow_local_addresses,
            settings.leader.clone(),
            manager.metrics.clone(),
        );
        Self {
            snapshots: Snapshots::new(
                manager,
                Arc::clone(&clusters),
                claims,
                allow_local_addresses,
            ),
            clusters,
            machines,
            locks,
            commits: Commits::watch(manager, quiet),
            registrations: Registrations::default(),
            verified: Memory::default(),
            lossless: Memory::default(),
            machine_memory: Arc::default(),
            machine_objects: manager.api(),
            cluster_objects: manager.api(),
            silences: FirstSeen::default(),
            failed_checks: Memory::default(),
            power: Memory::default(),
            taints_attempted: Memory::default(),
            own_node: own_node.filter(|name| !name.is_empty()),
            own_pod: std::env::var("POD_NAME").ok(),
            leader: settings.leader,
            operation_queue: OnceLock::new(),
            recheck: settings.recheck,
            claim_limits,
            allow_local_addresses,
        }
    }
}
