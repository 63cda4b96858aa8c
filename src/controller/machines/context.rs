//! Clients, stores and settings of the machine reconciler.

use super::args::MachineArgs;
use super::memory::{Remembered, Timer};
use crate::controller::services::Services;
use crate::controller::sources::SourceReader;
use crate::kit::events::Events;
use crate::kit::first_seen::FirstSeen;
use crate::kit::memory::Memory;
use crate::kit::{Key, Manager, Store};
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_core::machines::{Facts, Rollout, Settings, Stored, responds_unhealthy, try_record};
use ichor_crds::{MachineReclaim, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use std::collections::HashMap;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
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
    /// What this process remembers about each machine. The box keeps the free slots of the map small.
    pub memory: Memory<Box<Remembered>>,
    /// The changes of machines, by cluster.
    rollouts: Mutex<HashMap<String, Rollout>>,
    /// Counts the events after which any machine may need a change.
    pub epoch: Arc<AtomicU32>,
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
            memory: Memory::default(),
            rollouts: Mutex::default(),
            epoch: Arc::new(AtomicU32::new(1)),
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

    /// Adds what this process has seen of a machine over time.
    pub fn observe(&self, facts: &mut Facts) {
        if facts.request.is_some() {
            // The request may be deleted, and leave its cordon.
            self.memory.known(uid(&facts.machine), |it| it.node = None);
        }
        let (now, settings) = (clock::monotonic(), &self.settings);
        facts.trial = self.rollout(&facts.machine, |it| it.observe(facts, now, settings));
        facts.stopped_for = if responds_unhealthy(facts, settings) {
            self.age(&facts.machine, Timer::Unwell, None)
        } else {
            self.stop(&facts.machine, Timer::Unwell);
            Duration::ZERO
        };
    }

    /// Returns for how long this process has known the try of a machine.
    pub fn tried_for(&self, machine: &TalosMachine) -> Duration {
        let Some(record) = try_record(machine) else {
            self.stop(machine, Timer::Try);
            return Duration::ZERO;
        };
        self.age(
            machine,
            Timer::Try,
            record.recorded_at.as_ref().map(|at| at.0),
        )
    }

    /// Returns for how long a timer of a machine has run. It starts at the first call, and again with another time `at` in the status.
    pub fn age(&self, machine: &TalosMachine, timer: Timer, at: Option<Timestamp>) -> Duration {
        let now = clock::monotonic();
        self.memory.note(uid(machine), |it| {
            let timer = &mut it.timers[timer as usize];
            timer.take_if(|seen| seen.0 != at);
            now.saturating_duration_since(timer.get_or_insert_with(|| Box::new((at, now))).1)
        })
    }

    /// Stops a timer of a machine.
    pub fn stop(&self, machine: &TalosMachine, timer: Timer) {
        self.memory
            .known(uid(machine), |it| it.timers[timer as usize] = None);
    }

    /// Returns the other machines of the cluster that the gate must see.
    pub fn unsettled(&self, machine: &TalosMachine) -> Vec<Stored> {
        let mut found = self
            .machines
            .find(&Key::Unsettled(cluster_of(machine).to_owned()));
        found.retain(|other| other.is_approved() && other.metadata.name != machine.metadata.name);
        found
    }

    /// Uses the changes of all machines in the cluster of a machine. Wakes those that no longer have to wait.
    pub fn rollout<T>(&self, machine: &TalosMachine, with: impl FnOnce(&mut Rollout) -> T) -> T {
        let cluster = cluster_of(machine);
        // Nothing panics while the map is locked.
        let mut all = self.rollouts.lock().unwrap_or_else(PoisonError::into_inner);
        let rollout = all
            .entry(cluster.to_owned())
            .or_insert_with(|| self.resumed(cluster));
        let (result, next) = (with(rollout), rollout.take_next());
        drop(all);
        for name in next {
            if let Some(wake) = self.wake.get() {
                wake(name);
            }
        }
        result
    }

    fn resumed(&self, cluster: &str) -> Rollout {
        let machines = self.machines.find(&Key::Cluster(cluster.to_owned()));
        let machines = machines.iter().map(|machine| &***machine);
        Rollout::resumed(machines, clock::now(), clock::monotonic())
    }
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
