//! Implements [`Process`], which gives the machine reconciler in `ichor_core` the controller's
//! clock, work queue and caches.

use super::context::Context;
use crate::controller::commits::count_declared;
use crate::kit::{Key, Kind};
use crate::runtime::clock;
use ichor_core::git::pruned::Count;
use ichor_core::machine_reconciler::{Process, SharedMemory};
use ichor_core::machines::{Settings, Stored};
use ichor_core::{MachineExt as _, Parsed};
use ichor_crds::{MachineReclaim, TalosCluster, TalosMachine, TalosOperation, node_name};
use ichor_webhook::{Cache, Selector};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Process for Context {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn memory(&self) -> &SharedMemory {
        &self.memory
    }

    fn now(&self) -> Timestamp {
        clock::now()
    }

    fn instant(&self) -> Instant {
        clock::monotonic()
    }

    fn wake(&self, machine: String) {
        if let Some(wake) = self.wake.get() {
            wake(machine);
        }
    }

    fn cluster(&self, name: &str) -> Option<Arc<Parsed<TalosCluster>>> {
        self.services.clusters.named(name)
    }

    fn machine(&self, name: &str) -> Option<Stored> {
        self.machines.get(name)
    }

    fn machines(&self, cluster: &str) -> Vec<Stored> {
        self.machines.find(&Key::Cluster(cluster.to_owned()))
    }

    fn control_planes(&self, cluster: &str) -> Vec<Stored> {
        self.machines.find(&Key::ControlPlane(cluster.to_owned()))
    }

    fn concerning_others(&self, cluster: &str) -> Vec<Stored> {
        self.machines.find(&Key::Unsettled(cluster.to_owned()))
    }

    fn rivals(&self, machine: &TalosMachine) -> Vec<Stored> {
        // The index keys of a machine contain the host name from its spec, but its Node may have
        // registered under another name. So also look for machines whose Node has this host name.
        let wanted_name = machine.spec.hostname.as_deref().and_then(node_name);
        let namesakes = wanted_name.and_then(|name| {
            let by_node = Selector::Field("status.nodeName", name);
            Cache::find(&self.machines, &by_node)
        });
        let keys = identifying_keys(machine);
        let found = keys.iter().flat_map(|key| self.machines.find(key));
        found.chain(namesakes.into_iter().flatten()).collect()
    }

    fn reclaims(&self, machine: &TalosMachine) -> Vec<Arc<Parsed<MachineReclaim>>> {
        let keys = identifying_keys(machine);
        keys.iter()
            .flat_map(|key| self.reclaims.find(key))
            .collect()
    }

    fn operations(&self) -> Vec<Arc<Parsed<TalosOperation>>> {
        self.operations.all()
    }

    fn declared(&self, cluster: &str) -> Count {
        count_declared(cluster, &self.sources.patches, &self.sources.storages)
    }

    fn edits_end_in(&self, cluster: &str, read_at: Instant) -> Option<Duration> {
        self.services.commits.remaining_wait(cluster, read_at)
    }

    fn bootstrap_age(&self, cluster: &TalosCluster) -> Duration {
        let uid = cluster.uid().unwrap_or_default();
        let status = cluster.status.as_ref();
        let bootstrap = status.and_then(|status| status.bootstrap.as_ref());
        if let Some(bootstrap) = bootstrap.filter(|bootstrap| bootstrap.completed_at.is_none()) {
            let recorded_at = bootstrap.recorded_at.as_ref().map(|at| at.0);
            return self.bootstraps.age(&uid, recorded_at);
        }
        self.bootstraps.forget(&uid);
        Duration::ZERO
    }
}

/// Returns the index keys that two different machines should not share: UUID, addresses and Node
/// names.
fn identifying_keys(machine: &TalosMachine) -> Vec<Key> {
    let mut keys = machine.keys();
    keys.retain(|key| matches!(key, Key::Uuid(_) | Key::Address(_) | Key::Node(_)));
    keys.extend(machine.node_name().map(|name| Key::Node(name.to_owned())));
    keys
}
