//! Exports the state of each cluster's UPS as metrics.

use crate::kit::Stored;
use ichor_core::cluster::{mains_power, ups_warning};
use ichor_crds::TalosCluster;
use ichor_crds::conditions::cluster::{ON_BATTERY, ON_MAINS, POWER_CUT, UPS_SILENT};
use kube::ResourceExt as _;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The states of a UPS, which are reasons of the condition `MainsPower`.
const STATES: [&str; 4] = [ON_MAINS, ON_BATTERY, POWER_CUT, UPS_SILENT];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StateLabels {
    taloscluster: String,
    state: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WarningLabels {
    taloscluster: String,
    reason: String,
}

/// The gauges for each cluster's UPS. All clones update the same gauges.
#[derive(Clone, Debug, Default)]
pub struct UpsMetrics {
    states: Family<StateLabels, Gauge>,
    warnings: Family<WarningLabels, Gauge>,
}

impl UpsMetrics {
    /// Creates the metrics and registers them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "ichor_ups_state",
            "Whether the UPS of a TalosCluster is in this state; reported by the leader",
            metrics.states.clone(),
        );
        registry.register(
            "ichor_ups_warning",
            "Why the UPS of a TalosCluster would fail in an outage; reported by the leader",
            metrics.warnings.clone(),
        );
        metrics
    }

    /// Sets the gauges of each cluster that has `spec.powerCut`. If a cluster has no condition
    /// `MainsPower` yet, its UPS is reported as silent.
    pub(super) fn report(&self, clusters: &[Stored<TalosCluster>]) {
        self.states.clear();
        self.warnings.clear();
        let watched = clusters
            .iter()
            .filter(|cluster| cluster.spec.power_cut.is_some());
        for cluster in watched {
            if let Some(warning) = cluster.status.as_ref().and_then(ups_warning) {
                let labels = WarningLabels {
                    taloscluster: cluster.name_any(),
                    reason: warning.reason.clone(),
                };
                self.warnings.get_or_create(&labels).set(1);
            }
            let power = cluster.status.as_ref().and_then(mains_power);
            let current = power.map_or(UPS_SILENT, |power| &power.reason);
            for state in STATES {
                let labels = StateLabels {
                    taloscluster: cluster.name_any(),
                    state,
                };
                let is_current = i64::from(state == current);
                self.states.get_or_create(&labels).set(is_current);
            }
        }
    }
}
