//! The metrics that name the machines and operations that are in trouble or at work, for alerts.

use crate::kit::{Stores, Watched as _};
use crate::runtime::clock;
use crate::runtime::metrics::{Metrics, gauge};
use futures::FutureExt as _;
use ichor_core::MachineExt as _;
use ichor_core::operations::Kind;
use ichor_core::overview::alerts::{Listing, MachineState, State};
use ichor_crds::{TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde::Serialize;

/// The labels of a machine. Prometheus drops those that are empty.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct MachineLabels {
    taloscluster: String,
    talosmachine: String,
    node: String,
    role: String,
    state: &'static str,
    reason: String,
    patch: String,
    talosoperation: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OperationLabels {
    taloscluster: String,
    talosoperation: String,
    kind: String,
    version: String,
    state: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StateLabels {
    state: &'static str,
}

/// The metrics with names. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct AlertMetrics {
    machines: Family<MachineLabels, Gauge>,
    operations: Family<OperationLabels, Gauge>,
    unnamed: Family<StateLabels, Gauge>,
}

impl AlertMetrics {
    /// Registers the families in `registry`.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_machine_state_seconds",
            "Time for which a TalosMachine has been in trouble or at work, in seconds, by state; reported by the leader",
            metrics.machines.clone(),
        );
        registry.register(
            "ichor_operation_state",
            "Whether a TalosOperation is in trouble or is a running upgrade, by state; reported by the leader",
            metrics.operations.clone(),
        );
        registry.register(
            "ichor_unnamed_objects",
            "Machines and operations that have no series of their own, because too many are in their state; reported by the leader",
            metrics.unnamed.clone(),
        );
        metrics
    }

    /// Updates the metrics from the stores before each scrape.
    pub(super) fn report(&self, stores: &Stores, all: &Metrics) {
        let metrics = self.clone();
        let machines = TalosMachine::store(stores).clone();
        let operations = TalosOperation::store(stores).clone();
        all.on_scrape(move || {
            // The rules keep the last known states until `ichor_unnamed_objects` appears. A new leader that exposed it
            // before its stores are filled would resolve all alerts.
            if machines.synced().now_or_never().is_none()
                || operations.synced().now_or_never().is_none()
            {
                return;
            }
            let stored_machines = machines.all();
            let stored_operations = operations.all();
            let machines: Vec<_> = stored_machines
                .iter()
                .map(|machine| machine.object())
                .collect();
            let operations: Vec<_> = stored_operations
                .iter()
                .filter(|operation| operation.is_complete())
                .map(|operation| operation.object())
                .collect();
            let now = clock::now();
            metrics.update(&Listing::of(&machines, &operations, now), now);
        });
    }

    fn update(&self, listing: &Listing<'_>, now: Timestamp) {
        self.machines.clear();
        for found in &listing.machines {
            self.machines
                .get_or_create(&MachineLabels::of(found))
                .set(now.as_second() - found.since.as_second());
        }
        self.operations.clear();
        for &(operation, state) in &listing.operations {
            self.operations
                .get_or_create(&OperationLabels::of(operation, state))
                .set(1);
        }
        for state in State::ALL {
            let labels = StateLabels {
                state: state.as_str(),
            };
            self.unnamed
                .get_or_create(&labels)
                .set(gauge(listing.unnamed(state)));
        }
    }
}

impl MachineLabels {
    fn of(found: &MachineState<'_>) -> Self {
        let machine = found.machine;
        let cluster = machine.spec.cluster_ref.as_ref();
        // A machine that has not joined has no Node yet, which will be named after its host name.
        let node = machine.node_name().or(machine.hostname());
        Self {
            taloscluster: cluster.map_or_default(|reference| reference.name.clone()),
            talosmachine: machine.name_any(),
            node: node.unwrap_or_default().to_owned(),
            role: name_in_spec(machine.spec.role),
            state: found.state.as_str(),
            reason: found.reason.to_owned(),
            patch: found.patches.join(", "),
            talosoperation: found.operation.map_or_default(ResourceExt::name_any),
        }
    }
}

impl OperationLabels {
    fn of(operation: &TalosOperation, state: State) -> Self {
        let version = Kind::of(&operation.spec).version;
        Self {
            taloscluster: operation.spec.cluster_ref.name.clone(),
            talosoperation: operation.name_any(),
            kind: name_in_spec(operation.spec.kind),
            version: version.unwrap_or_default().to_owned(),
            state: state.as_str(),
        }
    }
}

/// Returns a role or a kind as a spec spells it, such as `talosUpgrade`. `None` becomes an empty string.
fn name_in_spec(value: impl Serialize) -> String {
    let name = serde_json::to_value(value).unwrap_or_default();
    name.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::metrics::text;
    use serde_json::json;

    #[test]
    fn a_series_names_its_object_and_ends_with_its_state() {
        let machine = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "7d0e"},
            "spec": {"approval": "Approved", "role": "controlplane", "hostname": "cp-1.example.com", "identity": {"uuid": "7d0e"}, "clusterRef": {"name": "prod"}},
            "status": {"nodeName": "cp-1", "conditions": [{
                "type": "Healthy", "status": "False", "reason": "Unreachable", "message": "", "lastTransitionTime": "2026-12-01T12:00:00Z",
            }]},
        });
        let upgrade = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "newer"},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}},
            "status": {"phase": "InProgress", "machines": [{"name": "other", "phase": "InProgress"}]},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        let upgrade = serde_json::from_value(upgrade).expect("an operation");
        let now = "2026-12-01T12:30:00Z".parse().expect("a time");
        let mut registry = Registry::default();
        let metrics = AlertMetrics::register(&mut registry);

        metrics.update(&Listing::of(&[&machine], &[&upgrade], now), now);
        let exposed = text(&registry).expect("text");
        for line in [
            r#"ichor_machine_state_seconds{taloscluster="prod",talosmachine="7d0e",node="cp-1",role="controlplane",state="Unhealthy",reason="Unreachable",patch="",talosoperation=""} 1800"#,
            r#"ichor_operation_state{taloscluster="prod",talosoperation="newer",kind="talosUpgrade",version="v1.14.3",state="Upgrading"} 1"#,
        ] {
            assert!(exposed.contains(line), "{line} is missing in\n{exposed}");
        }

        metrics.update(&Listing::default(), now);
        let exposed = text(&registry).expect("text");
        assert!(!exposed.contains("prod"), "{exposed}");
        assert!(exposed.contains(r#"ichor_unnamed_objects{state="Unhealthy"} 0"#));
    }
}
