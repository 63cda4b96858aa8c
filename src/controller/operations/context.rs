//! Clients, stores and settings of the operation reconciler.

use super::args::OperationArgs;
use super::metrics::OperationMetrics;
use crate::controller::lock::Purpose;
use crate::controller::services::Services;
use crate::kit::events::Events;
use crate::kit::first_seen::FirstSeen;
use crate::kit::{Manager, Store};
use ichor_core::Parsed;
use ichor_core::disruption::Transition as _;
use ichor_core::operations::Settings;
use ichor_crds::{OperationPhase, TalosMachine, TalosOperation};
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
    /// Reads machines from the API server.
    pub machines_live: Api<Parsed<TalosMachine>>,
    /// Writes the condition `Removal` of machines, and deletes them.
    pub machines: Api<TalosMachine>,
    /// Measures for how long this process has known the times in a status.
    pub first_seen: FirstSeen,
    /// Measures for how long machines have not answered, by operation and machine.
    pub silences: FirstSeen,
    /// Notes for which operations this process has tried to acquire the disruption lock.
    pub locked: FirstSeen,
    /// Writes Events.
    pub events: Events,
    /// Metrics.
    pub metrics: OperationMetrics,
    /// The durations.
    pub settings: Settings,
    /// Name of the Kubernetes Node on which this process runs.
    pub own_node: Option<String>,
}

impl Context {
    pub(super) fn new(
        args: &OperationArgs,
        metrics: OperationMetrics,
        manager: &mut Manager,
        services: &Arc<Services>,
    ) -> Self {
        let own_node = args.operation_own_node.clone();
        Self {
            live: manager.api(),
            operations: manager.api(),
            store: manager.store(),
            machines_live: manager.api(),
            machines: manager.api(),
            first_seen: FirstSeen::default(),
            silences: FirstSeen::default(),
            locked: FirstSeen::default(),
            events: manager.events.clone(),
            metrics,
            settings: Settings {
                recheck: services.recheck,
                watch: args.operation_watch_interval,
                observe: args.operation_observe_timeout,
                silence: args.operation_silence,
                workers: args.operation_workers_timeout,
                overdue: args.operation_return_timeout,
                history: args.operation_history,
            },
            own_node: own_node.filter(|name| !name.is_empty()),
            services: Arc::clone(services),
        }
    }

    /// Releases the disruption lock of an operation that waits or has ended. "none held in ShutDown" (record 0067, decision 4).
    pub async fn release_unused_lock(&self, operation: &TalosOperation) {
        let phase = operation.status.as_ref().map(|status| status.phase);
        if phase != Some(OperationPhase::InProgress) && operation.cluster().is_none() {
            self.services.locks.release(&purpose(operation)).await;
        }
    }

    /// Forgets what this process has measured for an operation.
    pub fn forget(&self, operation: &TalosOperation) {
        let uid = purpose(operation).uid;
        let machines = operation.status.iter().flat_map(|it| &it.machines);
        for machine in machines {
            self.silences.forget(&silence_key(&uid, &machine.name));
        }
        self.first_seen.forget(&uid);
        self.locked.forget(&uid);
    }
}

/// Returns the key of a machine in [`Context::silences`].
pub fn silence_key(operation: &str, machine: &str) -> String {
    format!("{operation}/{machine}")
}

/// Identifies the operation that holds a lock.
pub fn purpose(operation: &TalosOperation) -> Purpose {
    Purpose {
        name: format!("talosoperation/{}", operation.name_any()),
        uid: operation.metadata.uid.clone().unwrap_or_default(),
    }
}
