//! Clients, stores and settings of the machine reconciler.

use super::args::MachineArgs;
use crate::controller::services::Services;
use crate::controller::sources::SourceReader;
use crate::kit::events::Events;
use crate::kit::first_seen::FirstSeen;
use crate::kit::{Manager, Store};
use ichor_core::Parsed;
use ichor_core::machine_reconciler::SharedMemory;
use ichor_core::machines::Settings;
use ichor_crds::{MachineReclaim, TalosCluster, TalosMachine, TalosOperation};
use kube::Api;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

type Wake = Box<dyn Fn(String) + Send + Sync>;

/// Clients, stores and settings of the machine reconciler.
pub struct Context {
    /// Services that all reconcilers share.
    pub services: Arc<Services>,
    /// Reads machines from the API server.
    pub machines_live: Api<Parsed<TalosMachine>>,
    /// Writes the statuses of machines.
    pub statuses: Api<TalosMachine>,
    /// Reads clusters from the API server.
    pub clusters_live: Api<Parsed<TalosCluster>>,
    /// Writes the statuses of clusters.
    pub clusters: Api<TalosCluster>,
    /// The machines in the store.
    pub machines: Store<TalosMachine>,
    /// Reads the objects that determine configurations.
    pub sources: SourceReader,
    /// The reclaims in the store.
    pub reclaims: Store<MachineReclaim>,
    /// The operations in the store.
    pub operations: Store<TalosOperation>,
    /// Reads operations from the API server.
    pub operations_live: Api<Parsed<TalosOperation>>,
    /// Measures for how long this process has known the Bootstrap of a cluster.
    pub bootstraps: FirstSeen,
    /// What this process remembers about machines and their rollouts.
    pub memory: Arc<SharedMemory>,
    /// Wakes the reconciler for a machine.
    pub wake: OnceLock<Wake>,
    /// Writes Events.
    pub events: Events,
    /// The durations.
    pub settings: Settings,
    /// Time for which a leader that has returned corrects no drift on its own control planes.
    pub repair_time: Duration,
}

impl Context {
    pub(super) fn new(args: &MachineArgs, manager: &mut Manager, services: &Arc<Services>) -> Self {
        Self {
            machines_live: manager.api(),
            statuses: manager.api(),
            clusters_live: manager.api(),
            clusters: manager.api(),
            machines: manager.store(),
            sources: SourceReader::new(manager, services),
            reclaims: manager.store(),
            operations: manager.store(),
            operations_live: manager.api(),
            bootstraps: FirstSeen::default(),
            memory: Arc::clone(&services.machine_memory),
            wake: OnceLock::new(),
            repair_time: args.machine_repair_time,
            events: manager.events.clone(),
            settings: Settings {
                recheck: services.recheck,
                watch: args.machine_watch_interval,
                probe: args.machine_probe_interval,
                settle: args.machine_settle_time,
                observe: args.machine_observe_timeout,
                overdue: args.machine_overdue,
                bootstrap: args.machine_bootstrap_timeout,
                try_timeout: args.machine_try_timeout,
                api_try_timeout: args.machine_api_try_timeout,
                try_delay: args.machine_try_delay.min(args.machine_try_timeout / 2),
            },
            services: Arc::clone(services),
        }
    }
}
