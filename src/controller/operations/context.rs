//! Clients, stores and settings of the operation reconciler.

use super::args::OperationArgs;
use super::metrics::OperationMetrics;
use super::repeats::Repeats;
use crate::controller::lock::Purpose;
use crate::controller::runner::Runner;
use crate::controller::services::Services;
use crate::controller::sources::SourceReader;
use crate::kit::events::Events;
use crate::kit::first_seen::FirstSeen;
use crate::kit::{Manager, Store};
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_core::operations::{Request, Settings};
use ichor_crds::{TalosCluster, TalosMachine, TalosOperation};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, ResourceExt};
use std::sync::Arc;

/// Clients, stores and settings of the operation reconciler.
pub struct Context {
    /// Services that all reconcilers share.
    pub services: Arc<Services>,
    /// Reads operations from the API server.
    pub live: Api<Parsed<TalosOperation>>,
    /// Writes statuses, removes annotations and deletes operations.
    pub operations: Api<TalosOperation>,
    /// The operations in the store.
    pub store: Store<TalosOperation>,
    /// The machines in the store.
    pub machines: Store<TalosMachine>,
    /// Reads machines from the API server.
    pub machines_live: Api<Parsed<TalosMachine>>,
    /// Reads clusters from the API server.
    pub clusters_live: Api<Parsed<TalosCluster>>,
    /// Reads the objects that determine configurations.
    pub sources: SourceReader,
    /// Measures for how long this process has known the times in a status.
    pub first_seen: FirstSeen,
    /// Notes for which shutdowns this process has tried to acquire the disruption lock.
    pub locked: FirstSeen,
    /// When this process became the leader.
    pub leads_since: Timestamp,
    /// Reads the Lease of the leader.
    pub leases: Api<Lease>,
    /// Records the requests that Flux and Argo CD must not repeat.
    pub repeats: Arc<Repeats>,
    /// Writes Events.
    pub events: Events,
    /// Metrics.
    pub metrics: OperationMetrics,
    /// The durations.
    pub settings: Settings,
}

impl Context {
    pub(super) fn new(
        args: &OperationArgs,
        metrics: OperationMetrics,
        manager: &mut Manager,
        services: &Arc<Services>,
    ) -> Self {
        Self {
            live: manager.api(),
            operations: manager.api(),
            store: manager.store(),
            machines: manager.store(),
            machines_live: manager.api(),
            clusters_live: manager.api(),
            sources: SourceReader::new(manager, services),
            first_seen: FirstSeen::default(),
            locked: FirstSeen::default(),
            leads_since: clock::now(),
            leases: Api::namespaced(manager.client.clone(), &manager.namespace),
            repeats: Repeats::watch(manager),
            events: manager.events.clone(),
            metrics,
            settings: Settings {
                recheck: services.recheck,
                watch: args.operation_watch_interval,
                observe: args.operation_observe_timeout,
                silence: args.operation_silence,
                settle: services.claim_limits.settle,
                workers: args.operation_workers_timeout,
                overdue: args.operation_return_timeout,
                history: args.operation_history,
            },
            services: Arc::clone(services),
        }
    }

    /// Returns the runner that works for an operation.
    pub fn runner<'a>(&'a self, operation: &'a TalosOperation) -> Runner<'a> {
        Runner::new(
            &self.services,
            &self.sources,
            &operation.spec.cluster_ref.name,
            purpose(operation),
        )
    }

    /// Forgets what this process has measured and kept for an operation.
    pub async fn forget(&self, operation: &TalosOperation) {
        let (uid, runner) = (purpose(operation).uid, self.runner(operation));
        for machine in operation.status.iter().flat_map(|it| &it.machines) {
            runner.forget(&machine.name);
        }
        self.first_seen.forget(&uid);
        self.locked.forget(&uid);
        if Request::of(&operation.spec).restore().is_some() {
            self.services.snapshots.forget(operation).await;
        }
    }
}

/// Identifies the operation that holds a lock.
pub fn purpose(operation: &TalosOperation) -> Purpose {
    Purpose {
        name: format!("talosoperation/{}", operation.name_any()),
        uid: operation.metadata.uid.clone().unwrap_or_default(),
    }
}
