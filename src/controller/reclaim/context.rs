//! Clients, stores and settings of the reclaim reconciler.

use super::args::ReclaimArgs;
use super::metrics::ReclaimMetrics;
use crate::controller::lock::Purpose;
use crate::controller::services::Services;
use crate::kit::events::Events;
use crate::kit::first_seen::FirstSeen;
use crate::kit::{Manager, Store, live};
use ichor_core::Parsed;
use ichor_core::cluster::disruption::Transition as _;
use ichor_core::reclaim::Settings;
use ichor_crds::{MachineReclaim, TalosMachine};
use kube::api::DynamicObject;
use kube::{Api, ResourceExt};
use std::sync::Arc;

/// Clients, stores and settings of the reclaim reconciler.
pub struct Context {
    /// Services that all reconcilers share.
    pub services: Arc<Services>,
    /// Reads requests from the API server.
    pub requests: Api<Parsed<MachineReclaim>>,
    /// Reads requests as untyped objects.
    pub requests_raw: Api<DynamicObject>,
    /// Writes statuses and deletes requests.
    pub statuses: Api<MachineReclaim>,
    /// The requests in the store.
    pub reclaims: Store<MachineReclaim>,
    /// Reads machines from the API server.
    pub machines_live: Api<Parsed<TalosMachine>>,
    /// The machines in the store.
    pub machines: Store<TalosMachine>,
    /// Measures for how long this process has known the times in a status.
    pub first_seen: FirstSeen,
    /// Writes Events.
    pub events: Events,
    /// Metrics.
    pub metrics: ReclaimMetrics,
    /// Times and permissions.
    pub settings: Settings,
}

impl Context {
    pub(super) fn new(
        args: &ReclaimArgs,
        metrics: ReclaimMetrics,
        manager: &mut Manager,
        services: &Arc<Services>,
    ) -> Self {
        Self {
            requests: manager.api(),
            requests_raw: live::api::<MachineReclaim>(&manager.client, &manager.namespace),
            statuses: manager.api(),
            reclaims: manager.store(),
            machines_live: manager.api(),
            machines: manager.store(),
            first_seen: FirstSeen::default(),
            events: manager.events.clone(),
            metrics,
            settings: Settings {
                allow_local_addresses: services.allow_local_addresses,
                recheck: services.recheck,
                watch: args.reclaim_watch_interval,
                observe_timeout: args.reclaim_observe_timeout,
                overdue: args.reclaim_overdue,
                consent: args.reclaim_consent,
                history: args.reclaim_history,
            },
            services: Arc::clone(services),
        }
    }

    /// Releases the disruption lock of a request, unless its machine is leaving the cluster.
    pub async fn release_unused_lock(&self, request: &MachineReclaim) {
        if request.cluster().is_none() {
            self.services.locks.release(&purpose(request)).await;
        }
    }
}

/// Identifies the request that holds a lock.
pub fn purpose(request: &MachineReclaim) -> Purpose {
    Purpose {
        name: format!("machinereclaim/{}", request.name_any()),
        uid: request.metadata.uid.clone().unwrap_or_default(),
    }
}
